//! Operations that the log owes to recovery, to a failed write, to `wal.meta`, or to a prune.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use crate::format::{BLOCK_BYTES, Meta, to_usize};
use crate::id::{Lsn, SegmentId};
use crate::log::next_op::InFlight;
use crate::log::removals::Removals;
use crate::log::reserve::Reserve;
use crate::op::{FileName, Op};

/// Work that must be done before anything else is staged or acknowledged.
#[derive(Debug)]
pub(super) struct PendingOps {
    /// Files that nothing reads, and whose space the other operations may need.
    expendable: Vec<FileName>,
    rewrites: VecDeque<Rewrite>,
    scrub: Option<Scrub>,
    discard: Option<Discard>,
    meta: MetaFile,
    pub(super) removals: Removals,
    pub(super) reserve: Reserve,
    /// Optional operations, whose outcome is ignored.
    optional: VecDeque<Op>,
    /// An operation failed for lack of space or another transient reason. It is tried again after the caller's next
    /// request.
    is_stalled: bool,
}

/// Bytes to write again where they were read, or the sync for them.
#[derive(Debug)]
pub(super) enum Rewrite {
    Op(Op),
    /// Write these bytes again, or the same number of zeros if `is_kept` is false.
    Copy {
        file: FileName,
        offset: u64,
        bytes: Bytes,
        is_kept: bool,
    },
    Zeros {
        file: FileName,
        offset: u64,
        len: u64,
        has_block_ops: bool,
    },
}

impl Rewrite {
    fn op(&self) -> Op {
        match self {
            Self::Op(op) => op.clone(),
            Self::Copy { file, offset, bytes, is_kept } => {
                let buf = if *is_kept { bytes.to_vec() } else { vec![0; bytes.len()] };
                Op::WriteAt { file: *file, offset: *offset, buf }
            }
            &Self::Zeros { file, offset, len, has_block_ops: true } => Op::FillZeros { file, offset, len },
            &Self::Zeros { file, offset, len, .. } => {
                Op::WriteAt { file, offset, buf: vec![0; to_usize(len)] }
            }
        }
    }
}

/// Writes zeros wherever a failed write may have left bytes, before any other write.
#[derive(Debug)]
enum Scrub {
    Write(Range<u64>),
    Sync,
}

/// Removes the file of a failed rotation. The removal must be durable, because the file's header may be complete.
#[derive(Debug)]
enum Discard {
    Remove(SegmentId),
    Sync,
}

/// The state of `wal.meta`, and the steps that it still needs.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the steps are independent of each other")]
pub(super) struct MetaFile {
    is_dirty: bool,
    file_exists: bool,
    /// The file was created but not written yet, so its name is not durable either.
    is_new: bool,
    wants_sync: bool,
    wants_dir_sync: bool,
    next_sequence: u64,
    /// The durable position that `wal.meta` on disk records.
    durable: Option<Lsn>,
}

impl PendingOps {
    pub(super) fn new(meta: MetaFile) -> Self {
        Self {
            expendable: Vec::new(),
            rewrites: VecDeque::new(),
            scrub: None,
            discard: None,
            meta,
            removals: Removals::default(),
            reserve: Reserve::default(),
            optional: VecDeque::new(),
            is_stalled: false,
        }
    }

    /// Removes `files` before any other operation.
    pub(super) fn remove_first(&mut self, files: impl IntoIterator<Item = FileName>) {
        self.expendable.extend(files);
    }

    /// Gives up the free files, or else the reserve of `reserve_bytes`, if an open or a prune depends on the operation
    /// that has found the disk full. Returns whether that operation follows again.
    pub(super) fn free_space_for(&mut self, in_flight: InFlight, reserve_bytes: u64) -> bool {
        let is_vital = match in_flight {
            InFlight::Rewrite => !matches!(self.rewrites.front(), Some(Rewrite::Zeros { .. })),
            InFlight::MetaCreate | InFlight::MetaWrite { .. } => true,
            _ => false,
        };
        if is_vital {
            self.expendable.extend(self.removals.take_all_free());
            if self.expendable.is_empty() {
                self.expendable.extend(self.reserve.give_up(reserve_bytes));
            }
        }
        is_vital && !self.expendable.is_empty()
    }

    pub(super) fn rewrite(&mut self, ops: VecDeque<Op>) {
        self.rewrites = ops.into_iter().map(Rewrite::Op).collect();
    }

    pub(super) fn push_rewrite(&mut self, rewrite: Rewrite) {
        self.rewrites.push_back(rewrite);
    }

    pub(super) fn discard(&mut self, id: Option<SegmentId>) {
        self.discard = id.map(Discard::Remove);
    }

    pub(super) fn push_optional(&mut self, op: Op) {
        self.optional.push_back(op);
    }

    /// Truncates each of these sealed segments to its length, as optional work.
    pub(super) fn trim(&mut self, segments: Vec<(SegmentId, u64)>) {
        for (id, len) in segments {
            let file = FileName::Segment(id);
            self.optional.extend([Op::Open { file }, Op::SetLen { file, len }, Op::Close { file }]);
        }
    }

    pub(super) fn set_meta_dirty(&mut self, is_dirty: bool) {
        self.meta.is_dirty |= is_dirty;
    }

    pub(super) fn meta_durable(&self) -> Option<Lsn> {
        self.meta.durable
    }

    pub(super) fn meta_sequence(&self) -> u64 {
        self.meta.next_sequence
    }

    pub(super) fn unstall(&mut self) {
        self.is_stalled = false;
        self.removals.is_stalled = false;
    }

    /// Whether operations failed, and wait for the next call of the user.
    pub(super) fn are_stalled(&self) -> bool {
        self.is_stalled || self.removals.is_stalled
    }

    /// Whether nothing is left to do, not even optional work.
    pub(super) fn are_done(&self) -> bool {
        !self.are_pending()
            && self.removals.next_op().is_none()
            && self.optional.is_empty()
            && self.reserve.next_op().is_none()
    }

    pub(super) fn are_pending(&self) -> bool {
        !self.expendable.is_empty()
            || !self.rewrites.is_empty()
            || self.has_cleanup()
            || self.meta.is_pending()
    }

    pub(super) fn has_rewrites(&self) -> bool {
        !self.rewrites.is_empty()
    }

    /// Whether a failed write or rotation has left bytes or a file to remove.
    pub(super) fn has_cleanup(&self) -> bool {
        self.scrub.is_some() || self.discard.is_some()
    }

    /// Whether an operation other than a removal failed, and waits for the next call of the user.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    pub(super) fn stall(&mut self) {
        self.is_stalled = true;
    }

    /// Requests zeros over `range` of the active segment.
    pub(super) fn scrub(&mut self, range: Range<u64>) {
        self.scrub = Some(Scrub::Write(range));
    }

    /// The next operation, if [`Self::are_pending`]. `meta` is the current content for `wal.meta`.
    pub(super) fn next_op(&mut self, meta: &Meta, active: SegmentId) -> (InFlight, Op) {
        let active = FileName::Segment(active);
        if let Some(file) = self.expendable.pop() {
            return (InFlight::Optional, Op::Remove { file });
        }
        match self.discard {
            Some(Discard::Remove(id)) => {
                return (InFlight::DiscardRemove, Op::Remove { file: FileName::Segment(id) });
            }
            Some(Discard::Sync) => return (InFlight::DiscardSync, Op::SyncDir),
            None => {}
        }
        if let Some(rewrite) = self.rewrites.front() {
            return (InFlight::Rewrite, rewrite.op());
        }
        if self.scrub.is_some() && self.removals.next_op().is_some() {
            // The zeros may need the space that these files occupy.
            return self
                .meta
                .next_op(meta)
                .or_else(|| self.next_removal())
                .expect("a removal must be pending");
        }
        match &self.scrub {
            Some(Scrub::Write(range)) => {
                let buf = vec![0; to_usize(range.end - range.start)];
                (InFlight::ScrubWrite, Op::WriteAt { file: active, offset: range.start, buf })
            }
            Some(Scrub::Sync) => (InFlight::ScrubSync, Op::SyncData { file: active }),
            None => self.meta.next_op(meta).expect("`next_op` needs a pending operation"),
        }
    }

    pub(super) fn next_removal(&self) -> Option<(InFlight, Op)> {
        let op = self.removals.next_op()?;
        let in_flight = match op {
            Op::SyncDir => InFlight::RemoveSync,
            Op::Recycle { .. } => InFlight::Recycle,
            _ => InFlight::Remove,
        };
        Some((in_flight, op))
    }

    pub(super) fn next_optional(&mut self) -> Option<(InFlight, Op)> {
        let optional = self.optional.pop_front().map(|op| (InFlight::Optional, op));
        optional.or_else(|| Some((InFlight::Reserve, self.reserve.next_op()?)))
    }

    /// Records that an operation which this type returned has succeeded.
    pub(super) fn complete(&mut self, in_flight: InFlight, op: &Op) {
        match in_flight {
            InFlight::Rewrite => drop(self.rewrites.pop_front()),
            InFlight::ScrubWrite => self.scrub = Some(Scrub::Sync),
            InFlight::ScrubSync => self.scrub = None,
            InFlight::DiscardRemove => self.discard = Some(Discard::Sync),
            InFlight::DiscardSync => self.discard = None,
            InFlight::MetaCreate => {
                self.meta.file_exists = true;
                self.meta.is_new = true;
            }
            InFlight::MetaWrite { durable } => {
                self.meta.is_dirty = false;
                self.meta.wants_sync = true;
                self.meta.wants_dir_sync = std::mem::take(&mut self.meta.is_new);
                self.meta.next_sequence += 1;
                self.meta.durable = Some(durable);
            }
            InFlight::MetaSync => self.meta.wants_sync = false,
            InFlight::MetaSyncDir => self.meta.wants_dir_sync = false,
            InFlight::Remove | InFlight::RemoveSync => self.removals.complete(op),
            InFlight::Optional => {}
            InFlight::WriteGroup { .. }
            | InFlight::SyncGroup { .. }
            | InFlight::Rotate
            | InFlight::Spare
            | InFlight::Reserve
            | InFlight::Recycle => {
                panic!("{in_flight:?} must be completed by the log")
            }
        }
    }
}

impl MetaFile {
    pub(super) fn new(next_sequence: u64, file_exists: bool, durable: Option<Lsn>) -> Self {
        Self {
            is_dirty: false,
            file_exists,
            is_new: false,
            wants_sync: false,
            wants_dir_sync: false,
            next_sequence,
            durable,
        }
    }

    fn is_pending(&self) -> bool {
        self.is_dirty || self.wants_sync || self.wants_dir_sync
    }

    fn next_op(&self, meta: &Meta) -> Option<(InFlight, Op)> {
        let file = FileName::Meta;
        if !self.is_pending() {
            return None;
        }
        if self.wants_sync {
            return Some((InFlight::MetaSync, Op::SyncData { file }));
        }
        if self.wants_dir_sync {
            return Some((InFlight::MetaSyncDir, Op::SyncDir));
        }
        if !self.file_exists {
            return Some((InFlight::MetaCreate, Op::Create { file }));
        }
        let mut buf = meta.encode();
        if self.is_new {
            // The first write gives the file its final length.
            buf.resize(2 * BLOCK_BYTES, 0);
        }
        let op = Op::WriteAt { file, offset: meta.slot_offset(), buf };
        Some((InFlight::MetaWrite { durable: meta.durable }, op))
    }
}
