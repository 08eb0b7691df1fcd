//! A rotation that finds the disk full. It fails only after each of these remedies, in this order:
//!
//! 1. Remove the files that the log does not need, and the unused ends of sealed segments.
//! 2. Halve the segment, down to the size that its records need.
//! 3. If the log has no entry, give up the reserve. The new segment then frees all older ones.

use super::{Rotation, RotationRequest};
use crate::format::{BLOCK_END, SEGMENT_BYTES_MIN};
use crate::log::Log;

/// The remedies that are in use since a rotation has found the disk full.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shortage {
    /// The limit of the next segment's capacity, unless its records need more. It stays after a refusal, so that a
    /// further refusal takes only one attempt.
    pub(super) capacity_max: Option<u64>,
    /// The requested rotation repeats one that has failed.
    pub(super) is_retry: bool,
    /// The reserve was given up for this request.
    has_used_reserve: bool,
}

impl Log {
    /// Cancels the running rotation after a failed operation, and removes its file, because even its header may be on
    /// disk. Returns whether the log continues without an error. That is possible only if the disk `is_full`.
    pub(in crate::log) fn abandon_rotation(&mut self, is_full: bool) -> bool {
        let rotation = self.rotator.running.take().expect("a rotation must be in progress");
        self.pending_ops.removals.add(rotation.source.free_file().into_iter().collect());
        self.pending_ops.discard(Some(rotation.header.id));
        if is_full && self.recover_in_place() {
            return true;
        }
        // The relocated entries of a recovery are not in its request any more.
        let is_retry = is_full && !rotation.request.is_recovery && self.find_remedy(&rotation);
        self.rotator.shortage.is_retry = is_retry;
        self.rotator.shortage.has_used_reserve &= is_retry;
        if is_retry {
            let restarts = rotation.request.restarts || is_empty(&rotation);
            self.rotator.request(RotationRequest { restarts, ..rotation.request });
        }
        is_retry
    }

    /// Cancels a repeated rotation, because a step before it has failed, and its caller gets that error.
    pub(in crate::log) fn cancel_retry(&mut self) {
        if std::mem::take(&mut self.rotator.shortage.is_retry) {
            self.rotator.cancel_request();
        }
    }

    /// Whether a repeated rotation waits for the space that removals free.
    pub(in crate::log) fn awaits_removals(&self) -> bool {
        self.rotator.shortage.is_retry && self.rotator.is_requested()
    }

    /// Applies the next remedy, and returns whether there was one.
    fn find_remedy(&mut self, failed: &Rotation) -> bool {
        if self.free_unneeded_space() {
            return true;
        }
        let capacity = failed.header.capacity;
        if capacity > failed.capacity_min.max(SEGMENT_BYTES_MIN) {
            let half = capacity / 2 / BLOCK_END * BLOCK_END;
            self.rotator.shortage.capacity_max = Some(half.max(SEGMENT_BYTES_MIN));
            return true;
        }
        if !is_empty(failed) || std::mem::replace(&mut self.rotator.shortage.has_used_reserve, true) {
            return false;
        }
        let reserve = self.pending_ops.reserve.give_up(self.reserve_bytes());
        self.pending_ops.remove_first(reserve);
        reserve.is_some()
    }

    /// Requests the operations of the first remedy, and returns whether there are any.
    fn free_unneeded_space(&mut self) -> bool {
        // A prune cannot remove the newest segment, so that one may have been sealed without a live entry.
        let dead = self.retention.prune(self.live_first(), self.active.id);
        self.pending_ops.set_meta_dirty(!dead.is_empty());
        self.pending_ops.removals.add(dead);
        let mut untrimmed = std::mem::take(&mut self.untrimmed);
        untrimmed.retain(|(id, _)| *id >= self.retention.lowest(self.active.id));
        let has_trims = !untrimmed.is_empty();
        self.pending_ops.trim(untrimmed);
        has_trims || self.pending_ops.removals.next_op().is_some()
    }
}

/// Whether no entry of an older segment is live once the new segment exists.
fn is_empty(rotation: &Rotation) -> bool {
    rotation.header.first_index == rotation.header.live_first
}
