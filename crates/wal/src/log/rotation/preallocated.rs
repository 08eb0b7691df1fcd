//! Preallocation of the next segment. Its file, the *spare*, is filled with zeros and made durable before it is needed.
//! The spare is not a segment yet, because its header is zero.
//!
//! The file is filled and synced in slices, so that no sync of records waits for a whole segment of zeros. By
//! default, the log performs one slice now and then between its own operations. With
//! [`Options::prepares_segments`](crate::Options::prepares_segments), a separate thread performs all of them.
//!
//! If groups are large, the file is only allocated. If there is a free file, no spare is needed.
//!
//! A rotation completes an unfinished spare first. If preallocation fails, the rotation fills the file itself.

use std::io;

use crate::format::to_usize;
use crate::id::SegmentId;
use crate::log::Log;
use crate::log::rotation::Fill;
use crate::op::{FileName, Op, ZERO_WRITE_BYTES};

/// The state of the preallocated file for the segment after the newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) enum Spare {
    /// There is no such file.
    #[default]
    None,
    Filling(Filling),
    /// The file is complete and durable. Its directory entry may not be: the rotation makes it durable.
    Ready {
        id: SegmentId,
        capacity: u64,
    },
    /// Preallocation failed. It is not tried again until the next segment is started. The file may exist.
    Failed {
        id: SegmentId,
    },
    /// The file belongs to another writer, and must not be removed.
    Foreign {
        id: SegmentId,
    },
}

/// A spare that is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct Filling {
    id: SegmentId,
    capacity: u64,
    /// Number of zeros written.
    filled: u64,
    /// Number of zeros at which the present slice ends.
    slice_end: u64,
    /// How the present slice is filled.
    fill: Fill,
    step: Step,
    is_in_flight: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Create,
    Write,
    Sync,
    Close,
    /// Remove the file after a failure, because the log may need the space.
    Remove,
}

impl Log {
    /// Whether [`Self::poll_spare_op`] has an operation to preallocate the next segment. Preallocation starts when the
    /// newest segment is half full.
    pub fn wants_spare(&self) -> bool {
        self.prepares_segments() && self.has_spare_op()
    }

    /// Whether a separate thread preallocates segments:
    /// [`Options::prepares_segments`](crate::Options::prepares_segments) is set, and the commit policy syncs each
    /// append. Under other policies, preallocation would save no time.
    pub fn prepares_segments(&self) -> bool {
        self.options.prepares_segments && self.options.commit.is_durable_on_return()
    }

    /// Returns the next operation that preallocates a segment, if any. Perform it on a separate handle to the
    /// directory, even while an operation of [`Self::poll_op`] is in flight.
    pub fn poll_spare_op(&mut self) -> Option<Op> {
        (self.health.is_usable() && self.wants_spare()).then(|| self.next_spare_op(0))
    }

    /// Completes the operation that [`Self::poll_spare_op`] returned. `outcome` is its result.
    ///
    /// # Panics
    ///
    /// If no operation of [`Self::poll_spare_op`] is in flight.
    pub fn handle_spare_completion(&mut self, outcome: &io::Result<u64>) {
        let Spare::Filling(filling @ Filling { is_in_flight: true, .. }) = self.spare else {
            panic!("`handle_spare_completion` needs an operation of `poll_spare_op` in flight")
        };
        self.spare = filling.complete(outcome);
        if outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull) {
            self.pending_ops.removals.handle_no_space();
        }
    }

    /// Reports that operations of [`Self::poll_spare_op`] will not be performed any more. The log then creates new
    /// segments without preallocation.
    pub fn abandon_spare(&mut self) {
        if let (Spare::Filling(Filling { id, .. }), true) = (self.spare, self.prepares_segments()) {
            self.spare = Spare::Failed { id };
        }
    }

    /// Whether the log must start a new segment, and waits until the operations of [`Self::poll_spare_op`] are
    /// complete.
    pub fn awaits_spare(&self) -> bool {
        let is_filling = matches!(self.spare, Spare::Filling(_)) && self.prepares_segments();
        is_filling && self.rotator.is_requested() && self.health.is_usable()
    }

    /// Whether the operation in flight concerns the spare.
    pub(crate) fn is_preallocating(&self) -> bool {
        matches!(self.spare, Spare::Filling(Filling { is_in_flight: true, .. }))
    }

    /// Returns the next operation on the spare, if the log performs these itself and a slice is due. The slices are
    /// spread over the appends that fill the newest segment from 50 to 90 %.
    pub(in crate::log) fn next_inline_spare_op(&mut self) -> Option<Op> {
        let options = &self.options;
        let is_inline = options.commit.is_durable_on_return() && !options.prepares_segments;
        let capacity = self.next_capacity();
        if !is_inline || capacity <= SLICE_BYTES || !self.has_spare_op() {
            return None;
        }
        let growth = capacity.div_ceil(self.active.capacity);
        let due_bytes = self.active.end.saturating_sub(self.active.capacity / 2) * 5 / 2 * growth;
        let is_ahead = matches!(self.spare, Spare::Filling(filling) if filling.may_pause(due_bytes));
        if self.rotator.is_requested() {
            return Some(self.next_spare_op(capacity));
        }
        (!is_ahead).then(|| self.next_spare_op(due_bytes))
    }

    fn has_spare_op(&self) -> bool {
        match self.spare {
            Spare::Filling(filling) => !filling.is_in_flight,
            Spare::Ready { .. } => false,
            Spare::Failed { id } | Spare::Foreign { id } if id > self.active.id => false,
            Spare::None | Spare::Failed { .. } | Spare::Foreign { .. } => {
                let is_due = self.active.end >= self.active.capacity / 2 && self.active.id.get() > 0;
                let rotates = self.rotator.is_busy();
                // A pending operation may remove a file of the same name.
                is_due && !rotates && !self.expects_free_file() && !self.pending_ops.are_pending()
            }
        }
    }

    /// All slices up to `due_bytes` share one sync, because a group waits for them, and a sync can be slow.
    fn next_spare_op(&mut self, due_bytes: u64) -> Op {
        let mut filling = match self.spare {
            Spare::Filling(filling) => filling,
            _ => Filling::new(self.active.id.next(), self.next_capacity(), self.fill()),
        };
        if filling.is_between_slices() {
            filling.fill = self.fill();
            let slice_bytes =
                if filling.fill == Fill::Allocate { filling.capacity } else { self.slice_bytes() };
            let slices = due_bytes.saturating_sub(filling.filled) / slice_bytes + 1;
            filling.slice_end = filling.capacity.min(filling.filled + slices * slice_bytes);
        }
        self.spare = Spare::Filling(Filling { is_in_flight: true, ..filling });
        filling.op()
    }

    /// Number of zeros in the next slice, which delays the open group.
    ///
    /// Below 8 KiB, fewer than one group in 100 meets a full slice, so it does not set the 99th percentile of the
    /// latency. Large groups take about as long as a slice. In between, small slices delay a group less.
    fn slice_bytes(&self) -> u64 {
        let is_noticed = !self.options.prepares_segments && (8 << 10..32 << 10).contains(&self.buffer.len());
        if is_noticed { SMALL_SLICE_BYTES } else { SLICE_BYTES }
    }
}

impl Spare {
    /// The length of the file so far.
    pub(in crate::log) fn bytes(&self) -> u64 {
        match self {
            Self::Filling(filling) => filling.filled,
            Self::Ready { capacity, .. } => *capacity,
            Self::None | Self::Failed { .. } | Self::Foreign { .. } => 0,
        }
    }

    /// Whether a preallocated file for segment `id` exists and has the required length. Afterwards there is no spare.
    pub(in crate::log) fn take(&mut self, id: SegmentId, capacity: u64) -> bool {
        std::mem::take(self) == Self::Ready { id, capacity }
    }

    /// Returns the preallocated file that a close must remove, if any. Without this, equal logs would not leave equal
    /// files.
    pub(in crate::log) fn give_up(&mut self, active: SegmentId) -> Option<FileName> {
        match std::mem::take(self) {
            Self::Filling(Filling { id, .. }) | Self::Ready { id, .. } | Self::Failed { id } => {
                (id > active).then_some(FileName::Segment(id))
            }
            Self::None | Self::Foreign { .. } => None,
        }
    }
}

impl Filling {
    fn new(id: SegmentId, capacity: u64, fill: Fill) -> Self {
        Self { id, capacity, filled: 0, slice_end: 0, fill, step: Step::Create, is_in_flight: false }
    }

    fn is_between_slices(self) -> bool {
        self.step == Step::Write && self.filled == self.slice_end
    }

    /// Whether a slice has just ended, and more than `due_bytes` are filled.
    fn may_pause(self, due_bytes: u64) -> bool {
        self.is_between_slices() && self.filled > due_bytes
    }

    fn op(self) -> Op {
        let (file, len) = (FileName::Segment(self.id), self.write_bytes());
        match self.step {
            Step::Create => Op::Create { file },
            Step::Write if self.fill == Fill::Allocate => Op::Allocate { file, len: self.capacity },
            Step::Write if self.fill == Fill::Zeros => Op::FillZeros { file, offset: self.filled, len },
            Step::Write if self.filled == 0 => Op::WriteZeros { file, len, may_be_hole: false },
            Step::Write => Op::WriteAt { file, offset: self.filled, buf: vec![0; to_usize(len)] },
            Step::Sync => Op::SyncData { file },
            Step::Close => Op::Close { file },
            Step::Remove => Op::Remove { file },
        }
    }

    /// Size of the next write. [`Op::WriteZeros`] has no offset, so it can fill only the first slice.
    fn write_bytes(self) -> u64 {
        let rest = self.slice_end - self.filled;
        if self.fill == Fill::PlainZeros && self.filled > 0 { ZERO_WRITE_BYTES.min(rest) } else { rest }
    }

    fn complete(mut self, outcome: &io::Result<u64>) -> Spare {
        let Self { id, capacity, .. } = self;
        self.step = match (self.step, outcome) {
            (Step::Remove, _) => return Spare::Failed { id },
            (Step::Create, Err(error)) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Spare::Foreign { id };
            }
            (_, Err(_)) => Step::Remove,
            (Step::Write, Ok(_)) => {
                self.filled += self.write_bytes();
                if self.filled == self.slice_end { Step::Sync } else { Step::Write }
            }
            (Step::Sync, Ok(_)) if self.filled == capacity => Step::Close,
            (Step::Create | Step::Sync, Ok(_)) => Step::Write,
            (Step::Close, Ok(_)) => return Spare::Ready { id, capacity },
        };
        Spare::Filling(Self { is_in_flight: false, ..self })
    }
}

/// Number of zeros per sync. Smaller slices delay an append less, but more appends.
const SLICE_BYTES: u64 = 1 << 20;
const SMALL_SLICE_BYTES: u64 = 128 << 10;
