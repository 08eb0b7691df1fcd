//! Searches and replays for the command `samestep`. They read no environment variable, and return data instead of
//! panicking.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use crate::assertions::SiteKind;
use crate::campaign::check::{COMPARE_EVERY, SHRINK_RUNS_MAX, passed_replay_text, test_scenario};
use crate::campaign::environment::{TestName, seed_of_shard};
use crate::campaign::failure_text::{notes, reach_text, warnings_text};
use crate::campaign::parallel::jobs_of_machine;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::{Replay, parse_line, regressions};
use crate::campaign::run_report::{explain, request_with_events};
use crate::campaign::run_twice::compare_with_repetitions;
use crate::campaign::{self, CAUSES_SHOWN_MAX, CampaignPlan, CampaignReport, FailedRun, IterationControl};
use crate::failure::Failure;
use crate::failure::stuck::with_watch;
use crate::report::{Explanation, FailureDirectory};
use crate::run::fresh_thread;
use crate::run::inspection::Inspection;
use crate::run::phases::run_inspected;
use crate::run::request::{Outcome, Scenario};
use crate::scenario::Test;
use crate::scenario::cluster::with_causes;

/// The settings of a search. [`Check`](crate::Check) describes them.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "see above")]
pub struct Search {
    pub name: String,
    pub control: IterationControl,
    pub master_seed: u64,
    /// The number of this shard, from 1.
    pub shard: u64,
    pub jobs: Option<usize>,
    pub regressions: PathBuf,
    pub shrink_time_max: Duration,
    pub stops_at_first_failure: bool,
}

/// The files that are written for a run.
#[derive(Clone, Debug)]
pub struct Output {
    /// The parent of the numbered directories.
    pub directory: PathBuf,
    /// The command that takes a replay line as its last argument.
    pub replayer: String,
    /// Further files for each directory, by name and contents.
    pub files: Vec<(String, String)>,
    /// Adapts the advice in a report to the command.
    pub reword: fn(&str) -> String,
}

/// The results of a search.
#[derive(Debug, Default)]
pub struct Findings {
    /// Number of runs.
    pub runs: usize,
    /// One run per cause, with the number of runs that have this cause.
    pub causes: Vec<(ExplainedRun, usize)>,
    /// The checks that programs have declared or executed.
    pub checks: Vec<CheckResult>,
    /// Whether any run has got beyond its setup.
    pub was_ready: bool,
    /// Whether the faults left the system too little time to work.
    pub is_starved: bool,
    /// Warnings, and the work of the median run.
    pub notes: String,
}

/// The result of a check in all runs.
#[derive(Debug)]
pub struct CheckResult {
    /// Its name.
    pub name: String,
    /// Its rule.
    pub kind: SiteKind,
    /// Number of times that it held.
    pub passes: u64,
    /// Number of times that it did not hold.
    pub failures: u64,
}

/// One run with its report.
#[derive(Debug)]
pub struct ExplainedRun {
    /// The message of its first failure.
    pub failure: Option<String>,
    /// The replay line.
    pub line: String,
    /// The report for a terminal.
    pub text: String,
    /// The directory of its files. `None` if there are too many causes, or if the text ends with an error.
    pub directory: Option<PathBuf>,
}

impl Search {
    /// Runs the search, and prints its progress.
    pub fn run(
        self,
        output: &Output,
        define: &(dyn Fn(&mut Test) + Sync),
    ) -> Result<Findings, Box<dyn Error>> {
        regressions::read_lines(&self.regressions)
            .map_err(|error| format!("{}: {}", self.regressions.display(), with_causes(&error)))?;
        let plan = CampaignPlan {
            name: self.name,
            seeds: Vec::new(),
            master_seed: seed_of_shard(self.master_seed, self.shard),
            control: self.control,
            branches: true,
            has_baseline: true,
            crash_point_seeds: 0,
            lists_runs: false,
            jobs: self.jobs.unwrap_or_else(jobs_of_machine),
            regressions: Some(self.regressions),
            shrink_runs_max: SHRINK_RUNS_MAX,
            shrink_time_max: self.shrink_time_max,
            announces_as: Some(output.test()),
            needs_setup: true,
            stops_at_first_failure: self.stops_at_first_failure,
            check_every: COMPARE_EVERY,
            process: None,
            only: None,
        };
        let scenario = test_scenario(define);
        let report = campaign::run(&plan, &scenario);
        let directory = FailureDirectory::for_search(output.directory.clone());
        let cause = |(index, run): (usize, &FailedRun)| {
            let failures = run.shrunk.as_ref().map_or(&run.failures, |shrunk| &shrunk.failures);
            let mut explained = ExplainedRun::new(failures.first(), run.line());
            if index < CAUSES_SHOWN_MAX {
                explain(&scenario, run, |text, explanation| {
                    explained.write(&text, explanation, output, &directory);
                });
            }
            (explained, report.causes[&run.cause])
        };
        let reach = if report.failed.is_empty() { reach_text(&report) } else { String::new() };
        let notes = if report.was_ready {
            notes(&report) + &report.work.text() + &reach
        } else {
            warnings_text(&report.warnings)
        };
        Ok(Findings {
            runs: report.runs,
            causes: report.failed.iter().filter(|run| run.is_first).enumerate().map(cause).collect(),
            checks: check_results(&report),
            was_ready: report.was_ready,
            is_starved: report.work.starvation().is_some(),
            notes: (output.reword)(&notes),
        })
    }
}

/// Makes the run of a replay line, and writes its files, also if it passes.
pub fn replay(
    line: &str,
    output: &Output,
    define: &(dyn Fn(&mut Test) + Sync),
) -> Result<ExplainedRun, Box<dyn Error>> {
    let (replay, inputs) = parse_line(line)?;
    let scenario = test_scenario(define);
    let request = request_with_events(&replay);
    let outcome = with_watch(|| {
        let mut outcome = scenario.run(&request);
        if outcome.failure().is_none() {
            // The line may be that of a divergence.
            compare_with_repetitions(&scenario, &request, &mut outcome, 1, None);
        }
        outcome
    });
    let explanation = Explanation::new(&outcome, &outcome.report.failures);
    let report = &outcome.report;
    let text = [
        changes_text(&replay, &inputs, &outcome),
        format!(
            "seed {}: ended at {} after {} events, hash {:016x}\n",
            report.seed, report.ended_at, report.events, report.hash
        ),
        explanation.text(None),
        warnings_text(&report.diagnostics.warnings),
        match (outcome.failure(), replay.config) {
            (Some(_), _) => String::new(),
            (None, Some(_)) => passed_replay_text(&replay, &outcome),
            (None, None) => "this run passes\n".to_owned(),
        },
    ];
    let mut explained = ExplainedRun::new(outcome.failure(), line.to_owned());
    explained.write(
        &text.concat(),
        &explanation,
        output,
        &FailureDirectory::for_single_run(output.directory.clone()),
    );
    Ok(explained)
}

/// Makes the run of a replay line until its inspection. Returns a warning if the test has changed since, or no text.
pub fn inspect(
    line: &str,
    define: &(dyn Fn(&mut Test) -> Inspection + Sync),
) -> Result<String, Box<dyn Error>> {
    let (replay, _) = parse_line(line)?;
    let run = || run_inspected(&|test| Some(define(test)), &replay.request());
    let outcome = with_watch(|| fresh_thread::in_campaign(replay.seed, run));
    // A part of a run reads other files than the whole.
    Ok(changes_text(&replay, &Inputs::default(), &outcome))
}

impl Output {
    fn test(&self) -> TestName {
        TestName::of_command(self.replayer.clone(), self.reword)
    }
}

impl ExplainedRun {
    fn new(failure: Option<&Failure>, line: String) -> Self {
        Self { failure: failure.map(ToString::to_string), line, text: String::new(), directory: None }
    }

    fn write(
        &mut self,
        text: &str,
        explanation: &Explanation<'_>,
        output: &Output,
        directory: &FailureDirectory,
    ) {
        let text = (output.reword)(text);
        let mut files = explanation.files(&text, &self.line, &output.test().replay_command(&self.line));
        files.extend_from_slice(&output.files);
        match directory.try_write(&files) {
            Ok(path) => {
                self.text = text;
                self.directory = Some(path);
            }
            Err(error) => {
                self.text = format!("{text}  cannot write to {}: {error}\n", output.directory.display());
            }
        }
    }
}

fn changes_text(replay: &Replay, inputs: &Inputs, outcome: &Outcome) -> String {
    let mut changes = inputs.changes(&outcome.report.diagnostics);
    changes.extend(outcome.caveat.clone());
    if !outcome.fits(replay.config) {
        changes.insert(
            "the services or their variables have changed since the failure, so this may be another run"
                .to_owned(),
        );
    }
    changes.iter().flat_map(|change| ["warning: ", change, "\n"]).collect()
}

fn check_results(report: &CampaignReport) -> Vec<CheckResult> {
    let seen = report.checks.seen().filter_map(|(site, tally)| Some((site, &tally?.stats)));
    seen.filter(|(site, _)| site.kind() != SiteKind::Buggify)
        .map(|(site, stats)| CheckResult {
            name: site.name().to_owned(),
            kind: site.kind(),
            passes: stats.successes,
            failures: stats.total_checks - stats.successes,
        })
        .collect()
}
