//! Searches backwards for the last frame of a sealed segment, and checks that the next segment follows it.

use crate::format::frame::{FRAME_HEADER_BYTES, FrameKey, frame_bytes};
use crate::format::{ALIGN, BLOCK_END, SegmentHeader, to_u64, to_usize};
use crate::id::SegmentId;
use crate::op::{FileName, Op};

/// The search in one segment. It usually costs one read, of the last record.
#[derive(Debug)]
pub(super) struct EndSearch {
    key: FrameKey,
    /// End of the segment. `chain` is the header checksum of its last frame.
    pub(super) at: u64,
    chain: u32,
    /// The chain value before the first frame. A segment without frames ends with it.
    start_chain: u32,
    /// Everything from this offset on has been searched.
    searched: u64,
    read_bytes: u64,
}

impl EndSearch {
    pub(super) fn new(header: &SegmentHeader, next: &SegmentHeader) -> Self {
        Self {
            key: header.key(),
            at: next.prev_end,
            chain: next.prev_chain,
            start_chain: header.prev_chain,
            searched: next.prev_end,
            read_bytes: READ_BYTES_MIN,
        }
    }

    /// Reads the bytes before the searched part, and enough of that part for a header that starts before it.
    pub(super) fn read(&self, id: SegmentId) -> Op {
        let start = self.start();
        let end = (self.searched + to_u64(FRAME_HEADER_BYTES)).min(self.at);
        Op::ReadAt { file: FileName::Segment(id), offset: start, buf: vec![0; to_usize(end - start)] }
    }

    /// Whether the next segment follows the last frame. Returns `None` if that frame starts further towards the
    /// front.
    pub(super) fn take_in(&mut self, bytes: &[u8]) -> Option<bool> {
        let start = self.start();
        if self.at <= BLOCK_END {
            return Some(self.chain == self.start_chain);
        }
        for offset in (start / ALIGN..self.searched / ALIGN).rev().map(|unit| unit * ALIGN) {
            let frame = bytes.get(to_usize(offset - start)..).unwrap_or_default();
            let Some(len) = frame.get(4..8).and_then(|len| len.first_chunk()) else { continue };
            if offset + frame_bytes(u32::from_le_bytes(*len)) == self.at
                && let Some(frame) = self.key.decode(offset, frame)
            {
                return Some(frame.checksum == self.chain);
            }
        }
        self.searched = start;
        self.read_bytes = (self.read_bytes * 16).min(READ_BYTES_MAX);
        (start == BLOCK_END).then_some(false)
    }

    fn start(&self) -> u64 {
        self.searched.saturating_sub(self.read_bytes).max(BLOCK_END)
    }
}

/// The first read contains most last records.
const READ_BYTES_MIN: u64 = 4096;
const READ_BYTES_MAX: u64 = 1 << 20;
