//! The check: selects the lanes, runs and judges them, reports, and blesses.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a command: it reads its environment"
)]

use std::error::Error;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use samestep_replay_traits::{Expectation, Lane, Seed};

use crate::build::debug::OwnCode;
use crate::build::project::shell_word;
use crate::cli::args::{MergeArgs, RunArgs, ShowArgs};
use crate::cli::keep::{keep, keep_dir, read_failed, write_failed};
use crate::cli::missing;
use crate::cli::modes::command;
use crate::cli::progress::Progress;
use crate::files::lock::Lock;
use crate::files::lock_file::{LockFile, Purpose};
use crate::plan::capabilities::Capabilities;
use crate::plan::variation::Variation;
use crate::record::merge;
use crate::record::{Coverage, FORMAT, LaneRecord, Machine, Part, Record};
use crate::report::{Gap, Judged, LaneReport, ReportFile, Setting, layout_note};
use crate::run::machine::capabilities;
use crate::run::process::{Print, Spawner, WorkerCommand};
use crate::run::sources::Code;
use crate::run::{Observer, Plan, drive};
use crate::stdout::{escape_controls, print, try_print};
use crate::suite::{Scope, Suite, add_canary};
use crate::verdict::simulation::Simulation;
use crate::verdict::{Divergence, Finding, Locked, Outcome, Skips, Tally, Verdict};

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckOutcome {
    /// All lanes passed, and a canary was caught.
    Passed,
    /// A lane failed, there was none, or no canary was caught.
    Failed,
}

impl From<CheckOutcome> for ExitCode {
    fn from(outcome: CheckOutcome) -> Self {
        match outcome {
            CheckOutcome::Passed => Self::SUCCESS,
            CheckOutcome::Failed => Self::from(1),
        }
    }
}

/// Runs lanes and compares their transcripts.
pub(crate) fn check(suite: &Suite<'_>, args: &RunArgs) -> Result<CheckOutcome, Box<dyn Error>> {
    let here = std::env::current_dir()?;
    let keep = args.keep.clone().unwrap_or_else(|| keep_dir(&here));
    let lanes = if args.failed {
        // A lane that no longer exists cannot fail again.
        let mut failed = read_failed(&keep);
        failed.retain(|name| suite.find(name).is_ok());
        if failed.is_empty() {
            return Err(NothingFailed.into());
        }
        suite.select(&failed)?
    } else if args.short {
        suite.without_long(suite.select(&args.lanes)?)?
    } else {
        suite.select_in(scope()?, &args.lanes)?
    };
    let lock_file = open_lock(args)?;
    let print = if args.show.is_some() { Print::Shown } else { Print::Kept };
    let spawner = Spawner::new(args.timeout.unwrap_or(TIMEOUT), print)?;
    let spawner = match &args.worker {
        Some(worker) => spawner.with_worker(worker),
        None => spawner,
    };
    if args.show.is_none() {
        print_notes(&lock_file, args);
        print_long_lanes(suite, &lanes, args)?;
    }
    let missing_lanes = missing::find(lock_file.lock(), suite, args);
    let code = OwnCode::new(here, args.worker.is_none());
    let setup = Setup {
        spawner,
        lock_file,
        missing_entry: Locked::Absent,
        missing_lanes,
        keep: Some(keep),
        command: command_with(args),
        subject: None,
        inspector: None,
        code: Some(&code),
    };
    compare(lanes, args, setup)
}

/// The parts of a check in which a lane binary and `samestep-check` differ.
pub(crate) struct Setup<'a> {
    pub(crate) spawner: Spawner,
    pub(crate) lock_file: LockFile,
    /// The state of a lane that has no entry in the lock file.
    pub(crate) missing_entry: Locked,
    /// The lanes that only the lock file has.
    pub(crate) missing_lanes: Vec<LaneRecord>,
    /// The directory for the transcripts of failed lanes, if they are kept.
    pub(crate) keep: Option<PathBuf>,
    /// The start and the end of the commands that reports print.
    pub(crate) command: String,
    pub(crate) subject: Option<String>,
    pub(crate) inspector: Option<&'a dyn Inspector>,
    pub(crate) code: Option<&'a dyn Code>,
}

/// Adds to the record the things that `samestep-check` knows besides the transcripts.
pub(crate) trait Inspector: Sync {
    /// Lines about the binary file in which two runs differ.
    fn explain(&self, divergence: &Divergence) -> Option<String>;
    /// The extent of the comparison, after all runs.
    fn coverage(&self, simulation: Option<&Simulation>) -> Coverage;
}

/// Opens the lock file of a check.
pub(crate) fn open_lock(args: &RunArgs) -> Result<LockFile, Box<dyn Error>> {
    let purpose = if args.bless { Purpose::Bless } else { Purpose::Compare };
    Ok(LockFile::open(args.lock.as_deref(), &here()?, purpose)?)
}

/// Makes the runs of `lanes` that `args` ask for, and reports them.
pub(crate) fn compare(
    mut lanes: Vec<&dyn Lane>,
    args: &RunArgs,
    setup: Setup<'_>,
) -> Result<CheckOutcome, Box<dyn Error>> {
    let started = Instant::now();
    let Setup { spawner, lock_file, missing_entry, missing_lanes, keep, command, subject, inspector, code } =
        setup;
    if let Some(iteration) = args.show {
        return show_iteration(&lanes, iteration, args, &spawner, &lock_file);
    }
    if args.variations.is_empty() {
        add_canary(&mut lanes);
    }
    let skips = required_skips()?;
    let iteration_count = args.iterations.unwrap_or(ITERATIONS);
    let iterations = match args.shard {
        Some(shard) => shard.iterations(iteration_count)?,
        None => 0..iteration_count,
    };
    let variations =
        if args.variations.is_empty() { iterations.clone().collect() } else { args.variations.clone() };
    let plan = Plan {
        lanes: lanes.iter().map(|lane| (*lane, seed_of(args.seed, &lock_file, lane.name()))).collect(),
        job_count: args.jobs.map_or_else(|| 2 * available_jobs(), usize::from),
        variations,
        code,
        simulates_passes: subject.is_some(),
        capabilities: capabilities(),
    };

    let part = Part {
        machine: machine_of(plan.capabilities.clone(), plan.job_count),
        command,
        subject,
        lock_path: lock_file.path().to_owned(),
        first: iterations.start,
        end: iterations.end,
        wall_ns: 0,
        coverage: None,
    };
    // A canary stops as soon as it is caught.
    let shown_count = lanes.iter().filter(|lane| lane.expectation() == Expectation::Same).count();
    let mut judge = Judge {
        plan: &plan,
        lock_file: &lock_file,
        inspector,
        setting: Setting::new(std::slice::from_ref(&part)),
        missing_entry,
        keep,
        skips,
        is_blessing: args.bless,
        lanes: Vec::new(),
        progress: Progress::new(shown_count, shown_count * plan.variations.len()),
        hidden_run_count: (plan.lanes.len() - shown_count) * plan.variations.len(),
    };
    let driven = drive(&plan, &spawner, &mut judge);
    judge.progress.finish();

    let Judge { mut lanes, setting, keep, .. } = judge;
    for lane in missing_lanes {
        let report = report_on(&lane, skips, None);
        print(&report.render(&setting));
        lanes.push((lane, report));
    }
    let (lanes, reports) = in_order_of_names(lanes);
    if let Some(keep) = &keep {
        write_failed(keep, &reports, args.variations.is_empty());
    }
    driven?;
    let wall_ns = u64::try_from(started.elapsed().as_nanos()).unwrap_or(u64::MAX);
    let mut repeated = args.variations.clone();
    repeated.sort_unstable();
    let simulation = lanes.iter().find_map(|lane| lane.tally.simulation());
    let coverage = inspector.map(|inspector| inspector.coverage(simulation));
    let record = Record {
        format: FORMAT.to_owned(),
        iterations: iteration_count,
        repeated,
        shard: args.shard,
        skips,
        parts: vec![Part { wall_ns, coverage, ..part }],
        lanes,
    };
    let mut judged = Judged::new(&record, setting, reports);
    if args.lanes.is_empty() && !args.failed {
        judged.require_lane();
    }
    let shown = conclude(&judged, &args.reports)?;
    if args.bless {
        bless(&lock_file, &judged.lanes, shown)?;
    }
    Ok(shown)
}

/// Judges a lane, and keeps its transcripts in `dir` if it failed.
fn report_on(lane: &LaneRecord, skips: Skips, dir: Option<&Path>) -> LaneReport {
    let verdict = lane.judge(skips);
    let kept = dir.map_or_default(|dir| keep(dir, &lane.name, &verdict));
    LaneReport::new(lane, verdict, kept)
}

/// The command that users type, with the options that a repeated run needs too.
fn command_with(args: &RunArgs) -> String {
    let mut words = vec![command_with_timeout(args.timeout.unwrap_or(TIMEOUT))];
    if let Some(worker) = args.worker.as_ref().and_then(WorkerCommand::typed) {
        words.extend(["--worker".to_owned(), shell_word(OsStr::new(worker))]);
    }
    if let Some(lock) = &args.lock {
        words.extend(["--lock".to_owned(), shell_word(lock.as_os_str())]);
    }
    words.join(" ")
}

/// The command that users type, with the timeout unless it is the default.
pub(crate) fn command_with_timeout(timeout: Duration) -> String {
    let command = command();
    if timeout == TIMEOUT { command } else { format!("{command} --timeout {}", timeout.as_secs_f64()) }
}

/// Merges the reports of all shards, with the verdicts of a whole check.
pub(crate) fn merge(args: &MergeArgs) -> Result<CheckOutcome, Box<dyn Error>> {
    let parts = args.files.iter().map(|path| merge::read(path)).collect::<Result<Vec<_>, _>>()?;
    let mut record = merge::merge(parts)?;
    // The shards of release 0.2.0 and earlier have the true transcripts.
    record.lanes.iter_mut().for_each(|lane| lane.tally.mask());
    let setting = Setting::new(&record.parts);
    let here = std::env::current_dir()?;
    // `samestep-check` writes into a project only on request.
    let is_lane_binary = record.parts.iter().all(|part| part.subject.is_none());
    let dir = args.keep.clone().or_else(|| is_lane_binary.then(|| keep_dir(&here)));
    let report = |lane: &LaneRecord| {
        let report = report_on(lane, record.skips, dir.as_deref());
        print(&report.render(&setting));
        report
    };
    let lanes = record.lanes.iter().map(report).collect();
    let mut judged = Judged::new(&record, setting, lanes);
    judged.require_lane();
    conclude(&judged, &args.reports)
}

/// Prints the summary and writes the requested reports.
fn conclude(judged: &Judged<'_>, files: &[ReportFile]) -> Result<CheckOutcome, Box<dyn Error>> {
    let choice = judged.record.choice();
    print(&judged.render_end());
    let mut failed = None;
    for file in files {
        match file.write(judged) {
            Ok(()) => print(&format!("wrote {}\n", file.path().display())),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    if let Some(error) = failed {
        return Err(error.into());
    }
    if judged.summary.gap == Some(Gap::NoOutput) {
        return Err(Gap::NoOutput.into());
    }
    Ok(if judged.summary.has_passed(choice) { CheckOutcome::Passed } else { CheckOutcome::Failed })
}

/// Runs one lane once and prints its transcript.
pub(crate) fn show(suite: &Suite<'_>, args: &ShowArgs) -> Result<CheckOutcome, Box<dyn Error>> {
    let lane = suite.find(&args.lane)?;
    let lock_file = LockFile::open(args.lock.as_deref(), &std::env::current_dir()?, Purpose::Compare)?;
    let seed = seed_of(args.seed, &lock_file, lane.name());
    let spawner = Spawner::new(args.timeout, Print::Shown)?;
    show_run(&spawner, lane.name(), seed, &Variation::draw(args.variation, &capabilities()))
}

/// Prints the run that `--show` names.
fn show_iteration(
    lanes: &[&dyn Lane],
    iteration: u32,
    args: &RunArgs,
    spawner: &Spawner,
    lock_file: &LockFile,
) -> Result<CheckOutcome, Box<dyn Error>> {
    let [lane] = lanes[..] else {
        return Err("--show prints one lane: name only one with --lane".into());
    };
    show_run(
        spawner,
        lane.name(),
        seed_of(args.seed, lock_file, lane.name()),
        &shown_variation(iteration, args),
    )
}

/// The variation of `--show`.
fn shown_variation(iteration: u32, args: &RunArgs) -> Variation {
    let variation = Variation::mix(iteration, &args.overrides, &capabilities());
    let needs_node = args.simulated || args.overrides.iter().any(|other| other.factor.needs_node());
    if needs_node { variation.simulated() } else { variation }
}

fn show_run(
    spawner: &Spawner,
    lane: &str,
    seed: Seed,
    variation: &Variation,
) -> Result<CheckOutcome, Box<dyn Error>> {
    let problem = match spawner.run(lane, seed, variation)? {
        Outcome::Transcript(text) => {
            try_print(&text)?;
            return Ok(CheckOutcome::Passed);
        }
        Outcome::Unsuccessful { text, failure } => {
            try_print(&text)?;
            format!("{lane}: {}", failure.what)
        }
        Outcome::Skipped { reason } => format!("{lane} was skipped: {reason}"),
        Outcome::Failed(failure) => format!("{lane}: {}\n{}", failure.what, failure.output_tail),
    };
    eprintln!("{}", escape_controls(problem.trim_end()));
    Ok(CheckOutcome::Failed)
}

/// Lists the lanes.
pub(crate) fn list(suite: &Suite<'_>, args: &RunArgs) -> Result<CheckOutcome, Box<dyn Error>> {
    let lanes = suite.select(&args.lanes)?;
    let lanes = if args.short { suite.without_long(lanes)? } else { lanes };
    let width = lanes.iter().map(|lane| lane.name().len()).max().unwrap_or_default();
    for lane in lanes {
        let mark = if suite.is_long(lane) { " [long]" } else { "" };
        try_print(&format!("{:<width$}  {}{mark}\n", lane.name(), lane.about()))?;
    }
    Ok(CheckOutcome::Passed)
}

/// Judges and reports each lane when it has finished, and keeps the transcripts of failed ones.
struct Judge<'a> {
    plan: &'a Plan<'a>,
    lock_file: &'a LockFile,
    inspector: Option<&'a dyn Inspector>,
    setting: Setting,
    missing_entry: Locked,
    keep: Option<PathBuf>,
    skips: Skips,
    /// Whether the lock file is to be written.
    is_blessing: bool,
    /// Finished lanes, in the order in which they finished.
    lanes: Vec<(LaneRecord, LaneReport)>,
    progress: Progress,
    /// The planned runs of a canary that stops early. The progress leaves them out.
    hidden_run_count: usize,
}

impl Judge<'_> {
    fn locked(&self, name: &str) -> Locked {
        match (self.is_blessing, self.lock_file.lock().and_then(|lock| lock.entry(name))) {
            (true, _) => Locked::Blessing,
            (false, Some(entry)) => Locked::Entry(entry),
            (false, None) => self.missing_entry,
        }
    }
}

impl Observer for Judge<'_> {
    fn differs_from_lock(&self, lane: usize, tally: &Tally) -> bool {
        let (lane, seed) = self.plan.lanes[lane];
        let verdict = tally.judge(seed, self.locked(lane.name()), self.skips);
        matches!(verdict, Verdict::Failed(Finding::NotAsLocked { .. }))
    }

    fn handle_progress(&mut self, ended_count: usize, total_count: usize) {
        let hidden = self.hidden_run_count;
        self.progress.handle_progress(ended_count.saturating_sub(hidden), total_count - hidden);
    }

    fn handle_mismatch(&mut self, lane: usize) {
        self.progress
            .note(&format!("the runs of {} differ: looking for the cause", self.plan.lanes[lane].0.name()));
    }

    fn handle_debug_build(&mut self) {
        self.progress
            .note("building the lanes with debug information, to find the lines that cause the difference");
    }

    fn handle_simulation(&mut self, lane: usize) {
        self.progress.note(&format!("running {} on simulated nodes", self.plan.lanes[lane].0.name()));
    }

    fn handle_lane(&mut self, lane: usize, mut tally: Tally) {
        if let Some(inspector) = self.inspector {
            tally.inspect(|divergence| inspector.explain(divergence));
        }
        tally.mask();
        let (lane, seed) = self.plan.lanes[lane];
        let name = lane.name().to_owned();
        let locked = self.locked(&name);
        let lane = LaneRecord { name, about: lane.about().to_owned(), seed, locked, missing: None, tally };
        let report = report_on(&lane, self.skips, self.keep.as_deref());
        self.progress.print(&report.render(&self.setting));
        self.lanes.push((lane, report));
    }
}

fn in_order_of_names(mut lanes: Vec<(LaneRecord, LaneReport)>) -> (Vec<LaneRecord>, Vec<LaneReport>) {
    lanes.sort_by(|(left, _), (right, _)| left.name.cmp(&right.name));
    lanes.into_iter().unzip()
}

/// The number of CPUs.
pub(crate) fn available_jobs() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Describes this machine.
pub(crate) fn machine_of(capabilities: Capabilities, job_count: usize) -> Machine {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let system = format!("{} {}", std::env::consts::OS, std::env::consts::ARCH);
    Machine { name, system, capabilities, job_count }
}

/// The current directory.
pub(crate) fn here() -> io::Result<PathBuf> {
    std::env::current_dir()
}

/// Writes the new lock file if all lanes passed.
fn bless(lock_file: &LockFile, reports: &[LaneReport], shown: CheckOutcome) -> Result<(), Box<dyn Error>> {
    let mut lock = Lock::default();
    for report in reports {
        if let Verdict::Passed { entry, .. } = &report.verdict {
            lock.insert(&report.name, *entry);
        }
    }
    let path = lock_file.path().display();
    if shown == CheckOutcome::Failed {
        print(&format!("{path} was NOT written, because the check failed: correct the failed lanes first\n"));
    } else if lock_file.bless(&lock)? {
        print(&format!("wrote {path}: review the diff, and commit it with its reason\n"));
    } else {
        print(&format!("{path} is unchanged\n"));
    }
    Ok(())
}

/// Prints notes that the user should see before the results.
fn print_notes(lock_file: &LockFile, args: &RunArgs) {
    let read = |path: &str| fs::read_to_string(path).ok();
    let layout = layout_note(
        read("/proc/sys/kernel/randomize_va_space").as_deref(),
        read("/proc/self/personality").as_deref(),
    );
    if let Some(note) = layout {
        eprintln!("{note}");
    }
    let path = lock_file.path().display();
    if lock_file.lock().is_none() && !args.bless {
        eprintln!("note: there is no lock file {path}: run with `--bless` to write it");
    }
}

/// Names the long lanes that only a prefix has selected, because they can cost more than a whole check. Also names
/// those that `--lane` names in vain.
fn print_long_lanes(suite: &Suite<'_>, lanes: &[&dyn Lane], args: &RunArgs) -> Result<(), Box<dyn Error>> {
    if args.short {
        let is_long = |name: &&String| suite.find(name).is_ok_and(|lane| suite.is_long(lane));
        let named: Vec<&str> = args.lanes.iter().filter(is_long).map(String::as_str).collect();
        if !named.is_empty() {
            eprintln!(
                "note: --short leaves out these long lanes, although --lane names them: {}",
                named.join(", ")
            );
        }
    }
    if args.failed || scope()? == Scope::All {
        return Ok(());
    }
    let long = lanes.iter().filter(|lane| suite.is_long(**lane)).map(|lane| lane.name());
    let unnamed: Vec<&str> = long.filter(|name| !args.lanes.iter().any(|filter| filter == name)).collect();
    if !unnamed.is_empty() {
        eprintln!("note: --lane also selects long lanes, which --short leaves out: {}", unnamed.join(", "));
    }
    Ok(())
}

fn seed_of(asked: Option<Seed>, lock_file: &LockFile, lane: &str) -> Seed {
    let locked = || Some(lock_file.lock()?.entry(lane)?.seed);
    asked.or_else(locked).unwrap_or(SEED_DEFAULT)
}

/// Whether `SAMESTEP_REQUIRE` allows lanes to be skipped.
pub(crate) fn required_skips() -> Result<Skips, UnknownRequire> {
    match std::env::var("SAMESTEP_REQUIRE").unwrap_or_default().as_str() {
        "" => Ok(Skips::Allowed),
        "all" => Ok(Skips::Refused),
        other => Err(UnknownRequire(other.to_owned())),
    }
}

/// `SAMESTEP_REQUIRE` has an unknown value.
#[derive(Debug, thiserror::Error)]
#[error("SAMESTEP_REQUIRE is {0:?}: expected `all`, or an unset variable")]
pub(crate) struct UnknownRequire(String);

/// Whether `SAMESTEP_LONG` selects long lanes.
fn scope() -> Result<Scope, UnknownLong> {
    match std::env::var("SAMESTEP_LONG").unwrap_or_default().as_str() {
        "" => Ok(Scope::Short),
        "1" => Ok(Scope::All),
        other => Err(UnknownLong(other.to_owned())),
    }
}

/// `SAMESTEP_LONG` has an unknown value.
#[derive(Debug, thiserror::Error)]
#[error("SAMESTEP_LONG is {0:?}: expected `1`, or an unset variable")]
struct UnknownLong(String);

/// `--failed` found no failed lanes.
#[derive(Debug, thiserror::Error)]
#[error("no lane failed in the last check, or its results were deleted: run without --failed")]
struct NothingFailed;

const ITERATIONS: u32 = 100;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const SEED_DEFAULT: Seed = Seed::new(1);
