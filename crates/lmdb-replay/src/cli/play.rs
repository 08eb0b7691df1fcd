//! `play`: replays a pier on the reference machine, with progress.

use std::cell::Cell;
use std::error::Error;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use samestep_noun::Watch;
use serde_json::json;

use super::events::date;
use super::{Failed, Outcome, Output, PierArgs, of_log, of_pier, print_json, print_message, progress_bar};
use crate::machine::{Budget, FailureKind, NockMachine, NockMachineError, Reclaim};
use crate::play::{
    End, EventAt, MugCheck, Notice, Observer, PlayError, PlayOptions, PlayReport, Prepared, Replay,
    ReplayFailure, Start, log_tag, play, prepare,
};
use crate::rock::RockError;
use crate::snapshot::{SnapshotError, SnapshotStore};
use crate::vere::{Access, Job, Survey};

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each flag is independent")]
pub(super) struct Args {
    #[command(flatten)]
    pier: PierArgs,
    /// Stop exactly after event N. By default, with 0, or if the log ends earlier, replay the whole log.
    #[arg(short = 'n', long, value_name = "N")]
    replay_to: Option<u64>,
    /// Start with the first event and replay all epochs, even if there are later states.
    #[arg(short, long, conflicts_with = "from_rock")]
    full: bool,
    /// Start from the rock of event N, .urb/roc/N.jam.
    #[arg(short = 'r', long, value_name = "N")]
    from_rock: Option<u64>,
    /// Save the state in DIR/*.snapshot, and start from it next time. Saves at the end, when stopped, and as --snap-at
    /// says.
    ///
    /// By default nothing is saved. With --full or --from-rock, states are saved, but the replay does not start from
    /// them.
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
    /// Also save the state after every N events.
    #[arg(short, long, value_name = "N", requires = "state", value_parser = clap::value_parser!(u64).range(1..))]
    snap_at: Option<u64>,
    /// Memory limit for the kernel and one event, as a power of two: 31 is 2 GiB.
    #[arg(long, value_name = "BITS", default_value_t = 31, value_parser = clap::value_parser!(u32).range(20..=34))]
    loom: u32,
    /// Report mugs that differ from the recorded ones, and continue.
    #[arg(long)]
    soft_mugs: bool,
    /// If memory runs out, share equal parts of the kernel before the event is applied again.
    #[arg(long)]
    auto_meld: bool,
    /// At the end, check for leaked nouns.
    #[arg(short, long)]
    gc: bool,
    /// Like --gc, and fail if nouns were leaked.
    #[arg(long)]
    gc_abort: bool,
    /// Maximum time for one event. Default: no limit.
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    /// Maximum number of reductions for one event. Default: no limit.
    #[arg(long, value_name = "REDUCTIONS")]
    fuel: Option<u64>,
    /// Boot with the first N events. Default: the number in the pier's META.
    #[arg(long, value_name = "N")]
    boot: Option<u64>,
    /// Print where the replay would start and end, and apply no event.
    #[arg(short = 'D', long)]
    dry_run: bool,
    /// Print one line per event with its number and the mug of the state after it.
    #[arg(long, conflicts_with = "json")]
    mugs: bool,
    /// Accepted for compatibility with Vere, without effect: states are always read whole.
    #[arg(long)]
    no_demand: bool,
    /// Accepted for compatibility with Vere, without effect: a replay never starts an epoch.
    #[arg(short, long)]
    yolo: bool,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let pier = args.pier.open(Access::Read)?;
    let survey = Survey::of(&pier)?;
    let store = match &args.state {
        Some(dir) => Some(SnapshotStore::new(dir, log_tag(&pier)?)),
        None => None,
    };
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        // A second signal ends the process at once.
        signal_hook::flag::register_conditional_shutdown(signal, STOPPED_TWICE, Arc::clone(&stop))?;
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let last = args.target().or(survey.last()).unwrap_or(0);
    let mut progress = Progress::new(args, last, Arc::clone(&stop));
    let options = args.options();
    let machine = NockMachine::new(args.budget()?).with_watch(progress.watch(args.timeout));
    if args.dry_run {
        return match prepare(&pier, machine, store.as_ref(), &options, &mut progress) {
            Ok(prepared) => report_plan(args, &prepared),
            Err(error) => report_failure(args, &progress, &error),
        };
    }
    let outcome = play(&pier, machine, store.as_ref(), &options, &mut progress);
    progress.finish()?;
    match outcome {
        Ok((replay, report)) => report_end(args, &progress, &replay, &report),
        Err(error) => {
            let outcome = report_failure(args, &progress, &error);
            progress.print_state();
            outcome
        }
    }
}

fn report_failure(
    args: &Args,
    progress: &Progress,
    error: &PlayError<NockMachineError>,
) -> Result<Outcome, Failed> {
    if args.pier.json {
        print_json(&json!({ "error": chain(error), "state": progress.last, "saved": progress.saved }))?;
    }
    print_message(chain(error));
    Ok(of_play(error))
}

fn report_plan(args: &Args, prepared: &Prepared<NockMachine>) -> Result<Outcome, Failed> {
    let (start, target) = (prepared.replay.number(), prepared.target);
    if args.pier.json {
        let started_from = &prepared.started_from;
        print_json(&json!({ "started_from": started_from, "start": start, "target": target }))?;
    } else {
        let until =
            target.map_or_else(|| "where the log can no longer be read".to_owned(), |n| n.to_string());
        writeln!(io::stdout().lock(), "would replay from {} to {until}", prepared.started_from)?;
    }
    Ok(Outcome::Sound)
}

impl Args {
    fn options(&self) -> PlayOptions {
        PlayOptions {
            target: self.target(),
            start: match self.from_rock {
                Some(number) => Start::Rock(number),
                None if self.full => Start::First,
                None => Start::Nearest,
            },
            boot_events: self.boot,
            mugs: if self.soft_mugs { MugCheck::Soft } else { MugCheck::Strict },
            reclaim: if self.auto_meld { Reclaim::Meld } else { Reclaim::Pack },
            snapshot_every: self.snap_at,
        }
    }

    /// The option with which a replay does not start from a saved state, if it was given.
    fn start_option(&self) -> Option<&'static str> {
        if self.full { Some("--full") } else { self.from_rock.map(|_| "--from-rock") }
    }

    fn target(&self) -> Option<u64> {
        self.replay_to.filter(|target| *target > 0)
    }

    fn budget(&self) -> Result<Budget, Failed> {
        let bytes = 1_usize.checked_shl(self.loom);
        let bytes = bytes.ok_or_else(|| {
            let (bits, max) = (self.loom, usize::BITS - 1);
            Failed::Usage(format!("--loom {bits} is more than this machine can address: use at most {max}"))
        })?;
        let budget = Budget::default().memory_bytes_max(bytes);
        Ok(self.fuel.map_or(budget.clone(), |fuel| budget.fuel(fuel)))
    }
}

fn report_end(
    args: &Args,
    progress: &Progress,
    replay: &Replay<NockMachine>,
    report: &PlayReport,
) -> Result<Outcome, Failed> {
    let PlayReport { replay: found, started_from, log_last } = report;
    let leaks = (args.gc || args.gc_abort).then(|| replay.machine().leaks());
    let is_stopped = found.end == End::Interrupted;
    if args.pier.json {
        let first = found.first_divergence.map(|first| {
            json!({ "event": first.number, "expected": hex(first.expected), "found": hex(first.found) })
        });
        print_json(&json!({
            "started_from": started_from,
            "start": found.start,
            "state": found.number,
            "log_last": log_last,
            "mug": hex(found.mug),
            "applied": found.applied,
            "verified": found.verified,
            "unverifiable": found.unverifiable,
            "diverged": found.diverged,
            "first_divergence": first,
            "retries": found.retries,
            "interrupted": is_stopped,
            "saved": progress.saved,
            "leaked_bytes": leaks.map(|leaks| leaks.live_bytes.saturating_sub(leaks.reachable_bytes)),
        }))?;
    } else if !args.mugs {
        let mut out = Output;
        writeln!(out, "started  from {started_from}")?;
        writeln!(out, "state    event {}, mug {}", found.number, hex(found.mug))?;
        writeln!(
            out,
            "events   {} applied: {} mugs agree, {} differ, {} events have none",
            found.applied, found.verified, found.diverged, found.unverifiable
        )?;
        if let Some(first) = found.first_divergence {
            writeln!(out, "first    {first}")?;
        }
    }
    if is_stopped {
        print_message(format_args!("stopped after event {}", found.number));
        progress.print_state();
        return Ok(Outcome::Replay);
    }
    if let Some(leaks) = leaks.filter(|leaks| !leaks.is_clean()) {
        print_message(format_args!(
            "nouns leaked: {} bytes are in use, but the state needs only {}; please report this bug",
            leaks.live_bytes, leaks.reachable_bytes
        ));
        if args.gc_abort {
            return Ok(Outcome::Replay);
        }
    }
    Ok(if found.diverged > 0 { Outcome::Findings } else { Outcome::Sound })
}

/// The output of a running replay.
struct Progress {
    bar: ProgressBar,
    stop: Arc<AtomicBool>,
    /// When the current event began.
    began: Rc<Cell<Duration>>,
    clock: Clock,
    shown: Duration,
    mugs: Option<BufWriter<Output>>,
    mugs_failed: Option<io::Error>,
    last: u64,
    saved: Option<u64>,
    /// The option to omit, so that the next replay starts from the saved state.
    start_option: Option<&'static str>,
}

impl Progress {
    fn new(args: &Args, last: u64, stop: Arc<AtomicBool>) -> Self {
        let bar = progress_bar(last);
        let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {per_sec} {eta}  {msg}");
        bar.set_style(style.expect("the progress bar's template must be valid"));
        Self {
            bar,
            stop,
            began: Rc::default(),
            clock: Clock::start(),
            shown: Duration::ZERO,
            mugs: args.mugs.then(|| BufWriter::new(Output)),
            mugs_failed: None,
            last: 0,
            saved: None,
            start_option: args.start_option(),
        }
    }

    /// A callback that stops the current event after a signal or after `timeout_seconds`.
    fn watch(&self, timeout_seconds: Option<u64>) -> Rc<dyn Fn() -> Watch> {
        let (stop, began, clock) = (Arc::clone(&self.stop), Rc::clone(&self.began), self.clock);
        let timeout = timeout_seconds.map(Duration::from_secs);
        Rc::new(move || {
            if stop.load(Ordering::Relaxed) {
                Watch::Interrupt
            } else if timeout.is_some_and(|timeout| clock.now().saturating_sub(began.get()) > timeout) {
                Watch::Deadline
            } else {
                Watch::Continue
            }
        })
    }

    fn finish(&mut self) -> io::Result<()> {
        self.bar.finish_and_clear();
        if let Some(error) = self.mugs_failed.take() {
            return Err(error);
        }
        self.mugs.as_mut().map_or(Ok(()), Write::flush)
    }

    fn print_state(&self) {
        match self.saved {
            Some(number) => {
                let without =
                    self.start_option.map_or_else(String::new, |option| format!(" without {option}"));
                print_message(format_args!(
                    "the state after event {number} is saved: run the same command{without} to continue"
                ));
            }
            None => {
                print_message("no state was saved: --state is not set, or no event was applied");
            }
        }
    }

    /// Shows the current event, so that a user can see which one takes long.
    fn show(&mut self, event: &EventAt<'_>) {
        self.shown = self.began.get();
        self.bar.set_position(event.number);
        let job = Job::cue(event.payload).ok();
        let what = job.map(|job| format!("{} {} %{}", date(&job), job.wire_text(), job.tag_text()));
        self.bar.set_message(what.unwrap_or_default());
    }
}

impl Observer for Progress {
    fn starting(&mut self, event: &EventAt<'_>) -> ControlFlow<()> {
        if self.stop.load(Ordering::Relaxed) || self.mugs_failed.is_some() {
            return ControlFlow::Break(());
        }
        self.began.set(self.clock.now());
        if !self.bar.is_hidden() && self.began.get().saturating_sub(self.shown) >= SHOW_EVERY {
            self.show(event);
        }
        ControlFlow::Continue(())
    }

    fn applied(&mut self, event: &EventAt<'_>, mug: u32) {
        self.last = event.number;
        if let Some(out) = &mut self.mugs
            && let Err(error) = writeln!(out, "{} {}", event.number, hex(mug))
        {
            self.mugs_failed = Some(error);
        }
    }

    fn booted(&mut self, count: u64, _: u32) {
        self.last = count;
    }

    fn saved(&mut self, number: u64, _: &Path) {
        self.saved = Some(number);
    }

    fn notice(&mut self, notice: &Notice<'_>) {
        self.bar.suspend(|| print_message(notice));
    }
}

/// A monotonic clock that starts at zero.
#[derive(Clone, Copy, Debug)]
struct Clock(Instant);

impl Clock {
    #[expect(clippy::disallowed_methods, reason = "--timeout limits real time")]
    fn start() -> Self {
        Self(Instant::now())
    }

    fn now(self) -> Duration {
        self.0.elapsed()
    }
}

#[expect(clippy::disallowed_types, reason = "the progress bar and --timeout need real time")]
type Instant = std::time::Instant;

/// The exit code for a replay that failed.
pub(super) fn of_play(error: &PlayError<NockMachineError>) -> Outcome {
    match error {
        PlayError::NoStart { .. } | PlayError::BehindTarget { .. } | PlayError::Refused(_) => Outcome::Usage,
        PlayError::Pier(error) => of_pier(error),
        PlayError::Log(error) => of_log(error),
        PlayError::Replay(failure) => match failure {
            ReplayFailure::TargetInBoot { .. } => Outcome::Usage,
            ReplayFailure::Snapshot(error) => of_snapshot(error),
            ReplayFailure::Event { kind: FailureKind::Unreadable, .. } | ReplayFailure::Value { .. } => {
                Outcome::Findings
            }
            _ => Outcome::Replay,
        },
        PlayError::Snapshot(error) => of_snapshot(error),
        PlayError::Rock(RockError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Outcome::Usage
        }
        PlayError::Rock(RockError::Io { .. }) | PlayError::Io { .. } => Outcome::Disk,
        PlayError::Empty
        | PlayError::NoLife
        | PlayError::Ahead { .. }
        | PlayError::OtherState { .. }
        | PlayError::Rock(_) => Outcome::Findings,
    }
}

fn of_snapshot(error: &SnapshotError) -> Outcome {
    match error {
        SnapshotError::Io { .. } => Outcome::Disk,
        SnapshotError::OtherLog { .. } | SnapshotError::NewerVersion { .. } => Outcome::Usage,
        _ => Outcome::Findings,
    }
}

/// The message of an error with its causes.
pub(super) fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

fn hex(mug: u32) -> String {
    format!("{mug:08x}")
}

const SHOW_EVERY: Duration = Duration::from_millis(100);
/// The exit code that shells report for a process that SIGINT ended.
const STOPPED_TWICE: i32 = 130;
