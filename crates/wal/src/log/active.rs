//! The newest segment of a log, and the positions up to which it is staged, written and durable.

use samestep_replay_traits::Index;

use crate::format::frame::{FrameKey, GroupCheck, STAMP_BYTES, TRAILER_BYTES};
use crate::format::{to_u64, to_usize};
use crate::id::{LogId, Lsn, SegmentId};
use crate::log::MARK_BYTES;
use crate::read::segment_index::SegmentIndex;
use crate::read::span::Sealed;

/// The segment that receives appends. Offsets are in its file: `durable <= written <= end <= capacity`.
#[derive(Debug)]
pub(crate) struct Active {
    /// 0 before the first segment of a log exists.
    pub(crate) id: SegmentId,
    pub(crate) key: FrameKey,
    pub(crate) base_lsn: Lsn,
    pub(crate) capacity: u64,
    pub(crate) view: SegmentIndex,
    /// End of all staged frames.
    pub(crate) end: u64,
    /// Header checksum of the last staged frame.
    pub(crate) chain: u32,
    /// `prev` of the segment's first frame.
    pub(crate) prev_chain: u32,
    /// End of the bytes that are written to the file.
    pub(crate) written: u64,
    pub(crate) written_next: Index,
    /// Header checksum of the last written frame.
    pub(crate) written_chain: u32,
    /// End of the durable bytes.
    pub(crate) durable: u64,
    pub(crate) durable_next: Index,
    /// Appends since the segment was started or the log opened.
    pub(crate) appends: u32,
    pub(crate) ends_with_mark: bool,
    /// If above `end`, the length to which sealing truncates the file. It keeps dropped bytes as evidence.
    pub(crate) keep_until: u64,
    /// The segment has the flag of a recycled one, so each group gets an end stamp.
    pub(crate) is_recycled: bool,
    /// If above `end`, bytes of a pruned segment may lie between the two.
    pub(crate) stale_end: u64,
}

impl Active {
    /// A segment that ends at `end`, all of it durable.
    pub(crate) fn durable_until(
        id: SegmentId,
        key: FrameKey,
        view: SegmentIndex,
        end: u64,
        chain: u32,
    ) -> Self {
        let next = view.next_index();
        Self {
            id,
            key,
            base_lsn: Lsn::default(),
            capacity: end,
            view,
            end,
            chain,
            prev_chain: 0,
            written: end,
            written_next: next,
            written_chain: chain,
            durable: end,
            durable_next: next,
            appends: 0,
            ends_with_mark: false,
            keep_until: 0,
            is_recycled: false,
            stale_end: 0,
        }
    }

    /// The state before the first segment of a log whose first entry gets `first_index`.
    pub(crate) fn before_first(log_id: LogId, first_index: Index) -> Self {
        let id = SegmentId::new(0);
        Self::durable_until(id, FrameKey::new(log_id, id), SegmentIndex::new(first_index), 0, 0)
    }

    pub(super) fn lsn_of(&self, offset: u64) -> Lsn {
        Lsn::new(self.base_lsn.get() + offset)
    }

    /// Whether `bytes` of frames fit, and a closing mark after them.
    #[inline]
    pub(super) fn fits(&self, bytes: u64) -> bool {
        self.end + bytes + MARK_BYTES <= self.capacity
    }

    /// The end stamp and the check of the open group, which consists of `frames`. The space of the closing mark has room
    /// for them, and that mark needs none.
    pub(super) fn trailer(&self, frames: &[u8]) -> Option<[u8; TRAILER_BYTES]> {
        (self.is_recycled && !self.ends_with_mark).then(|| {
            let mut trailer = [0; TRAILER_BYTES];
            let (stamp, check) = trailer.split_at_mut(to_usize(STAMP_BYTES));
            stamp.copy_from_slice(&self.key.stamp(self.end));
            check.copy_from_slice(&GroupCheck::of(frames, self.end, self.durable).encode(self.key));
            trailer
        })
    }

    /// The end of the write of a group that ends at `end`.
    pub(super) fn stamped(&self, end: u64) -> u64 {
        if self.is_recycled { self.capacity.min(end + to_u64(TRAILER_BYTES)) } else { end }
    }

    #[inline]
    pub(super) fn count_append(&mut self) {
        self.appends = self.appends.saturating_add(1);
    }

    /// The written part of the segment, described like a sealed one.
    pub(super) fn as_sealed(&self) -> Sealed {
        Sealed {
            id: self.id,
            key: self.key,
            first_index: self.view.first_index(),
            live_end: self.written_next,
            end: self.written,
            end_chain: self.written_chain,
            start_chain: self.prev_chain,
            truncates: self.view.truncates(),
        }
    }
}
