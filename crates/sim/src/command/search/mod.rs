//! Searches and replays for the command `samestep`. They read no environment variable, and return data instead of
//! panicking.

pub(crate) mod crash;
pub(crate) mod evidence;
pub(crate) mod findings;
pub(crate) mod fix;
pub(crate) mod guard;
mod message;
mod pool;
pub(crate) mod replay;
mod stacks;
pub(crate) mod worker;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use samestep_secrets::Masked;

use crate::campaign::check::{COMPARE_EVERY, SHRINK_RUNS_MAX, test_scenario};
use crate::campaign::environment::seed_of_shard;
use crate::campaign::failure_text::{warnings, warnings_text};
use crate::campaign::parallel::jobs_of_machine;
use crate::campaign::policy::{Announcement, SearchPolicy, Shares};
use crate::campaign::progress::{print_now, with_reports_of_long_runs};
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::{Replay, regressions};
use crate::campaign::run_report::request_with_events;
use crate::campaign::search::outlines::{Lengths, OWN_STARTS_FIRST, Obstacle};
use crate::campaign::search::retries::{RETRIES, always_fails};
use crate::campaign::stopwatch::WallTimer;
use crate::campaign::{self, CampaignPlan, CampaignReport, IterationControl, Prelude, TYPED_BYTES_MAX};
use crate::failure::Failure;
use crate::failure::limit::{Limit, is_stop_requested};
use crate::failure::note::Note;
use crate::failure::stuck::with_watch;
use crate::report::Explanation;
use crate::report::directory::{FailureDirectory, write_failure};
use crate::run::listener::Listener;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::Test;
use crate::scenario::cluster::with_causes;
use crate::scenario::kind::TestKind;
use crate::scenario::supervisor::evidence::Doubt;
use findings::{Cause, Findings, Keeper};
use guard::{Abandoned, Guard};
use pool::Pool;
use worker::Snapshots;

/// The settings of a search. [`Check`](crate::Check) describes them.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "see above")]
pub struct Search {
    pub name: String,
    pub control: IterationControl,
    pub master_seed: u64,
    /// The number of this shard, from 1, and the number of all.
    pub shard: (usize, usize),
    pub jobs: Option<usize>,
    pub regressions: PathBuf,
    /// Further regression files that may belong to the test. The search runs their lines, and does not change them.
    pub other_regressions: Vec<PathBuf>,
    pub shrink_budget: ShrinkBudget,
    pub stops_at_first_failure: bool,
    /// Whether most runs are short, if the clients allow that.
    pub has_short_runs: bool,
    /// One in this many runs is repeated from its start.
    pub repeat_every: Option<u64>,
    pub snapshots: Snapshots,
}

/// The limit of shrinking.
#[derive(Clone, Copy, Debug)]
pub enum ShrinkBudget {
    /// For each cause.
    Runs(u32),
    /// Real time, for all causes together.
    Time(Duration),
}

/// The measurements that precede a search.
#[derive(Clone, Copy, Debug)]
pub struct Pace<'a> {
    /// The message of the run without faults, if it has failed.
    pub failure: Option<&'a str>,
    /// The machine's paths of the executables that the run without faults has loaded.
    pub files: &'a BTreeSet<String>,
    /// The TCP ports of its own machine at which a program has found no server in that run.
    pub unserved_ports: &'a [u16],
    /// The real time of the run without faults.
    pub full_time: Duration,
    /// The simulated time until its clients ended, if they did.
    pub client_time: Option<Duration>,
    /// The real time of the trials of short runs, if the search has such runs.
    pub short_time: Option<Duration>,
    /// Whether most runs skip the start-up of a test runner.
    pub skips_start_up: bool,
    /// The reason why the clients allow no short runs.
    pub obstacle: Option<Obstacle>,
    /// Number of parallel runs.
    pub jobs: usize,
}

type Begin<'a> = dyn Fn(Pace<'_>) -> Result<(), Box<dyn Error>> + 'a;

/// The files that are written for a run.
#[derive(Clone, Debug)]
pub struct Output {
    /// The parent of the numbered directories.
    pub directory: PathBuf,
    /// The command or the Compose files under test. A search replaces only the failures of the same subject.
    pub subject: String,
    /// The command that takes a replay line as its last argument. Empty if a replay needs the directory.
    pub replayer: String,
    /// Further files for each directory, by name and contents.
    pub files: Vec<(String, Masked)>,
}

/// One run with its report.
#[derive(Debug, Default)]
pub struct ExplainedRun {
    /// The message of its first failure.
    pub failure: Option<String>,
    /// Whether that only says why the run has no verdict.
    pub is_abandoned: bool,
    /// Whether the run passes, but with fewer tests than the run without faults.
    pub has_fewer_tests: bool,
    /// Whether an older release wrote the line of this replay.
    pub is_of_older_line: bool,
    /// The replay line.
    pub line: String,
    /// Its line for a regression file, with the facts of the run.
    pub saved: Option<String>,
    /// A warning for each change of the test since the replay line was saved.
    pub changes: Vec<Note>,
    /// The report for a terminal.
    pub text: String,
    /// The directory of its files. `None` if there are too many causes, or if it cannot be created.
    pub directory: Option<PathBuf>,
}

impl Search {
    /// Makes the run without faults, whose output goes to `listener`. If its system becomes ready, runs the search, and
    /// prints its progress. An error of `begin` ends it.
    /// `save` gets the results so far after each find. The process should have no other thread,
    /// because it forks its workers.
    pub fn run(
        self,
        output: &Output,
        listener: Listener,
        begin: &Begin<'_>,
        save: &dyn Fn(Findings),
        define: &(dyn Fn(&mut Test) + Sync),
    ) -> Result<Findings, Box<dyn Error>> {
        let saved_count = self.count_saved_lines()?;
        let directory = &FailureDirectory::for_search(output.directory.clone(), &output.subject);
        directory.removal_note().into_iter().for_each(print_now);
        let scenario = test_scenario(define);
        let timer = WallTimer::start();
        let mut start =
            with_reports_of_long_runs(&scenario, |scenario| run_without_faults(scenario, listener));
        if start.abandoned().is_some() {
            let abandoned = Abandoned::of(&Request::without_faults(), &start).into_iter().collect();
            return Ok(Findings::default().with_abandoned(abandoned, is_stop_requested()));
        }
        if is_never_ready(&start) {
            return Ok(never_works(&mut start, Doubt::NeverReady, 1, output, directory));
        }
        let full_time = timer.elapsed();
        let may_be_broken = matches!(start.parts.kind, TestKind::Lone { .. })
            && start.failure().is_some()
            && !start.report.label.is_detected;
        if !may_be_broken {
            start.report.trace = Vec::new();
            start.report.payloads.clear();
        }
        let Self { snapshots, has_short_runs, shard, .. } = self;
        let plan = self.into_plan();
        let runs_max =
            if let IterationControl::FixedCount(count) = plan.control { count } else { usize::MAX };
        let pool = Pool::new(
            &scenario,
            snapshots,
            plan.jobs.min(runs_max.saturating_sub(OWN_STARTS_FIRST).max(saved_count.saturating_sub(1))),
        );
        with_reports_of_long_runs(&pool, |scenario| {
            let time_max =
                if let IterationControl::TimeLimit(time) = plan.control { Some(time) } else { None };
            let jobs_per_core = u32::try_from(plan.jobs.div_ceil(jobs_of_machine())).unwrap_or(1);
            let scenario = &Guard::new(scenario, time_max, full_time * jobs_per_core);
            let timer = WallTimer::start();
            let lengths =
                (has_short_runs && runs_max > 1).then(|| Lengths::calibrate(scenario, &start)).transpose();
            let obstacle = lengths.as_ref().err().copied();
            let lengths = lengths.ok().flatten().unwrap_or_default();
            let short_time = lengths.shortest().map(|_| timer.elapsed());
            let files = std::mem::take(&mut start.report.diagnostics.files);
            let ports = start.report.diagnostics.local_ports.iter();
            let unserved_ports: Vec<u16> =
                ports.filter(|(_, is_served)| !**is_served).map(|(it, _)| *it).collect();
            begin(Pace {
                unserved_ports: &unserved_ports,
                failure: start.failure().map(ToString::to_string).as_deref(),
                files: &files,
                full_time,
                client_time: client_time(&start),
                short_time,
                skips_start_up: !start.report.marks.is_empty(),
                obstacle,
                jobs: plan.jobs.max(1),
            })?;
            if may_be_broken && always_fails(scenario, &start, plan.master_seed) {
                stacks::add_stacks(scenario, &Request::without_faults(), &mut start);
                return Ok(never_works(&mut start, Doubt::AlwaysFails, 1 + RETRIES, output, directory));
            }
            let configuration = start.config & 0xffff_ffff;
            let fails_without_faults = start.failure().is_some();
            let signalled: Vec<_> =
                start.summary.iter().flat_map(|it| it.evidence.signalled.clone()).collect();
            let keeper = RefCell::new(Keeper { output, directory, causes: BTreeMap::new() });
            let findings = |report: &CampaignReport, wants_stories: bool| {
                let findings = keeper.borrow_mut().update(report, wants_stories.then_some(scenario));
                Findings {
                    fails_without_faults,
                    configuration,
                    files_without_faults: files.clone(),
                    ..findings
                }
            };
            let save = &|report: &CampaignReport, wants_stories| save(findings(report, wants_stories));
            let search = |without_faults| {
                campaign::run_after(
                    &plan,
                    scenario,
                    Some(Prelude {
                        without_faults,
                        lengths: lengths.clone(),
                        fix: None,
                        shard,
                        stopwatch: &scenario.stopwatch,
                        save,
                    }),
                )
            };
            let mut report = pool.search(start, scenario, search);
            if let Some(evidence) = &mut report.evidence {
                evidence.signalled.extend(signalled);
            }
            let (is_stopped, abandoned) = (is_stop_requested(), scenario.end_search());
            let lcov = report.write_coverage(Some(&output.directory));
            Ok(Findings { lcov, ..findings(&report, true) }.with_abandoned(abandoned, is_stopped))
        })
    }

    /// Fails if a regression file is invalid.
    fn count_saved_lines(&self) -> Result<usize, String> {
        let count = |path: &PathBuf| match regressions::read_lines(path) {
            Ok(lines) => Ok(lines.len()),
            Err(error) => Err(format!("{}: {}", path.display(), with_causes(&error))),
        };
        [&self.regressions].into_iter().chain(&self.other_regressions).map(count).sum()
    }

    fn into_plan(self) -> CampaignPlan {
        let (shrink_runs_max, shrink_time_max) = match self.shrink_budget {
            ShrinkBudget::Runs(runs) => (runs, Duration::MAX),
            ShrinkBudget::Time(time) => (SHRINK_RUNS_MAX, time),
        };
        CampaignPlan {
            name: self.name,
            seeds: Vec::new(),
            master_seed: seed_of_shard(self.master_seed, self.shard.0 as u64),
            control: self.control,
            branches: true,
            has_baseline: false,
            crash_point_seeds: 0,
            lists_runs: false,
            jobs: self.jobs.unwrap_or_else(jobs_of_machine),
            regressions: Some(self.regressions),
            other_regressions: self.other_regressions,
            shrink_runs_max,
            shrink_time_max,
            announcement: Some(Announcement::Headline),
            policy: SearchPolicy {
                sorted_runs_per_job: if self.stops_at_first_failure { 0 } else { 4 },
                thins_checks: self.repeat_every.is_none(),
                ..POLICY
            },
            stops_at_first_failure: self.stops_at_first_failure,
            check_every: self.repeat_every.unwrap_or(COMPARE_EVERY),
            process: None,
            only: None,
        }
    }
}

/// Makes only the run without faults, whose output goes to `listener`, and writes its files. A doubt outweighs its failure.
pub fn up(
    output: &Output,
    listener: Listener,
    define: &(dyn Fn(&mut Test) + Sync),
) -> (Option<Doubt>, ExplainedRun) {
    let outcome = run_without_faults(&test_scenario(define), listener);
    let doubt = match outcome.failure() {
        _ if outcome.abandoned().is_some() => Some(Doubt::Abandoned),
        _ if is_never_ready(&outcome) => Some(Doubt::NeverReady),
        Some(_) => None,
        None => {
            outcome.summary.as_ref().and_then(|it| it.evidence.doubt()).filter(|it| *it == Doubt::CutShort)
        }
    };
    let mut run = explain_start(&outcome, output, &output.for_single_run());
    run.text += &(known_text(&outcome) + &warnings_text(&outcome.report.diagnostics.warnings));
    (doubt, run)
}

/// Makes only the run without faults, whose output goes to `listener`. Returns the simulated time of its clients if it passes.
pub fn time_without_faults(listener: Listener, define: &(dyn Fn(&mut Test) + Sync)) -> Option<Duration> {
    let outcome = run_without_faults(&test_scenario(define), listener);
    outcome.failure().is_none().then(|| client_time(&outcome).unwrap_or_default())
}

fn client_time(outcome: &Outcome) -> Option<Duration> {
    outcome.summary.as_ref()?.clients_end
}

impl Output {
    fn for_single_run(&self) -> FailureDirectory {
        FailureDirectory::for_single_run(self.directory.clone(), &self.subject)
    }

    fn command(&self, line: &str) -> String {
        if self.replayer.is_empty() {
            "samestep replay DIRECTORY_OF_THIS_FILE".to_owned()
        } else if line.len() <= TYPED_BYTES_MAX {
            format!("{} '{line}'", self.replayer)
        } else {
            format!("{} DIRECTORY_OF_THIS_FILE", self.replayer)
        }
    }
}

impl ExplainedRun {
    fn new(failure: Option<&Failure>, line: String) -> Self {
        Self { failure: failure.map(ToString::to_string), line, ..Self::default() }
    }

    /// Writes the files of the run. `report` is the whole text.
    fn write(
        &mut self,
        report: &str,
        explanation: &Explanation<'_>,
        output: &Output,
        directory: &FailureDirectory,
    ) {
        let files = explanation.attachments(&self.line, &output.command(&self.line));
        self.write_files(&[report, &explanation.appendix()].concat(), files, output, directory);
    }

    /// Creates the directory of the run, unless it has one. Returns whether all files were written.
    fn write_files(
        &mut self,
        report: &str,
        attachments: Vec<(String, Masked)>,
        output: &Output,
        parent: &FailureDirectory,
    ) -> bool {
        // A full disk must not keep the files for a replay from being written, so they come first.
        let mut files = output.files.clone();
        files.extend(
            self.saved.iter().map(|saved| (SAVED_FILE.to_owned(), Masked::record(format!("{saved}\n")))),
        );
        let command = output.command(&self.line);
        files.push((
            "report.txt".to_owned(),
            Masked::around(&format!("{report}  reproduce with: {command}\n"), &command),
        ));
        files.extend(attachments);
        let directory = self.directory.take().map_or_else(|| parent.create_next(), Ok);
        let written = directory.and_then(|path| write_failure(self.directory.insert(path), &files));
        written
            .inspect_err(|error| {
                _ = writeln!(self.text, "  cannot write to {}: {error}", output.directory.display());
            })
            .is_ok()
    }
}

/// The outcome has its events, so that its report needs no second run.
fn run_without_faults(scenario: &dyn Scenario, listener: Listener) -> Outcome {
    let request = Request {
        listener: Some(listener),
        limit: Limit { deadline: None, ends_at_stop: true },
        ..request_with_events(&Replay::without_faults())
    };
    let mut outcome = with_watch(|| scenario.run(&request));
    if outcome.report.is_in_setup && outcome.failure().is_none() {
        // A known cause excuses no system that never works.
        outcome.report.failures = outcome.report.diagnostics.known.failures().cloned().collect();
    }
    outcome
}

/// A false assertion or the report of a detector is a bug of the program, even in its start.
fn is_never_ready(outcome: &Outcome) -> bool {
    let is_assertion = |failure: &Failure| {
        outcome.checks.failures().iter().any(|check| check.site.is_some() && check.name == failure.kind())
    };
    outcome.report.is_in_setup
        && !outcome.report.label.is_detected
        && !outcome.report.failures.iter().all(is_assertion)
}

/// This is most likely a mistake in the file, which needs no shrinking and is no regression.
fn never_works(
    outcome: &mut Outcome,
    doubt: Doubt,
    runs: usize,
    output: &Output,
    directory: &FailureDirectory,
) -> Findings {
    let run = explain_start(outcome, output, directory);
    let report =
        CampaignReport { runs, checks: std::mem::take(&mut outcome.checks), ..CampaignReport::default() };
    Findings {
        doubt: Some(doubt),
        failed_runs: runs,
        causes: vec![Cause { count: runs, ..Cause::new(run, &outcome.cause().unwrap_or_default(), &report) }],
        notes: warnings(&outcome.report.diagnostics.warnings).collect(),
        ..Findings::of(&report)
    }
}

fn explain_start(outcome: &Outcome, output: &Output, directory: &FailureDirectory) -> ExplainedRun {
    let replay = Replay { config: Some(outcome.config), ..Replay::without_faults() };
    let line = format!("{replay}{}", Inputs::of_run(&outcome.report.diagnostics));
    let explanation = Explanation::new(outcome, &outcome.report.failures);
    let heading = format!("the run without faults, which ended at {}\n", outcome.report.ended_at);
    let text = heading.clone()
        + &if outcome.parts.kind == TestKind::Services {
            explanation.failures_text()
        } else {
            explanation.brief()
        };
    let saved = replay::saved_line(&replay, outcome);
    let mut run = ExplainedRun { saved, text, ..ExplainedRun::new(outcome.failure(), line) };
    run.write(&(heading + &explanation.text(None)), &explanation, output, directory);
    run
}

fn known_text(outcome: &Outcome) -> String {
    let headline =
        |failure: &Failure| format!("known: {}\n", failure.to_string().lines().next().unwrap_or_default());
    outcome.report.diagnostics.known.failures().map(headline).collect()
}

/// Runs of executables are slow, so few are repeated, and none is wasted.
const POLICY: SearchPolicy = SearchPolicy {
    shares: Shares::Aimed,
    // Without a server, stalls are the main fault, so they come early.
    runs_before_delays: Some(2),
    sorted_runs_per_job: 0,
    skips_abandoned_runs: true,
    finishes_begun_runs: true,
    pauses_while_shrinking: true,
    trusts_saved_runs: true,
    keeps_saved_lines: true,
    prints_own_rechecks: true,
    numbers_runs: true,
    thins_checks: false,
    skips_rates: false,
};
/// The file with [`ExplainedRun::saved`] in the directory of a failure.
pub const SAVED_FILE: &str = "regression.txt";
