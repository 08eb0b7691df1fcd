//! Entries that recovery moves from the tail of the old segment, where they are not proven durable, to the head of
//! the new one.

use bytes::Bytes;
use samestep_replay_traits::Index;

use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, frame_bytes};
use crate::format::{to_u64, to_usize};
use crate::read::segment_index::SegmentIndex;

/// Entries that are being moved. They keep their indices. Until they are written, they stay in the memory into which
/// they were read.
#[derive(Debug)]
pub(crate) struct Relocated {
    /// The content of the old segment.
    file: Bytes,
    /// The offsets of the entries in `file`.
    entries: SegmentIndex,
    /// The next entry to write.
    next: Index,
}

impl Relocated {
    /// The `entries` of `file`, whose headers are verified.
    pub(crate) fn new(file: Bytes, entries: SegmentIndex) -> Self {
        let next = entries.first_index();
        Self { file, entries, next }
    }

    pub(super) fn len(&self) -> u64 {
        to_u64(self.entries.len())
    }

    /// The length of each frame, in order.
    pub(super) fn frame_lens(&self) -> impl Iterator<Item = u64> {
        let indices = self.entries.first_index().get()..self.entries.next_index().get();
        indices.map(|index| frame_bytes(self.frame(Index::new(index)).0.payload_bytes))
    }

    pub(super) fn is_done(&self) -> bool {
        self.next == self.entries.next_index()
    }

    /// Returns the next entry and its payload.
    pub(super) fn next(&mut self) -> Option<(FrameHeader, &[u8])> {
        if self.is_done() {
            return None;
        }
        let index = self.next;
        self.next = index.next().expect("an entry's index must be at most 2^64 - 2");
        Some(self.frame(index))
    }

    fn frame(&self, index: Index) -> (FrameHeader, &[u8]) {
        let offset =
            self.entries.offset_of(index).expect("the index must belong to an entry that recovery moves");
        let frame = &self.file[to_usize(offset)..];
        let header = FrameHeader::of_verified_entry(frame);
        let payload_bytes = to_usize(u64::from(header.payload_bytes));
        (header, &frame[FRAME_HEADER_BYTES..][..payload_bytes])
    }
}
