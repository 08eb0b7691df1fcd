//! Keeps a preempted thread off the CPU for a while, as a loaded machine does.
//!
//! Otherwise work takes almost no time, and two requests that arrive a microsecond apart never overlap.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kernel::ThreadId;

#[derive(Debug)]
pub(in crate::kernel) struct Stalls {
    is_enabled: bool,
    /// Without chaos, only `woken_by_network` stall. So a thread that sleeps and computes sees exact times.
    has_chaos: bool,
    /// The threads whose last wait ended by an event of the network.
    woken_by_network: BTreeSet<ThreadId>,
    /// The time at which the stalls so far are paid off. Time pays at the rate 1 / [`SHARE`].
    paid_at: Duration,
}

impl Stalls {
    pub(super) fn new(has_chaos: bool) -> Self {
        Self { is_enabled: false, has_chaos, woken_by_network: BTreeSet::new(), paid_at: Duration::ZERO }
    }

    pub(super) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    pub(in crate::kernel) fn note_network_wakeups(&mut self, threads: &[ThreadId]) {
        if self.is_enabled && !self.has_chaos {
            self.woken_by_network.extend(threads);
        }
    }

    pub(in crate::kernel) fn note_wait(&mut self, thread: ThreadId) {
        self.woken_by_network.remove(&thread);
    }

    pub(super) fn is_allowed(&self, thread: ThreadId, now: Duration) -> bool {
        self.is_enabled
            && self.paid_at <= now + BURST * SHARE
            && (self.has_chaos || self.woken_by_network.contains(&thread))
    }

    /// The stall for a decision from 0 to 15: none, or 1 µs to 16 ms. Without chaos, the longest is 1 ms.
    pub(super) fn take(&mut self, thread: ThreadId, decision: u64, now: Duration) -> Option<Duration> {
        let doublings = decision.checked_sub(1).filter(|_| self.is_allowed(thread, now))?;
        let stall = Duration::from_micros(1 << doublings.min(if self.has_chaos { 14 } else { 10 }));
        self.paid_at = self.paid_at.max(now) + stall * SHARE;
        Some(stall)
    }
}

/// Stalls take at most one part in this many of the time, so that correct programs meet their timeouts.
const SHARE: u32 = 16;
/// The time by which stalls may be ahead of their share.
const BURST: Duration = Duration::from_millis(32);
