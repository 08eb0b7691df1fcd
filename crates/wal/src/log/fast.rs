//! The fast path of an append: one limit covers all conditions that rarely hold.

use samestep_replay_traits::Index;

use crate::format::to_u64;
use crate::log::{Log, MARK_BYTES};
use crate::record::NewRecord;

impl Log {
    /// Offset up to which [`Self::stage_fast`] can stage entries. 0 if an append has more to do than to stage its
    /// entry. Only changes other than [`Self::stage_fast`] change this offset.
    pub(crate) fn fast_until(&self) -> u64 {
        let is_ready = self.poison.is_none() && !self.is_blocked() && !self.pending_ops.are_stalled();
        let counts_appends = self.options.force_rotate_every.is_some();
        if !is_ready || counts_appends || self.options.commit.is_durable_on_return() {
            return 0;
        }
        let buffer_start = self.active.end - to_u64(self.group.len());
        let buffer_end = buffer_start + to_u64(self.group_bytes_max);
        buffer_end.min(self.active.capacity.saturating_sub(MARK_BYTES))
    }

    /// Does the same as [`Self::stage`] if `record` is valid and its frame ends at or before `fast_until`, the result
    /// of [`Self::fast_until`]. Otherwise changes nothing and returns `None`.
    #[inline]
    pub(crate) fn stage_fast(&mut self, record: &NewRecord<'_>, fast_until: u64) -> Option<Index> {
        let index = self.next_index();
        let bytes = self.check_record(record, index).ok()?;
        if self.active.end + bytes > fast_until {
            return None;
        }
        self.stage_entry(record, index.get(), 0);
        Some(index)
    }
}
