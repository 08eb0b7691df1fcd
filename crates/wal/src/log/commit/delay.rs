//! Decides whether a sync waits for more callers. Threads and tasks that append repeatedly come back soon after a sync
//! has woken them. If the next sync starts before that, they must wait for the one after it.
//!
//! This is a heuristic, based on the number of waiting threads and the duration of syncs. It decides only when a
//! sync starts, never which records are durable.

use std::time::Duration;

/// The number of threads that wait for syncs, and the number that the next sync should serve.
#[derive(Debug, Default)]
pub(crate) struct CommitDelay {
    /// Number of threads and futures that wait for a group which is not settled.
    waiting: usize,
    /// Number of threads and futures that waited when the last sync completed.
    expected: usize,
    /// Duration of a sync, smoothed.
    sync_time: Duration,
    /// Number of consecutive waits for threads that did not come.
    timeouts: u32,
    /// Number of syncs that start at once because such waits timed out.
    backoff: u32,
}

impl CommitDelay {
    /// Counts one more waiting thread or future.
    pub(crate) fn arrive(&mut self) {
        self.waiting += 1;
    }

    /// Sets the number of waiting callers, for a driver that counts them itself.
    pub(crate) fn set_waiting(&mut self, count: usize) {
        self.waiting = count;
    }

    /// Removes `count` waiting threads and futures, because their group is settled.
    pub(crate) fn leave(&mut self, count: usize) {
        self.waiting = self.waiting.saturating_sub(count);
    }

    /// Records that a sync has completed. The threads that waited for it are still counted.
    pub(crate) fn handle_sync(&mut self, took: Duration) {
        self.expected = self.waiting;
        self.backoff = self.backoff.saturating_sub(1);
        // One slow sync says little about the next.
        let took = if self.sync_time.is_zero() { took } else { took.min(2 * self.sync_time) };
        self.sync_time = (7 * self.sync_time + took) / 8;
    }

    /// Number of threads that should arrive before the next sync starts.
    pub(crate) fn missing(&self) -> usize {
        if self.backoff > 0 { 0 } else { self.expected.saturating_sub(self.waiting) }
    }

    /// Whether all expected threads have arrived, and more than one was expected.
    pub(crate) fn is_complete(&self) -> bool {
        self.backoff == 0 && self.expected > 1 && self.waiting >= self.expected
    }

    /// How long the first thread that is back waits for the others: at most the duration of one sync. Without this
    /// wait, the others would wait for two syncs, so it costs them no more.
    pub(crate) fn max_wait(&self) -> Duration {
        self.sync_time.min(WAIT_MAX)
    }

    /// Ends a wait that timed out. `missing` threads were missing when it began. The next sync starts without
    /// those that are still missing.
    pub(crate) fn give_up(&mut self, missing: usize) {
        let is_wasted = 2 * self.missing() > missing;
        self.timeouts = if is_wasted { (self.timeouts + 1).min(TIMEOUTS_MAX) } else { 0 };
        // The sync that starts now is counted too.
        self.backoff = 1 << self.timeouts;
    }

    /// Records that a sync starts, with all expected threads or after [`Self::give_up`].
    pub(crate) fn start(&mut self) {
        if self.backoff == 0 {
            self.timeouts = 0;
        }
    }
}

const WAIT_MAX: Duration = Duration::from_millis(1);
/// If there are threads to wait for, at least one of `2 ^ TIMEOUTS_MAX` syncs waits for them.
const TIMEOUTS_MAX: u32 = 4;

#[cfg(test)]
mod tests;
