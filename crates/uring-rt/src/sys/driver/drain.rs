//! The end of a driver. It frees records, buffers and rings after the last completion of each operation, or never.

use std::mem::ManuallyDrop;
use std::time::Duration;

use super::{Driver, Effect, Phase, unrecorded};
use crate::base::clock::monotonic;
use crate::sys::ring::Wait;
use crate::sys::ring::sqe::Opcode;

impl Driver {
    /// Shuts the driver down: no new operation starts, and those in flight are cancelled, except on the poll ring.
    /// Waits for the last completion of each, as long as one arrives at least every `timeout`. Then frees rings,
    /// records and buffers.
    ///
    /// Completions that arrive meanwhile are added to `effects`.
    ///
    /// # Errors
    ///
    /// The number of operations that did not end. Their records, the buffers and the rings are then never freed,
    /// as the kernel may still write there.
    pub(crate) fn drain(&mut self, timeout: Duration, effects: &mut Vec<Effect>) -> Result<(), usize> {
        match self.phase {
            Phase::Open | Phase::Draining => self.phase = Phase::Draining,
            Phase::Drained => return Ok(()),
            Phase::Leaked => return Err(self.in_flight()),
        }
        self.push_deferred();
        self.flush_routes();
        let (mut moved_at, mut cancelled_at) = (monotonic(), None::<Duration>);
        while self.in_flight() > 0 {
            let now = monotonic();
            let waited = now.saturating_sub(moved_at);
            if waited >= timeout {
                break;
            }
            // An operation that began when another ended may have missed the first request. But the kernel's work for a
            // request grows with the square of the operations, so it is repeated only after a step without progress.
            let should_cancel =
                cancelled_at.is_none_or(|asked| now.saturating_sub(asked.max(moved_at)) >= DRAIN_STEP);
            let before = self.in_flight();
            for index in 0..self.rings.len() {
                if self.rings[index].in_flight == 0 {
                    continue;
                }
                // A poll ring has no cancellation.
                if should_cancel && self.poll != Some(index) {
                    self.push(self.id_of(index), &[unrecorded(Opcode::CancelAll)]);
                }
                let submitted = self.submit_backlog(index, effects);
                let timeout = Some(DRAIN_STEP.min(timeout - waited));
                let entered = submitted.and_then(|()| self.enter(index, Wait::AtMost(timeout)));
                self.reap(index, effects);
                if entered.is_err() {
                    // The ring is closed, so its operations have no more completions.
                    moved_at = Duration::ZERO;
                }
            }
            if should_cancel {
                cancelled_at = Some(monotonic());
            }
            if self.in_flight() < before {
                moved_at = monotonic();
            }
        }
        let left = self.in_flight();
        if left > 0 {
            // The kernel may still write to memory of records, arenas and rings, so none of it is ever freed.
            // The records also keep the fences that wait for them.
            self.phase = Phase::Leaked;
            return Err(left);
        }
        self.counters = self.counters();
        for state in self.rings.drain(..) {
            self.counters_before.push(state.counters);
            drop(ManuallyDrop::into_inner(state.ring));
            drop(state.arena.map(ManuallyDrop::into_inner));
        }
        self.phase = Phase::Drained;
        Ok(())
    }

    /// Leaves everything as it is and frees nothing: in a forked process, whose rings belong to its parent.
    pub(crate) fn leak(&mut self) {
        if self.phase != Phase::Drained {
            self.phase = Phase::Leaked;
        }
    }
}

/// How long a drain waits before it cancels again.
const DRAIN_STEP: Duration = Duration::from_millis(50);
