//! Turns the results into a report, in which a state counts as a run, and writes the directories of the failures.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use samestep_sim::command::Note;
use samestep_sim::command::NoteKind::{NotChecked, Warning};
use samestep_sim::crash::Failures;
use serde_json::{Value, json};

use super::baseline::Baseline;
use super::calls::Mistake;
use super::finding::{Finding, list};
use super::node::NoVerdict;
use super::replay::{RECORD, fingerprint};
use super::search::{Cause, Results, Tally};
use crate::Result;
use crate::args::Fault;
use crate::report::{self, CrashSummary, Report, Verdict};
use crate::terminal::{counted, printable};

/// The files of a failure's directory, by name and contents.
type Files = Vec<(String, String)>;

/// Repeats one crash of each cause. `failures` is the directory `output`.
pub(super) fn of_search(
    baseline: &Baseline,
    mut results: Results,
    failures: &Failures,
    output: &Path,
) -> Result<Report> {
    let subject = baseline.subject();
    let record = subject.record(output)?;
    let mut report = Report {
        project: subject.directory.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        ..Report::new()
    };
    for fault in results.tallies.keys() {
        let mut causes = results.causes.iter().filter(|((it, _), _)| it == fault).map(|(_, cause)| cause);
        for cause in causes.by_ref().take(CAUSES_PER_FAULT_MAX) {
            let Ok((mut cause, files)) = explain(baseline, cause, &record)
                .inspect_err(|reason| results.doubt = Some(reason.to_string()))
            else {
                continue;
            };
            match failures.write(&files) {
                Ok(directory) => cause.directory = Some(directory.display().to_string()),
                Err(error) => {
                    report.notes.push(Warning.note(format!(
                        "cannot write to {}: {error}. Choose another --output",
                        output.display()
                    )))
                }
            }
            report.causes.push(report::Cause { command: report.command_of(&cause), ..cause });
        }
        if let count @ 1.. = causes.count() {
            report.notes.push(Warning.note(format!(
                "the report leaves out {} after a {}",
                counted(count, "further cause"),
                fault.words()
            )));
        }
    }
    report.notes.dedup();
    let has_failed = !report.causes.is_empty();
    let rule = describe_rule(
        baseline,
        !has_failed && results.tallies.contains_key(&Fault::PowerCut),
        &mut report.notes,
    );
    report.runs = results.tallies.values().map(|it| it.states).sum();
    report.failed_runs = results.tallies.values().map(|it| it.bad_states).sum();
    report.crash = Some(summary(&results, report.runs, rule));
    report.verdict = Verdict::provisional(has_failed);
    report.reason = results.doubt;
    Ok(report)
}

fn summary(results: &Results, states: usize, rule: String) -> CrashSummary {
    let Results { tallies, points_tried, points_left, .. } = results;
    let left = if *points_left > 0 {
        format!(", with {} left", counted(*points_left, "point"))
    } else {
        String::new()
    };
    let head =
        (!tallies.is_empty()).then(|| ["fault", "points", "states", "bad"].map(str::to_owned).to_vec());
    let row = |(fault, it): (&Fault, &Tally)| {
        vec![fault.words(), it.points.to_string(), it.states.to_string(), it.bad_states.to_string()]
    };
    let entry = |(fault, it): (&Fault, &Tally)| {
        (fault.name(), json!({ "points": it.points, "states": it.states, "bad_states": it.bad_states }))
    };
    CrashSummary {
        points: *points_tried,
        points_left: *points_left,
        crashes: tallies.iter().map(entry).collect(),
        table: head.into_iter().chain(tallies.iter().map(row)).collect(),
        extent: format!("{} at {}{left}", counted(states, "state"), counted(*points_tried, "point")),
        rule,
    }
}

/// Returns the rule that each state must meet, and adds notes on the changes that it does not cover.
fn describe_rule(baseline: &Baseline, survives_power_cuts: bool, notes: &mut Vec<Note>) -> String {
    let subject = baseline.subject();
    let names = |paths: BTreeSet<&Path>| {
        let mut names: Vec<String> = paths.iter().take(LINES_MAX).map(|path| subject.show(path)).collect();
        names.extend((paths.len() > LINES_MAX).then(|| format!("and {} more", paths.len() - LINES_MAX)));
        (!names.is_empty()).then(|| names.join(", "))
    };
    notes.extend(
        names(baseline.changed_paths(false))
            .map(|it| NotChecked.note(format!("the files that are outside of this directory: {it}"))),
    );
    let mut rule = "the check succeeds".to_owned();
    if subject.check.is_none() {
        let compared = names(baseline.compared.iter().map(PathBuf::as_path).collect()).unwrap_or_default();
        rule = format!("these files have their old or their new contents: {compared}");
        notes.extend(
            names(baseline.uncompared_files())
                .map(|it| NotChecked.note(format!("the files that are new or removed: {it}"))),
        );
        if survives_power_cuts {
            notes.extend(names(baseline.undurable_files()).map(|it| {
                Warning.note(format!(
                    "a power cut after the exit can restore the old contents of {it}. \
                     To prevent that, fsync the file, and after a rename its directory"
                ))
            }));
        }
    }
    rule
}

fn explain(
    baseline: &Baseline,
    cause: &Cause,
    record: &Value,
) -> std::result::Result<(report::Cause, Files), NoVerdict> {
    let (crash, file) = &cause.example;
    let finding = Finding::new(baseline, *crash, file.as_deref())?;
    if !finding.is_failure() {
        return Err(NoVerdict(
            "a failure was gone when it was repeated. Has a file changed, or has the host killed a process?"
                .to_owned(),
        ));
    }
    let show = |path: &PathBuf| baseline.subject().show(path);
    let others: Vec<String> = cause.files.iter().filter(|it| Some(*it) != file.as_ref()).cloned().collect();
    let details = |lines_max| {
        finding.details(lines_max) + &list("other files with this cause", others.clone(), lines_max)
    };
    let headline = finding.headline();
    let mut record = record.clone();
    record["crash"]["replay"] = crash.to_string().into();
    record["crash"]["file"] = file.clone().into();
    record["crash"]["calls"] = fingerprint(baseline).into();
    let saved = json!({ "version": 1, "replay": crash.to_string(), "failure": { "kind": crash.fault().name(), "message": headline } });
    let files = vec![
        ("report.txt".to_owned(), printable(&format!("{headline}\n{}", details(usize::MAX)))),
        ("report.json".to_owned(), format!("{saved:#}\n")),
        (RECORD.to_owned(), format!("{record:#}\n")),
    ];
    let keys = json!({
        "fault": crash.fault().name(),
        "files": finding.suspects.iter().take(1).map(show).chain(others.clone()).collect::<Value>(),
        "calls": finding.calls(),
        "remedy": finding.mistake().map(Mistake::remedy),
    });
    let story = format!("{headline}\n{}", details(LINES_MAX));
    Ok((
        report::Cause {
            message: headline,
            runs: cause.state_count,
            faults: 1,
            story,
            replay: crash.to_string(),
            crash: Some(keys),
            ..report::Cause::default()
        },
        files,
    ))
}

const LINES_MAX: usize = 8;
const CAUSES_PER_FAULT_MAX: usize = 10;
