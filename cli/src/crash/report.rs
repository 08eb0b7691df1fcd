//! The verdict as text, JSON and JUnit, and the directories of the failures.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_lane_runner::junit::{self, Case, Outcome};
use samestep_sim::crash::write_failures;
use serde_json::{Map, Value, json};

use super::baseline::Baseline;
use super::calls::Mistake;
use super::finding::{Finding, list};
use super::node::NoVerdict;
use super::replay::{RECORD, fingerprint};
use super::search::{Cause, Results, Tally};
use crate::Result;
use crate::args::Fault;
use crate::terminal::{counted, printable, word};

#[derive(Default)]
pub(super) struct Report {
    project: String,
    results: Results,
    failures: Vec<Failure>,
    /// The rule that each state has met, if the search passes.
    rule: String,
    notes: Vec<String>,
}

/// One cause.
struct Failure {
    headline: String,
    details: String,
    state_count: usize,
    json: Value,
    /// The files of its directory, by name and contents.
    files: Vec<(String, String)>,
    command: String,
}

impl Report {
    pub(super) fn inconclusive(reason: String) -> Self {
        Self { results: Results { doubt: Some(reason), ..Results::default() }, ..Self::default() }
    }

    /// Repeats one crash of each cause, and replaces the failures in `output`.
    pub(super) fn of_search(baseline: &Baseline, mut results: Results, output: &Path) -> Result<Self> {
        let subject = baseline.subject();
        let record = subject.record(output)?;
        let (mut failures, mut notes) = (Vec::new(), Vec::new());
        for fault in results.tallies.keys() {
            let mut causes = results.causes.iter().filter(|((it, _), _)| it == fault).map(|(_, cause)| cause);
            for cause in causes.by_ref().take(CAUSES_PER_FAULT_MAX) {
                match Failure::new(baseline, cause, &record) {
                    Ok(failure) => failures.push(failure),
                    Err(reason) => results.doubt = Some(reason.to_string()),
                }
            }
            if let count @ 1.. = causes.count() {
                notes.push(format!(
                    "not shown: {} after a {}",
                    counted(count, "further cause"),
                    fault.words()
                ));
            }
        }
        let files: Vec<_> = failures.iter_mut().map(|failure| std::mem::take(&mut failure.files)).collect();
        let directories = write_failures(output, &files).unwrap_or_else(|error| {
            notes.push(format!(
                "warning: cannot write to {}: {error}. Choose another --output",
                output.display()
            ));
            Vec::new()
        });
        for (failure, directory) in failures.iter_mut().zip(directories) {
            failure.command = format!("samestep replay {}", word(&directory));
            failure.json["command"] = failure.command.clone().into();
            failure.json["directory"] = directory.to_string_lossy().into();
        }
        let names = |paths: BTreeSet<&Path>| {
            let mut names: Vec<String> =
                paths.iter().take(LINES_MAX).map(|path| subject.show(path)).collect();
            names.extend((paths.len() > LINES_MAX).then(|| format!("and {} more", paths.len() - LINES_MAX)));
            (!names.is_empty()).then(|| names.join(", "))
        };
        notes.extend(
            names(baseline.changed_paths(false))
                .map(|it| format!("not checked, because they are outside of this directory: {it}")),
        );
        let mut rule = "the check succeeds".to_owned();
        if subject.check.is_none() {
            let compared =
                names(baseline.compared.iter().map(PathBuf::as_path).collect()).unwrap_or_default();
            rule = format!("these files have their old or their new contents: {compared}");
            notes.extend(
                names(baseline.uncompared_files())
                    .map(|it| format!("not checked, because they are new or removed: {it}")),
            );
            if failures.is_empty() && results.tallies.contains_key(&Fault::PowerCut) {
                notes.extend(names(baseline.undurable_files()).map(|it| {
                    format!("note: a power cut after the exit can restore the old contents of {it}. To prevent that, fsync the file, and after a rename its directory")
                }));
            }
        }
        if !failures.is_empty() {
            notes.extend(results.doubt.take().map(|doubt| format!("warning: {doubt}")));
        }
        let project = subject.directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { project, results, failures, rule, notes })
    }

    pub(super) fn exit_code(&self) -> u8 {
        if self.results.doubt.is_some() { INCONCLUSIVE } else { (!self.failures.is_empty()).into() }
    }

    pub(super) fn text(&self) -> String {
        let Results { tallies, points_tried, points_left, doubt, .. } = &self.results;
        let mut text = String::new();
        for (number, Failure { headline, details, .. }) in (1..).zip(&self.failures) {
            let _ = write!(text, "\ncause {number} of {}: {headline}\n{details}", self.failures.len());
        }
        if !tallies.is_empty() {
            text += "\nfault      points  states     bad\n";
        }
        for (fault, Tally { points, states, bad_states }) in tallies {
            let _ = writeln!(text, "{:<9} {points:>7} {states:>7} {bad_states:>7}", fault.words());
        }
        for note in &self.notes {
            let _ = writeln!(text, "{note}");
        }
        let mut extent =
            format!("{} at {}", counted(self.sum(|it| it.states), "state"), counted(*points_tried, "point"));
        if *points_left > 0 {
            let _ = write!(extent, ", with {} left", counted(*points_left, "point"));
        }
        let _ = match doubt {
            Some(reason) => writeln!(text, "\nINCONCLUSIVE: {reason}"),
            None if self.failures.is_empty() => writeln!(text, "\nPASSED: {extent}. In each, {}", self.rule),
            None => writeln!(text, "\nFAILED: {} of {extent}", self.sum(|it| it.bad_states)),
        };
        for Failure { state_count, headline, command, .. } in &self.failures {
            let _ = writeln!(text, "  {state_count} x {headline}\n      {command}");
        }
        text
    }

    pub(super) fn write(&self, paths: &[PathBuf]) -> Result<()> {
        for path in paths {
            let text =
                if path.extension().is_some_and(|it| it == "xml") { self.junit() } else { self.json() };
            let written =
                path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, text));
            written.map_err(|error| format!("cannot write the report {}: {error}", path.display()))?;
        }
        Ok(())
    }

    /// The keys that `samestep test` has too mean the same. A state counts as a run.
    fn json(&self) -> String {
        let tally = |(fault, it): (&Fault, &Tally)| {
            (
                fault.name().to_owned(),
                json!({ "points": it.points, "states": it.states, "bad_states": it.bad_states }),
            )
        };
        let report = json!({
            "version": 1,
            "project": self.project,
            "verdict": match self.exit_code() { 0 => "passed", 1 => "failed", _ => "inconclusive" },
            "reason": self.results.doubt,
            "runs": self.sum(|it| it.states),
            "failed_runs": self.sum(|it| it.bad_states),
            "causes": self.failures.iter().map(|it| it.json.clone()).collect::<Value>(),
            "notes": self.notes,
            "points": self.results.points_tried,
            "points_left": self.results.points_left,
            "crashes": self.results.tallies.iter().map(tally).collect::<Map<_, _>>(),
        });
        format!("{report:#}\n")
    }

    /// One test case per cause, or one for the search.
    fn junit(&self) -> String {
        let case = |name: &str, outcome| Case {
            suite: "crash".to_owned(),
            name: printable(name),
            time: Duration::ZERO,
            outcome,
        };
        let failed = |Failure { headline, details, command, .. }: &Failure| {
            let details = printable(&format!("{details}{command}"));
            case(headline, Outcome::Failure { kind: "simulation", message: printable(headline), details })
        };
        let cases = match &self.results.doubt {
            Some(reason) => vec![case("search", Outcome::Error { message: printable(reason) })],
            None if self.failures.is_empty() => {
                vec![case("search", Outcome::Passed { output: printable(&self.text()) })]
            }
            None => self.failures.iter().map(failed).collect(),
        };
        junit::render("samestep", &cases)
    }

    fn sum(&self, count: fn(&Tally) -> usize) -> usize {
        self.results.tallies.values().map(count).sum()
    }
}

impl Failure {
    fn new(baseline: &Baseline, cause: &Cause, record: &Value) -> std::result::Result<Self, NoVerdict> {
        let (crash, file) = &cause.example;
        let finding = Finding::new(baseline, *crash, file.as_deref())?;
        if !finding.is_failure() {
            return Err(NoVerdict("a failure was gone when it was repeated. Has a file changed, or has the host killed a process?".to_owned()));
        }
        let show = |path: &PathBuf| baseline.subject().show(path);
        let others: Vec<String> =
            cause.files.iter().filter(|it| Some(*it) != file.as_ref()).cloned().collect();
        let details = |lines_max| {
            finding.details(lines_max) + &list("other files with this cause", others.clone(), lines_max)
        };
        let headline = finding.headline();
        let mut record = record.clone();
        record["crash"]["replay"] = crash.to_string().into();
        record["crash"]["file"] = file.clone().into();
        record["crash"]["calls"] = fingerprint(baseline).into();
        let saved = json!({ "version": 1, "replay": crash.to_string(), "failure": { "kind": crash.fault().name(), "message": headline } });
        Ok(Self {
            details: details(LINES_MAX),
            state_count: cause.state_count,
            json: json!({
                "message": headline,
                "runs": cause.state_count,
                "replay": crash.to_string(),
                "command": null,
                "directory": null,
                "fault": crash.fault().name(),
                "files": finding.suspects.iter().take(1).map(show).chain(others.clone()).collect::<Value>(),
                "calls": finding.calls(),
                "remedy": finding.mistake().map(Mistake::remedy),
            }),
            files: vec![
                ("report.txt".to_owned(), printable(&format!("{headline}\n{}", details(usize::MAX)))),
                ("report.json".to_owned(), format!("{saved:#}\n")),
                (RECORD.to_owned(), format!("{record:#}\n")),
            ],
            headline,
            command: String::new(),
        })
    }
}

const INCONCLUSIVE: u8 = 3;
const LINES_MAX: usize = 8;
const CAUSES_PER_FAULT_MAX: usize = 10;
