//! Runs a test over many seeds, and fails like an ordinary test.

use crate::campaign::SHRINK_TIME_MAX;
use crate::campaign::policy::{Announcement, SearchPolicy};
use crate::campaign::replay_line::saved::other_path;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::assertions::{AssertionStats, publish_checks};
use crate::campaign::environment::{Environment, TestName};
use crate::campaign::failure_text::{
    failure_text, notes, reach, unused_faults_text, verdict_text, warnings_text,
};
use crate::campaign::fresh_process::{FreshProcess, ProcessRole, enter_check};
use crate::campaign::parallel::jobs_of_machine;
use crate::campaign::progress::print_now;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::{Replay, parse_line};
use crate::campaign::run_report::{request_with_events, run_single};
use crate::campaign::{self, CampaignPlan, CampaignReport, IterationControl};
use crate::failure::Failure;
use crate::failure::note::lines;
use crate::failure::stuck::with_watch;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::trace::Keep;
use crate::report::{Explanation, FailureDirectory, Timeline, Wording, export, prepare_export};
use crate::run::inference::Runner;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::Test;

/// Runs the test that `define` defines with 64 seeds, and panics if any run fails. To change settings, use [`Check`].
///
/// A run fails if a member or task returns an error or panics, if a check does not hold, if clients do not end in time,
/// or if the world is deadlocked. A search in which no fault acts, or in which the system does no work, fails too: see
/// [`Check::allow_inconclusive`]. Failures are grouped by their cause, such as the source line of a panic. The first
/// run of each cause is shrunk: the test looks for the fewest random decisions that still fail with this cause. It
/// prints the faults that remain, the last output of each member, and the command that reproduces the run. It also
/// writes a directory with this report as text and JSON, a timeline, and the whole output of each node.
///
/// With `samestep-cover cargo test`, the report also has the code that never ran, or that is correlated with a failure.
///
/// ```
/// use samestep_sim::{Chaos, SimContext, check};
/// use std::time::Duration;
///
/// async fn server(context: SimContext) -> Result<(), Box<dyn std::error::Error>> {
///     let listener = context.listen(80).await?;
///     context.shutdown().requested().await;
///     drop(listener);
///     Ok(())
/// }
///
/// check(|test| {
///     let _server = test.node("server", 1, server);
///     test.client("client", |context| async move {
///         // Faults can make an attempt fail, but they are healed after 5 s.
///         while context.connect("server:80").await.is_err() {
///             context.sleep(Duration::from_millis(100)).await;
///         }
///         Ok(())
///     });
///     test.chaos(Chaos::datacenter().for_secs(5));
/// });
/// ```
///
/// | Variable | Effect |
/// | --- | --- |
/// | `SIM_SEEDS=1000` | Number of runs |
/// | `SIM_TIME=600` | Searches for this many seconds, with a new master seed, which it prints |
/// | `SIM_CPU_TIME=600` | Like `SIM_TIME`, for this many seconds of CPU time on all cores together |
/// | `SIM_MASTER_SEED=7` | The seed from which all other seeds are drawn |
/// | `SIM_SHARD=2/4` | Runs the second of four searches with different seeds. They share the runs of `SIM_SEEDS` |
/// | `SIM_SEED=7` | Runs only the seed 7 |
/// | `SIM_REPLAY='..'` | Runs only this replay line, as a failure printed it |
/// | `SIM_JOBS=4` | Number of threads that run seeds. Default: the number of cores |
/// | `SIM_CHECK=16` | Runs one in this many seeds twice, and compares the runs. 0 turns it off |
/// | `SIM_SHRINK=60` | Maximum time to shrink failures, in seconds. 0 turns it off |
/// | `SIM_TIMELINE=run.html` | Saves a single run's events as a page, or for Perfetto if the name ends in `.json` |
/// | `SIM_UNTIL_EVENT=1234` | With a single run: stops it at this event, and prints what each task waits for |
/// | `SIM_EXPORT=dir` | With a single run: writes each node's last files to `dir/NODE/`. `dir` must be empty |
/// | `SIM_OUTPUT=dir` | The directory for the files of failures. Default: `sim-failures` in cargo's target directory |
///
/// # Panics
///
/// If a run fails.
pub fn check(define: impl Fn(&mut Test) + Send + Sync) {
    Check::new().run(define);
}

/// Reproduces a run of the test that `define` defines. `line` is a replay line: the text that a failure prints to
/// reproduce its run.
///
/// # Panics
///
/// If `line` is not a replay line, or if the run fails.
pub fn replay(line: &str, define: impl Fn(&mut Test) + Send + Sync) {
    let mut environment = Environment::default();
    let replay;
    (replay, environment.inputs) =
        parse_line(line).unwrap_or_else(|error| panic!("cannot reproduce run {line:?}: {error}"));
    one_run(&test_scenario(&define), &replay, &environment, None);
}

/// Reproduces a run of the test that `define` defines, and returns the run's events. `line` is a replay line: the text
/// that a failure prints to reproduce its run.
///
/// # Panics
///
/// If `line` is not a replay line.
pub fn timeline(line: &str, define: impl Fn(&mut Test) + Send + Sync) -> Timeline {
    let replay: Replay =
        line.parse().unwrap_or_else(|error| panic!("cannot reproduce run {line:?}: {error}"));
    let request = Request { keep: Keep::All, ..request_with_events(&replay) };
    Timeline::of_outcome(line, &test_scenario(&define).run(&request))
}

/// The settings of a test campaign: how many seeds to run, and how to handle failures. [`check`] uses the defaults.
///
/// ```
/// use samestep_sim::Check;
///
/// let report = Check::new().seeds(4).without_regressions().report(|test| {
///     test.client("client", |_| async { Err("out of stock".into()) });
/// });
/// assert!(!report.is_ok());
/// assert!(report.text().contains("out of stock"));
/// ```
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these options are independent of each other")]
pub struct Check {
    master_seed: u64,
    control: IterationControl,
    crash_point_seeds: usize,
    jobs: Option<usize>,
    regressions: Regressions,
    shrink_runs_max: u32,
    shrink_time_max: Duration,
    stops_at_first_failure: bool,
    allows_inconclusive: bool,
    compare_every: u64,
    reads_environment: bool,
    uses_process: bool,
}

#[derive(Clone, Debug)]
enum Regressions {
    OfTest,
    None,
    At(PathBuf),
}

impl Check {
    /// The default settings:
    /// - 64 seeds, on one thread per core
    /// - one in 16 seeds is run twice, and the runs are compared
    /// - failures are printed immediately, and saved in the directory `sim-regressions/` beside the package's manifest
    /// - failures are then shrunk for at most a minute and 6,000 runs
    /// - environment variables override these settings: see [`check`]
    pub fn new() -> Self {
        Self {
            master_seed: 0,
            control: IterationControl::FixedCount(64),
            crash_point_seeds: 0,
            jobs: None,
            regressions: Regressions::OfTest,
            shrink_runs_max: SHRINK_RUNS_MAX,
            shrink_time_max: SHRINK_TIME_MAX,
            stops_at_first_failure: false,
            allows_inconclusive: false,
            compare_every: COMPARE_EVERY,
            reads_environment: true,
            uses_process: true,
        }
    }

    /// Sets the number of runs. Default: 64.
    ///
    /// The first 32 runs have new seeds. Up to half of the later ones are branches: they replay a run up to a rare
    /// check or sequence of disk calls, and continue with other random decisions. Most of the others also stall
    /// threads of executables, at the instructions that touch shared data. Some break connections in the middle of a
    /// write, or hit only one kind of server.
    ///
    /// ```
    /// samestep_sim::Check::new().seeds(200).run(|test| {
    ///     test.client("client", |_| async { Ok(()) });
    /// });
    /// ```
    pub fn seeds(self, count: usize) -> Self {
        self.iterations(IterationControl::FixedCount(count))
    }

    /// Sets the condition that ends the test, such as a number of seeds or a time limit. Default: 64 seeds.
    pub fn iterations(self, control: IterationControl) -> Self {
        Self { control, ..self }
    }

    /// After the other runs, tries every crash point of the first `seeds` seeds. Default: 0.
    ///
    /// The crash points of a run are the calls that change a server's disk, and the end of the workload. Each gets
    /// three runs, in which the crash loses all unsynced data, none of it, and a random part. It also gets one run
    /// for each state that `samestep crash` enumerates, such as new directory entries without their data, or the loss
    /// of one write. The server boots again after 1 ms,
    /// and the run continues for at least 5 s. The test needs no [`Chaos`](crate::Chaos) for this.
    pub fn crash_points(self, seeds: usize) -> Self {
        Self { crash_point_seeds: seeds, ..self }
    }

    /// Sets the seed from which all other seeds are drawn. Default: 0.
    pub fn master_seed(self, seed: u64) -> Self {
        Self { master_seed: seed, ..self }
    }

    /// Sets the number of threads that run seeds. Default: the number of cores.
    pub fn jobs(self, jobs: usize) -> Self {
        Self { jobs: Some(jobs), ..self }
    }

    /// Sets the file in which failed runs are saved. Runs that the file already contains run first. Default: a
    /// file in `sim-regressions/` beside the package's manifest.
    pub fn regressions(self, path: impl Into<PathBuf>) -> Self {
        Self { regressions: Regressions::At(path.into()), ..self }
    }

    /// Does not save failed runs, and does not replay runs that were saved earlier.
    pub fn without_regressions(self) -> Self {
        Self { regressions: Regressions::None, ..self }
    }

    /// Sets the maximum number of runs that may be used to shrink a failure. Default: 6,000. 0 turns shrinking off.
    pub fn shrink_runs_max(self, runs: u32) -> Self {
        Self { shrink_runs_max: runs, ..self }
    }

    /// Sets the maximum real time to shrink all failures together. Default: one minute. When the time is over, the
    /// smallest failing run so far is reported, so the result depends on the speed of the machine.
    pub fn shrink_time_max(self, time: Duration) -> Self {
        Self { shrink_time_max: time, ..self }
    }

    /// Starts no further seeds after a run has failed. By default, all seeds run.
    pub fn stop_at_first_failure(self) -> Self {
        Self { stops_at_first_failure: true, ..self }
    }

    /// Lets an inconclusive search pass with a warning. By default, it fails the test, as it does in `samestep test`.
    ///
    /// A search is inconclusive if the test asks for faults and none takes effect in any run, or if it is starved. After its
    /// seeds, a search makes one run without faults. It is starved if its median run did less than a tenth of that run's
    /// work while faults acted. [Marks](crate::mark_progress) count as work. If the test has none, the work is the requests
    /// that servers answered and their syncs. Such a search is also starved if servers were up for less than a quarter of
    /// the time, or if clients waited for them in vain.
    pub fn allow_inconclusive(self) -> Self {
        Self { allows_inconclusive: true, ..self }
    }

    /// Runs one in `seeds` seeds twice, and compares the two runs, to check that the seed alone decides a run. Default:
    /// 16. 0 turns this off.
    ///
    /// The second run uses another thread and another heap layout. The first seed also runs in a fresh process: see
    /// [`Self::without_process`].
    pub fn check_every(self, seeds: u64) -> Self {
        Self { compare_every: seeds, ..self }
    }

    /// Ignores the environment variables that [`check`] lists. By default, they override settings.
    pub fn ignore_environment(self) -> Self {
        Self { reads_environment: false, ..self }
    }

    /// Runs no seed in a fresh process. Use this for a test that cannot run twice at the same time.
    ///
    /// By default, the first seed also runs in a fresh process, whose statics no earlier run has changed. For this, the
    /// test binary is started again with only this test. If the test runs several `Check`s, the new process skips those
    /// before this one. It runs the seed and exits. Without a test harness that can run the test by its name, no fresh
    /// process is started.
    pub fn without_process(self) -> Self {
        Self { uses_process: false, ..self }
    }

    /// Runs the test that `define` defines.
    ///
    /// # Panics
    ///
    /// If a run fails, if an environment variable has an invalid value, or if the regression file cannot be read. Also
    /// if the search is [inconclusive](Self::allow_inconclusive).
    pub fn run(&self, define: impl Fn(&mut Test) + Send + Sync) {
        let (test, scenario) = (TestName::current(), test_scenario(&define));
        let ProcessRole::Own(process) = enter_check(&test, &scenario) else { return };
        let environment = self.environment();
        let process = process.filter(|_| self.uses_process);
        if let Some(replay) = environment.one_run() {
            one_run(&scenario, &replay, &environment, process.as_ref());
            return;
        }
        let (report, coverage) = self.campaign(&environment, &test, &scenario, process, Some(test.clone()));
        publish_checks(&report.checks);
        let name = test.test.clone().unwrap_or_else(|| "check".to_owned());
        let directory = environment.failure_directory(&test);
        let explain = || failure_text(&name, &test, &scenario, &report, directory.as_ref(), &coverage);
        assert!(report.failed.is_empty(), "{}", explain());
        assert!(!self.is_inconclusive(&report), "{}{ALLOW_INCONCLUSIVE}", explain());
        let notes = unused_faults_text(&report) + &lines(notes(&report)) + &verdict_text(&report);
        let (work, reach) = (
            lines(report.work.note().into_iter().chain(report.availability.note())),
            lines(reach(&report, "SIM_SEEDS")),
        );
        let output =
            format!("{name}: {} seeds passed\n{}{work}{reach}{coverage}", report.runs, notes.trim_start());
        if notes.is_empty()
            && coverage.is_empty()
            && !report.reach.is_growing()
            && environment.time_limit.is_none()
        {
            eprint!("{output}");
        } else {
            // A test harness hides the printed text of a test that passes.
            print_now(output.trim_end());
        }
    }

    /// Runs the test that `define` defines, and returns a report. Failed runs do not panic. Their files
    /// are written only if `SIM_OUTPUT` is set.
    ///
    /// # Panics
    ///
    /// If an environment variable has an invalid value, or if the regression file cannot be read.
    pub fn report(&self, define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
        let (test, scenario) = (TestName::current(), test_scenario(&define));
        let ProcessRole::Own(process) = enter_check(&test, &scenario) else {
            return CheckReport {
                report: CampaignReport::default(),
                is_inconclusive: false,
                text: String::new(),
            };
        };
        let process = process.filter(|_| self.uses_process);
        let environment = self.environment();
        if let Some(replay) = environment.run_to_show() {
            show_run(&scenario, &replay, &environment, process.as_ref(), None);
        }
        let (report, coverage) = self.campaign(&environment, &test, &scenario, process, None);
        publish_checks(&report.checks);
        let directory = environment.output.as_ref().and_then(|_| environment.failure_directory(&test));
        let output = failure_text("check", &test, &scenario, &report, directory.as_ref(), &coverage);
        let is_inconclusive = environment.one_run().is_none() && self.is_inconclusive(&report);
        let advice = if is_inconclusive { ALLOW_INCONCLUSIVE } else { "" };
        CheckReport { report, is_inconclusive, text: output + advice }
    }

    /// Whether the search must fail, although no run has failed.
    fn is_inconclusive(&self, report: &CampaignReport) -> bool {
        !self.allows_inconclusive && report.doubt().is_some()
    }

    fn environment(&self) -> Environment {
        samestep_secrets::refresh();
        if self.reads_environment { Environment::read() } else { Environment::default() }
    }

    /// Returns the results, and the text about the coverage.
    fn campaign(
        &self,
        environment: &Environment,
        test: &TestName,
        scenario: &dyn Scenario,
        process: Option<FreshProcess>,
        announces_as: Option<TestName>,
    ) -> (CampaignReport, String) {
        let name = test.test.clone().unwrap_or_else(|| "check".to_owned());
        let (master_seed, control) = environment.search(&name, self.master_seed, self.control);
        let plan = CampaignPlan {
            name,
            seeds: Vec::new(),
            master_seed,
            control,
            branches: true,
            has_baseline: true,
            crash_point_seeds: self.crash_point_seeds,
            lists_runs: announces_as.is_none(),
            jobs: environment.jobs.or(self.jobs).unwrap_or_else(jobs_of_machine),
            other_regressions: Vec::new(),
            regressions: match &self.regressions {
                Regressions::OfTest => test.regressions(),
                Regressions::None => None,
                Regressions::At(path) => Some(path.clone()),
            },
            shrink_runs_max: self.shrink_runs_max,
            shrink_time_max: environment.shrink_time_max.unwrap_or(self.shrink_time_max),
            announcement: announces_as.map(Announcement::WithCommand),
            policy: SearchPolicy::default(),
            stops_at_first_failure: self.stops_at_first_failure,
            check_every: environment.check_every.unwrap_or(self.compare_every),
            process,
            only: environment.one_run(),
        };
        let mut report = campaign::run(&plan, scenario);
        let is_instrumented = report.code_coverage.is_some() || !report.raw_profiles.is_empty();
        let directory = is_instrumented.then(|| environment.failures_path(test)).flatten();
        let lcov = report.write_coverage(directory.as_deref());
        let coverage = report.coverage_text(lcov.as_deref(), "SIM_SEEDS");
        (report, coverage)
    }
}

impl Default for Check {
    fn default() -> Self {
        Self::new()
    }
}

/// The results of a [`Check`].
#[derive(Debug)]
pub struct CheckReport {
    report: CampaignReport,
    /// Whether the search is inconclusive, and must fail for that.
    is_inconclusive: bool,
    text: String,
}

impl CheckReport {
    /// Whether all runs passed, and the search is not [inconclusive](Check::allow_inconclusive).
    pub fn is_ok(&self) -> bool {
        self.report.failed.is_empty() && !self.is_inconclusive
    }

    /// Number of runs that were made.
    pub fn runs(&self) -> usize {
        self.report.runs
    }

    /// Number of crash points that were tried: see [`Check::crash_points`].
    pub fn crash_points(&self) -> usize {
        self.report.crash_points.unwrap_or(0)
    }

    /// The seeds of the runs that failed. A seed alone does not reproduce a branch or a crash point, but the lines of
    /// [`Self::replays`] do.
    pub fn failed_seeds(&self) -> Vec<u64> {
        self.report.failed.iter().map(|run| run.seed).collect()
    }

    /// The failures of all runs, in the order of the runs.
    pub fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.report.failed.iter().flat_map(|run| &run.failures)
    }

    /// For each failed run, its replay line and the number of random decisions in the shrunk run. The number is `None`
    /// if the run was not shrunk.
    pub fn replays(&self) -> impl Iterator<Item = (String, Option<usize>)> {
        self.report.failed.iter().map(|run| {
            let choices = run.shrunk.as_ref().map(|shrunk| shrunk.tape.len());
            (run.line(), choices)
        })
    }

    /// For each run, a hash of all its events.
    pub fn hashes(&self) -> Vec<u64> {
        self.report.seeds.iter().map(|seed| seed.hash).collect()
    }

    /// Number of faults of `family` that took effect, in all runs together.
    pub fn acted(&self, family: FaultFamily) -> u64 {
        self.report.acted.get(&family).copied().unwrap_or(0)
    }

    /// Families of faults that were enabled in some run, but never took effect in any. They tested nothing.
    pub fn inert_families(&self) -> Vec<FaultFamily> {
        self.report.inert()
    }

    /// Statistics of the test's checks, by the name of the check. Those of dependencies are included only if they have failed.
    pub fn assertions(&self) -> std::collections::BTreeMap<String, AssertionStats> {
        self.report.assertions()
    }

    /// Statistics of all checks in one crate of the test binary, by the name of the check. Unlike [`Self::assertions`],
    /// this includes a dependency's checks, and those that no run has executed.
    pub fn assertions_of(&self, crate_name: &str) -> std::collections::BTreeMap<String, AssertionStats> {
        self.report.checks.results_of(crate_name)
    }

    /// The text that [`check`] would print for this report.
    pub fn text(&self) -> &str {
        &self.text
    }
}

pub(crate) fn test_scenario<'a>(define: &'a (dyn Fn(&mut Test) + Sync + 'a)) -> impl Scenario + 'a {
    let runner = Runner::default();
    move |request: &Request| {
        let define = |test: &mut Test| {
            define(test);
            None
        };
        runner.run(&define, request)
    }
}

/// Runs a single run, and prints its details.
///
/// # Panics
///
/// If the run fails.
pub(crate) fn one_run(
    scenario: &dyn Scenario,
    replay: &Replay,
    environment: &Environment,
    process: Option<&FreshProcess>,
) {
    let directory = environment.one_run().and_then(|_| environment.failure_directory(&TestName::current()));
    let report = show_run(scenario, replay, environment, process, directory.as_ref()).report;
    let failures: Vec<String> = report.failures.iter().map(ToString::to_string).collect();
    assert!(failures.is_empty(), "seed {} failed\n  {}", report.seed, failures.join("\n  "));
}

/// Runs a single run, prints how it ended, and writes the files that the environment asks for. If the run fails, also
/// writes the files of the failure to `directory`.
///
/// # Panics
///
/// If the directory of `SIM_EXPORT` cannot be used.
pub(crate) fn show_run(
    scenario: &dyn Scenario,
    replay: &Replay,
    environment: &Environment,
    process: Option<&FreshProcess>,
    directory: Option<&FailureDirectory>,
) -> Outcome {
    if let Some(path) = &environment.export {
        prepare_export(path)
            .unwrap_or_else(|error| panic!("cannot export to SIM_EXPORT={}: {error}", path.display()));
    }
    let outcome = with_watch(|| run_single(scenario, replay, environment, process));
    let mut output = String::new();
    let is_other = !outcome.fits(replay.config);
    if is_other {
        output.push_str(
            "this replay line was recorded with a different test configuration and may not reproduce the same run\n",
        );
    }
    let report = &outcome.report;
    let changes = environment.inputs.changes(&report.diagnostics);
    for change in changes.iter().cloned().chain(outcome.caveat.as_ref().map(ToString::to_string)) {
        let _ = writeln!(output, "{change}");
    }
    let (seed, ended_at, events, hash) = (report.seed, report.ended_at, report.events, report.hash);
    match (environment.until_event, &outcome.dump) {
        (Some(until), Some(dump)) => {
            let _ = writeln!(output, "seed {seed}: stopped at {ended_at} after {until} events");
            let shown: Vec<_> = report.trace.iter().take_while(|event| event.number < until).collect();
            for event in &shown[shown.len().saturating_sub(EVENTS_SHOWN_MAX)..] {
                let _ = writeln!(output, "event {} at {}: {:?}", event.number, event.time, event.what);
            }
            let _ = writeln!(output, "these tasks are there:\n{dump}");
        }
        (until, _) => {
            let _ =
                writeln!(output, "seed {seed}: ended at {ended_at} after {events} events, hash {hash:016x}");
            if let Some(until) = until {
                let _ = writeln!(
                    output,
                    "the run ended before event {until}: set SIM_UNTIL_EVENT to a lower number"
                );
            }
        }
    }
    if environment.replay.is_some() && environment.until_event.is_none() && outcome.failure().is_none() {
        output.push_str(&passed_replay_text(replay, &outcome));
    }
    let explanation = Explanation::new(&outcome, &report.failures);
    if environment.one_run().is_some() || outcome.failure().is_some() {
        let request = Request { until_event: environment.until_event, ..request_with_events(replay) };
        output.push_str(&explanation.text(Some(&|keep| scenario.run(&Request { keep, ..request.clone() }))));
    }
    for note in &outcome.notes {
        let _ = writeln!(output, "{note}");
    }
    let warnings = warnings_text(&report.diagnostics.warnings);
    output.push_str(&warnings);
    if let Some(directory) = directory.filter(|_| outcome.failure().is_some()) {
        let replay = Replay { config: replay.config.or(Some(outcome.config)), ..replay.clone() };
        let line = format!("{replay}{}", Inputs::of_run(&report.diagnostics));
        let command = TestName::current().replay_command(&line);
        let _ = writeln!(output, "  reproduce with: {command}");
        output += &directory.write(&explanation.files(&output, &line, &command));
    }
    if let Some(path) = &environment.timeline {
        let _ = writeln!(output, "{}", write_timeline(path, explanation.timeline()));
    }
    if let Some(path) = &environment.export {
        output.push_str(&export(path, &outcome));
    }
    let has_notes = is_other || outcome.caveat.is_some() || !changes.is_empty() || !warnings.is_empty();
    if environment.one_run().is_some() || has_notes {
        // The user asked for this text, or must see it. A test harness would hide printed text if the test passes.
        print_now(output.trim_end());
    } else {
        eprint!("{output}");
    }
    outcome
}

/// Says that a replay line did not fail. That shows a fix only if the line still describes the same run.
pub(crate) fn passed_replay_text(replay: &Replay, outcome: &Outcome) -> String {
    let hint = if outcome.is_of_older_line() {
        "its line is from an older release, so its bug may remain".to_owned()
    } else {
        other_path(replay, outcome).unwrap_or_else(|| Wording::of(outcome.parts.kind).check_line.to_owned())
    };
    format!("this replay passes: {hint}. To confirm a fix, search again\n")
}

/// Writes the timeline to a file. Returns a line that says whether this worked.
fn write_timeline(path: &Path, timeline: &Timeline) -> String {
    match timeline.write(path) {
        Ok(()) => format!("timeline: {}", path.display()),
        Err(error) => format!("cannot write the timeline to {}: {error}", path.display()),
    }
}

pub(crate) const SHRINK_RUNS_MAX: u32 = 6_000;
pub(crate) const COMPARE_EVERY: u64 = 16;
const ALLOW_INCONCLUSIVE: &str = "If that is intended, call `Check::allow_inconclusive`\n";
const EVENTS_SHOWN_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Check, Environment, TestName};

    /// Runs itself again with variables, as a user does.
    #[test]
    fn a_single_run_is_shown_though_its_test_passes() {
        if Environment::read().until_event.is_some() {
            Check::new().without_regressions().run(|test| test.client("client", |_| async { Ok(()) }));
        } else {
            let name = TestName::current().test.expect("the test harness names the thread");
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.args(["--exact", &name]).env_remove("RUST_TEST_NOCAPTURE");
            let output = command.envs([("SIM_SEED", "7"), ("SIM_UNTIL_EVENT", "3")]).output().unwrap();
            let text = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() && text.contains("these tasks are there:"), "{text}");
        }
    }
}
