//! The reasons to preempt a running task, in one byte. Between two tasks the loop checks nothing else.

use std::cell::Cell;

/// The set of current reasons.
#[derive(Debug, Default)]
pub(crate) struct PreemptFlags(Cell<u8>);

/// A reason to preempt a task or to check the rings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreemptReason {
    /// A task became ready in a latency-sensitive queue.
    UrgentReady = 1,
    /// The running task was asked to yield. Stays set until the loop has checked for events.
    Preempted = 2,
    /// Operations may be in flight on the latency ring.
    UrgentInFlight = 4,
    /// The running task has sent on a stream, which may hold bytes back until the end of the poll.
    HasSent = 8,
}

impl PreemptFlags {
    pub(crate) fn set(&self, reason: PreemptReason) {
        self.0.set(self.0.get() | reason as u8);
    }

    pub(crate) fn clear(&self, reason: PreemptReason) {
        self.0.set(self.0.get() & !(reason as u8));
    }

    pub(crate) fn has(&self, reason: PreemptReason) -> bool {
        self.0.get() & reason as u8 != 0
    }

    /// Whether no reason is set.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.0.get() == 0
    }

    /// Clears a reason. Returns whether it was set.
    pub(crate) fn take(&self, reason: PreemptReason) -> bool {
        let had = self.has(reason);
        self.clear(reason);
        had
    }
}
