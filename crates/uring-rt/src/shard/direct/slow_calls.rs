//! Times the calls on files that a shard makes itself, and sends them to workers for a while after a slow one.
//!
//! No list of file systems can prove that such a call is fast. For example, overlayfs may have a remote layer below it.

use std::cell::Cell;
use std::time::Duration;

use crate::sys::{monotonic_coarse, sleep_count};

/// Whether the shard may make calls on files itself.
pub(crate) struct SlowCalls {
    probe: Cell<Probe>,
    /// When the present pause ends.
    resume_at: Cell<Option<Duration>>,
    /// The last tick of the clock at which a call began, and the count of sleeps before the first such call.
    baseline: Cell<(Duration, Option<libc::c_long>)>,
}

/// The measurements, which tests replace.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    pub(crate) now: fn() -> Duration,
    pub(crate) sleep_count: fn() -> Option<libc::c_long>,
}

impl SlowCalls {
    /// Whether calls on files must go to workers now.
    #[inline]
    pub(crate) fn is_paused(&self) -> bool {
        let Some(resume_at) = self.resume_at.get() else { return false };
        let is_paused = (self.probe.get().now)() < resume_at;
        if !is_paused {
            self.resume_at.set(None);
        }
        is_paused
    }

    /// Makes `call`, and starts a pause if it has blocked. Costs two readings of a coarse clock, and one system call per
    /// tick of that clock.
    #[inline]
    pub(crate) fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        let Probe { now, sleep_count } = self.probe.get();
        let began = now();
        if self.baseline.get().0 != began {
            self.baseline.set((began, sleep_count()));
        }
        let output = call();
        let ended = now();
        if ended != began {
            self.judge(ended.saturating_sub(began), ended);
        }
        output
    }

    #[cfg(test)]
    pub(crate) fn inject(&self, probe: Probe) {
        self.probe.set(probe);
    }

    #[cold]
    fn judge(&self, took: Duration, now: Duration) {
        // A thread that was only preempted or throttled would gain nothing from workers.
        let has_slept =
            || (self.probe.get().sleep_count)().is_none_or(|count| Some(count) != self.baseline.get().1);
        if took > SLOW && has_slept() {
            self.resume_at.set(Some(now + took.saturating_mul(PAUSE_FACTOR).min(PAUSE_MAX)));
        }
    }
}

impl Default for SlowCalls {
    fn default() -> Self {
        let probe = Cell::new(Probe { now: monotonic_coarse, sleep_count });
        Self { probe, resume_at: Cell::new(None), baseline: Cell::new((Duration::MAX, None)) }
    }
}

/// A longer call is slow. One tick of the coarse clock takes at most this long.
const SLOW: Duration = Duration::from_millis(10);
/// The length of a pause in multiples of its slow call. So a shard loses about 1 % of its time to such calls.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MAX: Duration = Duration::from_secs(3600);
