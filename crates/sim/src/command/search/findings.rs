//! The results of a search. The files of each cause are written when it is found, and again when it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use samestep_coverage::{Ranking, Summary};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::guard::Abandoned;
use super::stacks::add_stacks;
use super::{ExplainedRun, Output};
use crate::campaign::failure_text::{notes, reach};
use crate::campaign::run_report::{explain, heading};
use crate::campaign::search::similar::SavedResult;
use crate::campaign::search::tally::Tally;
use crate::campaign::verdict::{KnownCause, Property};
use crate::campaign::{CAUSES_SHOWN_MAX, CampaignReport, FailedRun};
use crate::failure::known::entry_for;
use crate::failure::note::Note;
use crate::report::{FailureDirectory, unexplained_json};
use crate::run::request::Scenario;
use crate::scenario::kind::TestKind;
use crate::scenario::supervisor::evidence::{Doubt, Evidence};

/// The results of a search.
#[derive(Debug, Default)]
pub struct Findings {
    /// The kind of the test, if it had a run.
    pub kind: TestKind,
    /// Whether a failure counts. That of a system that never works does not.
    pub has_failed: bool,
    /// The reason why the search is inconclusive.
    pub doubt: Option<Doubt>,
    /// Number of runs. The run without faults counts only if it has a failure, known or not.
    pub runs: usize,
    /// Number of those that repeat saved failures.
    pub saved_runs: usize,
    /// Number of those with a failure that is not known.
    pub failed_runs: usize,
    /// The saved failures whose own runs pass.
    pub saved_results: Vec<SavedResult>,
    /// Whether the system becomes ready, and then fails without any fault.
    pub fails_without_faults: bool,
    /// The causes that are not known.
    pub causes: Vec<Cause>,
    /// The runs that the host could not complete. They are not among `runs`.
    pub abandoned: Vec<Abandoned>,
    /// The known ones.
    pub known: Vec<KnownCause>,
    /// The checks that succeeded, and the settings that runs had.
    pub evidence: Evidence,
    /// The assertions that programs have declared or executed, and the test commands.
    pub properties: Vec<Property>,
    /// Warnings, and the work of the median run.
    pub notes: Vec<Note>,
    /// A hash of the services and their faults, without the date.
    pub configuration: u64,
    /// As [`Tally::files`], for the run without faults. All shards make that run.
    pub files_without_faults: BTreeSet<String>,
    /// The coverage of the executables that samestep-cover has built.
    pub code_coverage: Option<Summary>,
    /// The file with that coverage.
    pub lcov: Option<PathBuf>,
    /// The counters.
    pub tally: Tally,
}

/// The failures of a search that have one cause.
#[derive(Debug)]
pub struct Cause {
    /// The first of them.
    pub run: ExplainedRun,
    /// Their number.
    pub count: usize,
    /// The text for `x-samestep.known`. `None` if the system never became ready, or if the failure names nothing.
    pub known_entry: Option<String>,
    /// A hash that each search gives this cause.
    pub id: u64,
    /// The number of its first run, from 1.
    pub first_run: usize,
    /// Number of faults in its story.
    pub faults: usize,
    /// The line that the search has added to the regression file.
    pub regression: Option<String>,
    /// The code that is correlated with it.
    pub ranking: Option<Ranking>,
}

impl Cause {
    pub(super) fn new(run: ExplainedRun, cause: &str, report: &CampaignReport) -> Self {
        let count =
            report.causes.get(cause).unwrap_or(&0) + report.other_tests.get(cause).map_or(0, |it| it.runs);
        let first_run = report.first_runs.get(cause).copied().unwrap_or(1);
        Self {
            run,
            count: count.max(1),
            known_entry: None,
            id: xxh3_64(cause.as_bytes()),
            first_run,
            faults: 0,
            regression: None,
            ranking: report.rankings.get(cause).cloned(),
        }
    }
}

/// Keeps the directories of a search's causes up to date.
pub(super) struct Keeper<'a> {
    pub(super) output: &'a Output,
    pub(super) directory: &'a FailureDirectory,
    pub(super) causes: BTreeMap<String, Kept>,
}

/// The contents of the directory of one cause.
#[derive(Default)]
pub(super) struct Kept {
    directory: Option<PathBuf>,
    /// The replay line of the run whose story, logs and timeline are there.
    explained: Option<String>,
    /// Whether those files have the ranking, which is known only at the end.
    is_ranked: bool,
    story: String,
    body: String,
    written: (String, Option<String>),
}

impl Keeper<'_> {
    /// Writes the files that have changed. With a `scenario`, also repeats each new or shrunk run for its story.
    pub(super) fn update(&mut self, report: &CampaignReport, scenario: Option<&dyn Scenario>) -> Findings {
        let mut headlines: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        for run in &report.failed {
            headlines.entry(&run.cause).or_default().push(run.label.headline_of(&run.failures[0]));
        }
        // Only a Compose file can have `known` entries.
        let proposes_entries = report.kind == TestKind::Services;
        let mut causes = Vec::new();
        for run in report.failed.iter().filter(|run| run.is_first) {
            let others = headlines.iter().filter(|(cause, _)| ***cause != run.cause).take(RIVALS_MAX);
            let rivals: Vec<&String> = others.map(|(_, lines)| &lines[0]).collect();
            let known_entry =
                entry_for(&run.failures[0], &run.label, &run.cause, &headlines[&run.cause], &rivals)
                    .filter(|_| proposes_entries);
            let mut explained = ExplainedRun::new(Some(run.failure()), run.line());
            explained.saved = Some(run.saved().to_string());
            let is_shown = causes.len() < CAUSES_SHOWN_MAX;
            if is_shown {
                let ranking = report.rankings.get(&run.cause);
                self.write(run, &mut explained, known_entry.as_deref(), ranking, scenario);
            }
            let faults = run.facts.as_ref().map_or(0, |facts| facts.faults);
            let regression = (!run.is_saved && is_shown).then(|| run.regression().to_string());
            causes.push(Cause {
                known_entry,
                faults,
                regression,
                ..Cause::new(explained, &run.cause, report)
            });
        }
        for (cause, test) in
            report.other_tests.iter().filter(|(it, _)| proposes_entries && !report.causes.contains_key(*it))
        {
            let run = ExplainedRun::new(Some(&test.failure), test.replay.to_string());
            let known_entry = entry_for(&test.failure, &test.label, cause, &[], &[]);
            causes.push(Cause { known_entry, ..Cause::new(run, cause, report) });
        }
        let reach = reach(report, "--runs or --time").filter(|_| report.failed.is_empty());
        let mut notes = notes(report);
        let progress = report.availability.note().filter(|_| report.failed.is_empty());
        notes.extend([report.work.lengths(), report.work.note(), progress, reach].into_iter().flatten());
        Findings { causes, notes, ..Findings::of(report) }
    }

    fn write(
        &mut self,
        run: &FailedRun,
        to: &mut ExplainedRun,
        entry: Option<&str>,
        ranking: Option<&Ranking>,
        scenario: Option<&dyn Scenario>,
    ) {
        let (kept, command) =
            (self.causes.entry(run.cause.clone()).or_default(), self.output.command(&to.line));
        let mut files = Vec::new();
        let is_current = kept.explained.as_ref() == Some(&to.line) && kept.is_ranked == ranking.is_some();
        if let Some(scenario) = scenario.filter(|_| !is_current) {
            explain(
                scenario,
                run,
                ranking,
                |request, outcome| add_stacks(scenario, request, outcome),
                |parts, explanation| {
                    if !explanation.ends_early {
                        kept.explained = Some(to.line.clone());
                        kept.is_ranked = ranking.is_some();
                        kept.story = [
                            parts.caveat,
                            &explanation.brief(),
                            &explanation.ranking_text(),
                            &parts.disk_model,
                        ]
                        .concat();
                        kept.body = parts.whole() + &explanation.appendix();
                        files = explanation.attachments(&to.line, &command);
                    }
                },
            );
        }
        let mut heading = heading(run);
        if kept.explained.as_ref() != Some(&to.line) {
            heading += if kept.explained.is_some() { EARLIER_STORY } else { NO_STORY };
            files.push(unexplained_json(run.replay.seed, run.failure(), &to.line, &command));
        }
        to.text = heading.clone() + &kept.story;
        to.directory = kept.directory.take();
        // Compose reads `$` as the start of a variable.
        let entry =
            entry.map(|it| format!("  entry for `x-samestep.known`: {}\n", json!(it.replace('$', "$$"))));
        let written = (heading + &kept.body + &entry.unwrap_or_default(), to.saved.clone());
        if written != kept.written {
            if to.write_files(&written.0, files, self.output, self.directory) {
                kept.written = written;
            } else {
                kept.explained = None;
            }
        }
        kept.directory.clone_from(&to.directory);
    }
}

impl Findings {
    /// Only a failure outweighs an abandoned run, or a request to stop.
    pub(super) fn with_abandoned(self, abandoned: Vec<Abandoned>, is_stopped: bool) -> Self {
        let cut =
            is_stopped.then_some(Doubt::Stopped).or((!abandoned.is_empty()).then_some(Doubt::Abandoned));
        Self { doubt: cut.or(self.doubt).filter(|_| !self.has_failed), abandoned, ..self }
    }

    /// The findings without causes and notes.
    pub(super) fn of(report: &CampaignReport) -> Self {
        Self {
            kind: report.kind,
            has_failed: !report.failed.is_empty(),
            doubt: report.doubt(),
            runs: report.runs,
            saved_runs: report.saved_runs,
            saved_results: report.saved_results.clone(),
            failed_runs: report.failed_runs(),
            known: report.known.values().cloned().collect(),
            evidence: report.whole_evidence().unwrap_or_default(),
            properties: report.properties(),
            tally: report.tally.clone(),
            code_coverage: report.code_coverage.clone(),
            ..Self::default()
        }
    }
}

/// Keeps the time to propose entries linear in the number of causes.
const RIVALS_MAX: usize = 100;
const NO_STORY: &str =
    "  the search ended before it wrote the story: replay the run for its faults and logs\n";
const EARLIER_STORY: &str =
    "  the search ended early, so this story and the logs are those of an earlier run with this cause\n";
