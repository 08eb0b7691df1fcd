//! The queue of files to remove.

use std::collections::VecDeque;

use crate::log::Log;
use crate::op::{FileName, Op};

/// Files that the log no longer needs. A sync of the directory follows the last removal.
#[derive(Debug, Default)]
pub(super) struct Removals {
    files: VecDeque<FileName>,
    wants_sync: bool,
    /// A removal failed, and is tried again after the caller's next request. All other work continues.
    pub(super) is_stalled: bool,
    /// The driver is about to take the files.
    is_held: bool,
}

impl Removals {
    pub(super) fn add(&mut self, files: Vec<FileName>) {
        self.wants_sync |= !files.is_empty();
        self.files.extend(files);
    }

    pub(super) fn next_op(&self) -> Option<Op> {
        if self.is_stalled || self.is_held {
            return None;
        }
        self.files.front().map(|&file| Op::Remove { file }).or(self.wants_sync.then_some(Op::SyncDir))
    }

    /// Records that the operation of [`Self::next_op`] has succeeded.
    pub(super) fn complete(&mut self) {
        if self.files.pop_front().is_none() {
            self.wants_sync = false;
        }
    }
}

/// Removing a large file takes long. With these calls, a driver does it in parallel with the log's operations.
impl Log {
    /// Keeps [`Self::poll_op`] from removing files until [`Self::take_removals`].
    pub(crate) fn hold_removals(&mut self) {
        self.pending_ops.removals.is_held = true;
    }

    /// Returns the files to remove, oldest first. Returns none unless `wal.meta` durably records that they are pruned.
    pub(crate) fn take_removals(&mut self) -> Vec<FileName> {
        self.pending_ops.removals.is_held = false;
        // An update of `wal.meta` that poisons the log also stays pending, so the first condition covers the second.
        if self.pending_ops.are_pending() || !self.health.is_usable() {
            return Vec::new();
        }
        std::mem::take(&mut self.pending_ops.removals).files.into()
    }

    /// Queues again the files that the driver could not remove, and requests the sync of the directory.
    pub(crate) fn finish_removals(&mut self, remaining: Vec<FileName>) {
        self.pending_ops.removals.add(remaining);
        self.pending_ops.removals.wants_sync = true;
    }
}
