//! The invariants of [`Log`]. Debug builds check them around each operation and after each withdrawal.

use crate::format::to_u64;
use crate::log::Log;
use crate::log::next_op::InFlight;

impl Log {
    /// Panics in a debug build if an invariant is broken. Takes constant time.
    pub(super) fn check_invariants(&self) {
        if !cfg!(debug_assertions) || !self.health.is_usable() {
            return;
        }
        let (active, next) = (&self.active, self.next_index());
        assert!(active.durable <= active.written, "durable bytes must be written");
        assert!(active.end <= active.capacity, "staged bytes must fit in the segment");
        assert!(active.durable_next <= active.written_next, "durable entries must be written");
        assert!(active.written_next <= next, "written entries must be staged");
        let buffer_start = match self.in_flight {
            Some(InFlight::WriteGroup { end, .. }) => end,
            _ => active.written,
        };
        assert_eq!(
            buffer_start + to_u64(self.buffer.len()),
            active.end,
            "each staged byte must be written, in flight or in the buffer"
        );
        assert!(self.commits.end() <= active.end, "a request must end at a staged byte");
        assert!(self.undo.end() <= active.end, "an undo step must belong to a staged frame");
        if let Some(offset) = next.previous().and_then(|last| active.view.offset_of(last)) {
            assert!(offset < active.end, "the newest entry must be staged");
        }
        if !self.has_unwritten() {
            assert!(!self.has_failed_write, "a failed write must have left frames to write");
            assert_eq!(active.written_next, next, "without a buffer, all entries must be written");
            assert_eq!(active.written_chain, active.chain, "the chain must end at the last frame");
        }
        if !self.has_unsynced() {
            assert_eq!(active.durable_next, next, "after a sync, all entries must be durable");
        }
    }
}
