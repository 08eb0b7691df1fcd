//! Stall detection: a thread notices that the event loop does not turn, and reports the stack.

use std::fmt;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::base::affinity::unpinned;
use crate::base::clock::monotonic;
use crate::base::contain;
use crate::runtime::proc_maps::Maps;
use crate::sys::{Heartbeat, StallSample, default_signal};

/// Settings for the detection of stalls. The event loop of a shard stalls while a task computes or blocks in a system
/// call without yielding.
///
/// An extra thread checks the event loop twice per [`Self::longer_than`] interval. If the loop has stalled,
/// the extra thread sends a signal to the shard's thread, and the signal handler records the running task and
/// the stack. The handler follows frame pointers on the thread's own stack, and reads nothing else.
///
/// Release builds have no frame pointers, unless `RUSTFLAGS` contains `-Cforce-frame-pointers=yes`. Without
/// them, only the innermost frame of the reported stack is reliable.
///
/// The signal is `SIGRTMIN + 10`, a real-time signal that is rarely used. If the program handles or blocks it, choose
/// another one with [`Self::signal`]. The signal can interrupt a system call of the task. The kernel restarts most
/// system calls, but not all: see signal(7).
#[derive(Clone)]
#[must_use = "it watches nothing by itself"]
pub struct StallDetection {
    longer_than: Duration,
    reports_per_minute: u32,
    signal: i32,
    on_stall: Arc<OnStall>,
}

type OnStall = dyn Fn(&StallReport) + Send + Sync + UnwindSafe + RefUnwindSafe;

impl StallDetection {
    /// Creates settings that report stalls on stderr if they last longer than `bound`. Minimum: 2 ms. A stall that
    /// continues is reported again each time its length has doubled.
    pub fn longer_than(bound: Duration) -> Self {
        Self {
            longer_than: bound.max(Duration::from_millis(2)),
            reports_per_minute: 10,
            signal: default_signal(),
            on_stall: Arc::new(|report| drop(writeln!(io::stderr(), "samestep-uring-rt: {report}"))),
        }
    }

    /// Passes reports to `callback` instead of printing them. `callback` runs on the thread that checks for stalls:
    /// until `callback` returns, no stall is detected, and the runtime's shutdown waits. A panic of `callback` is
    /// ignored, and the next stall is reported again.
    pub fn on_stall(self, callback: impl Fn(&StallReport) + Send + Sync + 'static) -> Self {
        // No panic of the callback unwinds into the owner of the builder.
        let callback = AssertUnwindSafe(callback);
        let on_stall = move |report: &StallReport| {
            let AssertUnwindSafe(callback) = &callback;
            contain::contain(|| callback(report));
        };
        Self { on_stall: Arc::new(on_stall), ..self }
    }

    /// Sets the maximum number of reports per minute. Default: 10. Minimum: 1. Further stalls are not reported, but
    /// [`ShardStats::stalls`](crate::ShardStats::stalls) counts them.
    pub fn reports_per_minute(self, at_most: u32) -> Self {
        Self { reports_per_minute: at_most.max(1), ..self }
    }

    /// Sets the signal that asks the shard's thread for its stack. Default: `SIGRTMIN + 10`. The program must not
    /// handle this signal, and no thread of a shard may block it.
    pub fn signal(self, signal: i32) -> Self {
        Self { signal, ..self }
    }

    pub(crate) fn signal_number(&self) -> i32 {
        self.signal
    }
}

impl fmt::Debug for StallDetection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StallDetection")
            .field("longer_than", &self.longer_than)
            .field("signal", &self.signal)
            .finish_non_exhaustive()
    }
}

/// A report of a stalled event loop, from [`StallDetection`]. `Display` prints several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StallReport {
    /// The name of the shard's thread, if it has one.
    pub shard: String,
    /// How long the stall has lasted so far. The true time can be longer by up to half of
    /// [`StallDetection::longer_than`].
    pub lasts: Duration,
    /// The names of the running task and of its queue. `None` if no task was running, or if the thread did
    /// not respond to the signal.
    pub task: Option<(String, String)>,
    /// The stack, innermost frame first. Empty if the thread did not respond to the signal, because it blocks
    /// the signal or is deep in the kernel.
    pub stack: Vec<StackFrame>,
    /// Number of reports that were suppressed since the previous one, because the limit of
    /// [`StallDetection::reports_per_minute`] was reached.
    pub suppressed: u64,
}

/// One frame of the stack in a [`StallReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StackFrame {
    /// The address of the instruction that runs next in this function. In all but the innermost frame, this is the
    /// return address.
    pub address: usize,
    /// The executable or library that contains the code, and the offset in it, as `addr2line -e` takes it. `None` if
    /// the code is in no file.
    pub file: Option<(String, usize)>,
    /// The names of the function at this address and of the functions inlined there. Empty without the Cargo feature
    /// `stall-symbols`, or if the file has no symbols.
    pub functions: Vec<String>,
}

impl fmt::Display for StallReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has been blocked for {:?}: ", self.shard, self.lasts)?;
        match &self.task {
            Some((task, queue)) => {
                write!(f, "task {task:?} of queue {queue:?} is running and does not yield")?;
            }
            None => f.write_str("no running task was found")?,
        }
        if self.suppressed > 0 {
            write!(f, "; {} earlier reports were suppressed", self.suppressed)?;
        }
        for frame in &self.stack {
            write!(f, "\n  {frame}")?;
        }
        Ok(())
    }
}

impl fmt::Display for StackFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some((file, offset)) => write!(f, "{file} {offset:#x}")?,
            None => write!(f, "{:#x}", self.address)?,
        }
        self.functions.iter().try_for_each(|function| write!(f, " {function}"))
    }
}

/// The thread that watches one shard. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Watcher {
    stop: Arc<Stop>,
    thread: Option<thread::JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Stop {
    is_stopped: Mutex<bool>,
    changed: Condvar,
}

impl Watcher {
    /// Starts to watch a shard of this thread.
    pub(crate) fn start(heartbeat: Arc<Heartbeat>, detection: StallDetection) -> io::Result<Self> {
        #[expect(clippy::disallowed_methods, reason = "the name appears only in reports for people")]
        let shard = thread::current().name().unwrap_or("a shard").to_owned();
        let stop = Arc::new(Stop::default());
        let thread = thread::Builder::new().name("uring-rt stalls".into());
        let watch = Watch { heartbeat, shard, stop: Arc::clone(&stop), detection };
        #[expect(
            clippy::disallowed_methods,
            reason = "a blocked shard can be observed only from another thread"
        )]
        let thread = unpinned(|| thread.spawn(move || watch.run()))?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        *self.stop.is_stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.stop.changed.notify_all();
        let _ = self.thread.take().map(thread::JoinHandle::join);
    }
}

impl Stop {
    /// Waits for at most this time, and returns whether the watcher was stopped.
    fn wait(&self, at_most: Duration) -> bool {
        let is_stopped = self.is_stopped.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(is_stopped, at_most, |is_stopped| !*is_stopped);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

struct Watch {
    heartbeat: Arc<Heartbeat>,
    shard: String,
    stop: Arc<Stop>,
    detection: StallDetection,
}

impl Watch {
    fn run(&self) {
        let bound = self.detection.longer_than;
        let mut detector = StallDetector::new(bound, self.detection.reports_per_minute);
        while !self.stop.wait(bound / 2) {
            let found = detector.check(monotonic(), self.heartbeat.turns());
            if matches!(found, Some(Stall { is_new: true, .. })) {
                self.heartbeat.count_stall();
            }
            if let Some(Stall { lasts, report: Some(suppressed), .. }) = found {
                let StallSample { task, frames } = self.request_sample();
                let (shard, stack) = (self.shard.clone(), resolve(&frames));
                (self.detection.on_stall)(&StallReport { shard, lasts, task, stack, suppressed });
            }
        }
    }

    fn request_sample(&self) -> StallSample {
        self.heartbeat.request_sample(self.detection.signal);
        for _ in 0..ANSWER_WAITS_MAX {
            if let Some(sample) = self.heartbeat.take_sample() {
                return sample;
            }
            if self.stop.wait(ANSWER_WAIT) {
                break;
            }
        }
        StallSample::default()
    }
}

/// Decides when a loop has stalled, and whether to report it. It has no clock of its own.
#[derive(Debug)]
struct StallDetector {
    bound: Duration,
    reports_per_minute: u32,
    /// The last number of turns, and when it was first seen.
    seen: Option<(u64, Duration)>,
    /// The stall is reported when it has lasted this long. The time doubles with each report.
    report_after: Duration,
    /// The start of the current minute, and the number of reports in it.
    minute: (Duration, u32),
    suppressed: u64,
}

/// A stall that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stall {
    lasts: Duration,
    /// Whether this stall was not found before.
    is_new: bool,
    /// If the stall is to be reported, the number of reports that were suppressed before it.
    report: Option<u64>,
}

impl StallDetector {
    fn new(bound: Duration, reports_per_minute: u32) -> Self {
        let (seen, minute) = (None, (Duration::ZERO, 0));
        Self { bound, reports_per_minute, seen, report_after: bound, minute, suppressed: 0 }
    }

    /// Checks the number of turns of the loop, which is `None` while it sleeps. A stall is reported when it has lasted
    /// longer than the bound, and again each time its length has doubled.
    fn check(&mut self, now: Duration, turns: Option<u64>) -> Option<Stall> {
        let Some(turns) = turns else {
            self.seen = None;
            return None;
        };
        let since = match self.seen {
            Some((seen, since)) if seen == turns => since,
            _ => {
                self.seen = Some((turns, now));
                self.report_after = self.bound;
                return None;
            }
        };
        let lasts = now.saturating_sub(since);
        if lasts < self.report_after {
            return None;
        }
        let is_new = self.report_after == self.bound;
        self.report_after = lasts.saturating_mul(2);
        if now.saturating_sub(self.minute.0) >= MINUTE {
            self.minute = (now, 0);
        }
        if self.minute.1 >= self.reports_per_minute {
            self.suppressed += 1;
            return Some(Stall { lasts, is_new, report: None });
        }
        self.minute.1 += 1;
        Some(Stall { lasts, is_new, report: Some(std::mem::take(&mut self.suppressed)) })
    }
}

/// Finds the file and the functions of each frame. The stack ends at the first return address that is not in code.
fn resolve(addresses: &[usize]) -> Vec<StackFrame> {
    let maps = Maps::parse(&std::fs::read_to_string("/proc/self/maps").unwrap_or_default());
    let frames = addresses.iter().enumerate().map_while(|(depth, address)| {
        // A call can be the last instruction of its function. The return address is then in another function, so the
        // byte before it is looked up.
        let inside = if depth == 0 { *address } else { address - 1 };
        let found = maps.find(inside);
        if found.is_none() && depth > 0 {
            return None;
        }
        let file = found.map(|(path, offset)| (path.to_owned(), offset));
        Some(StackFrame { address: *address, file, functions: functions(inside) })
    });
    frames.collect()
}

#[cfg(feature = "stall-symbols")]
fn functions(address: usize) -> Vec<String> {
    let mut functions = Vec::new();
    backtrace::resolve(std::ptr::without_provenance_mut(address), |symbol| {
        functions.extend(symbol.name().map(|name| format!("{name:#}")));
    });
    functions
}

#[cfg(not(feature = "stall-symbols"))]
fn functions(_: usize) -> Vec<String> {
    Vec::new()
}

const MINUTE: Duration = Duration::from_secs(60);
/// The thread may have to wait for a processor before it can handle the signal.
const ANSWER_WAIT: Duration = Duration::from_millis(1);
const ANSWER_WAITS_MAX: u32 = 500;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use samestep_provider_traits::Providers;
    use samestep_test_support::wait_until;

    use super::{Heartbeat, Stall, StallDetection, StallDetector};
    use crate::{DriverChoice, Runtime};

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns the times at which a stall is found, and its length then. The loop is checked every 5 ms, with a bound
    /// of 10 ms.
    fn found(turns: impl Fn(u64) -> Option<u64>) -> Vec<(u64, u128, bool)> {
        let mut detector = StallDetector::new(ms(10), 100);
        let check = |at| {
            detector
                .check(ms(at), turns(at))
                .map(|Stall { lasts, is_new, .. }| (at, lasts.as_millis(), is_new))
        };
        (0..=100).step_by(5).filter_map(check).collect()
    }

    /// The detector finds no stall while it gets no number of turns; see the next test.
    #[test]
    fn a_shard_reports_turns_only_while_it_runs_and_is_awake() {
        let runtime = Runtime::builder().driver(DriverChoice::Threads).build().unwrap();
        let world = runtime.providers(".", 1).unwrap();
        let heartbeat = Heartbeat::new(StallDetection::longer_than(ms(10)).signal_number()).unwrap();
        runtime.core().watch(&heartbeat);
        assert_eq!(heartbeat.turns(), None);
        runtime.block_on(async {
            assert!(heartbeat.turns().is_some());
            let watched = std::sync::Arc::clone(&heartbeat);
            let watch = move || wait_until("the shard sleeps", || watched.turns().is_none());
            world.task().run_blocking(watch).await.unwrap();
            assert!(heartbeat.turns().is_some());
        });
        assert_eq!(heartbeat.turns(), None);
    }

    #[test]
    fn running_or_sleeping_loop_is_not_a_stall() {
        assert_eq!(found(Some), [], "it turns each time");
        assert_eq!(found(|at| Some(at / 10)), [], "and now and then");
        assert_eq!(found(|_| None), []);
        assert_eq!(found(|at| (at % 10 == 0).then_some(7)), [], "it was asleep in between");
    }

    #[test]
    fn stall_is_reported_again_when_its_duration_doubles() {
        assert_eq!(found(|_| Some(7)), [(10, 10, true), (20, 20, false), (40, 40, false), (80, 80, false)]);
        // The loop turned at 50 ms, so a new stall begins.
        let two = found(|at| Some(at / 50));
        assert_eq!(
            two,
            [
                (10, 10, true),
                (20, 20, false),
                (40, 40, false),
                (60, 10, true),
                (70, 20, false),
                (90, 40, false)
            ]
        );
    }

    #[test]
    fn excess_reports_are_suppressed_and_counted() {
        let mut detector = StallDetector::new(ms(10), 2);
        let mut reports = Vec::new();
        // A stall of 10 ms every 20 ms, for longer than a minute.
        for stall in 0..3100 {
            assert_eq!(detector.check(ms(stall * 20), Some(stall)), None);
            let finding = detector.check(ms(stall * 20 + 10), Some(stall)).unwrap();
            assert!(finding.is_new);
            reports.extend(finding.report.map(|suppressed| (stall, suppressed)));
        }
        let [first, second, third, fourth] = reports[..] else { panic!("{reports:?}") };
        assert_eq!([first, second, fourth], [(0, 0), (1, 0), (third.0 + 1, 0)]);
        assert_eq!(third.1, third.0 - 2, "all in between were left out");
    }
}
