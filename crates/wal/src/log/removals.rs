//! The queue of files to remove, and the pruned files that are kept for later segments.
//!
//! A write to blocks that were written before changes no metadata, so its sync is fast. A new file must be filled with
//! zeros for that, which writes each byte twice. A *free file* needs no zeros.

use std::collections::VecDeque;
use std::io;
use std::ops::RangeInclusive;

use crate::format::{to_u64, to_usize};
use crate::id::SegmentId;
use crate::log::Log;
use crate::op::{FileName, Op};

/// Files that the log no longer needs. A sync of the directory follows the last removal.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(super) struct Removals {
    /// Pruned segments to rename to free files, before `files` are removed. So the oldest segments always go first.
    to_recycle: VecDeque<SegmentId>,
    files: VecDeque<FileName>,
    wants_sync: bool,
    /// Oldest first.
    free: VecDeque<Free>,
    /// The disk was full since the last rotation, so each prune must free space.
    lacks_space: bool,
    /// A removal failed, and is tried again after the caller's next request. All other work continues.
    pub(super) is_stalled: bool,
    /// The driver is about to take the files.
    is_held: bool,
}

#[derive(Clone, Copy, Debug)]
struct Free {
    id: SegmentId,
    len: u64,
    /// Its new name is durable. Otherwise a power cut could leave a new header under the name of the old segment.
    is_usable: bool,
}

impl Removals {
    pub(super) fn add(&mut self, files: Vec<FileName>) {
        self.wants_sync |= !files.is_empty();
        self.files.extend(files);
    }

    /// Like [`Self::add`], but the first segments become free files instead, until there are `free_max`. Free files
    /// beyond that number are removed.
    pub(super) fn add_pruned(&mut self, mut files: Vec<FileName>, free_max: usize) {
        if files.is_empty() {
            return;
        }
        if self.free.len() + self.to_recycle.len() > free_max {
            self.cancel_recycling();
            let excess = self.free.split_off(free_max.min(self.free.len()));
            files.extend(excess.iter().map(|free| FileName::Free(free.id)));
        }
        let recycles = !self.lacks_space && self.files.is_empty();
        files.retain(|file| match *file {
            FileName::Segment(id) if recycles && self.free.len() + self.to_recycle.len() < free_max => {
                self.to_recycle.push_back(id);
                false
            }
            _ => true,
        });
        self.add(files);
    }

    pub(super) fn next_op(&self) -> Option<Op> {
        if self.is_stalled {
            return None;
        }
        if let Some(&id) = self.to_recycle.front() {
            return Some(Op::Recycle { id, kept: to_u64(self.free.len()) });
        }
        let op =
            self.files.front().map(|&file| Op::Remove { file }).or(self.wants_sync.then_some(Op::SyncDir));
        op.filter(|_| !self.is_held)
    }

    /// Records that a removal or the sync of [`Self::next_op`] has succeeded.
    pub(super) fn complete(&mut self, op: &Op) {
        if let Op::Remove { file } = op {
            let at = self.files.iter().position(|other| other == file);
            at.and_then(|at| self.files.remove(at));
            return;
        }
        self.wants_sync = !self.files.is_empty();
        self.free.iter_mut().for_each(|free| free.is_usable = true);
    }

    /// Completes [`Op::Recycle`]. If the file cannot be reused, or its length is not in `useful`, it is removed.
    pub(super) fn handle_recycled(&mut self, outcome: &io::Result<u64>, useful: RangeInclusive<u64>) {
        let id = self.to_recycle.pop_front().expect("a segment must be waiting to be recycled");
        self.wants_sync = true;
        match outcome {
            &Ok(len) if useful.contains(&len) => {
                return self.free.push_back(Free { id, len, is_usable: false });
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => self.remove_free(),
            // The segment may have kept its name, and no later one may go before it.
            Err(_) => self.cancel_recycling(),
        }
        self.files.push_front(FileName::Free(id));
        self.files.push_front(FileName::Segment(id));
    }

    /// Removes the free files, and keeps none until the next rotation.
    pub(super) fn handle_no_space(&mut self) {
        self.lacks_space = true;
        self.remove_free();
    }

    pub(super) fn handle_rotation(&mut self) {
        self.lacks_space = false;
    }

    pub(super) fn remove_free(&mut self) {
        self.cancel_recycling();
        let free = self.take_all_free();
        self.add(free);
    }

    pub(super) fn take_all_free(&mut self) -> Vec<FileName> {
        self.free.drain(..).map(|free| FileName::Free(free.id)).collect()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.free.iter().map(|free| free.len).sum()
    }

    /// Whether there is a free file, even if its name is not durable yet.
    pub(super) fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    /// Takes the free file for a new segment, if one is usable.
    pub(super) fn take_free(&mut self) -> Option<FileName> {
        let free = self.free.front().copied().filter(|free| free.is_usable)?;
        self.free.pop_front();
        Some(FileName::Free(free.id))
    }

    fn cancel_recycling(&mut self) {
        while let Some(id) = self.to_recycle.pop_back() {
            self.files.push_front(FileName::Segment(id));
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
        let removals = &mut self.pending_ops.removals;
        removals.cancel_recycling();
        removals.is_stalled = false;
        removals.wants_sync &= removals.files.is_empty();
        std::mem::take(&mut removals.files).into()
    }

    /// Queues again the files that the driver could not remove, and requests the sync of the directory.
    pub(crate) fn finish_removals(&mut self, remaining: Vec<FileName>) {
        self.pending_ops.removals.add(remaining);
        self.pending_ops.removals.wants_sync = true;
    }
}

/// The number of free files to keep after a prune of `pruned` segments. The log probably fills as many before its next
/// prune, and one more if prunes and rotations are not in step.
pub(super) fn free_files_max(pruned: usize, segment_bytes: u64) -> usize {
    (pruned + 1).min(to_usize(FREE_BYTES_MAX / segment_bytes)).clamp(2, FREE_FILES_MAX)
}

/// The limits of all free files together. Two files are allowed whatever their size.
const FREE_BYTES_MAX: u64 = 512 << 20;
const FREE_FILES_MAX: usize = 64;
