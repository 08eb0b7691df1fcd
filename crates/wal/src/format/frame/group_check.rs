//! The *group check*, which follows the end stamp of a group in a recycled segment.
//!
//! There, a lost sector can differ from the new one in a single bit, just like corruption. Correcting that bit is right in
//! both cases. But the CRC-32 of a torn record of *n* bytes resembles a flip once in 2^29 / *n* times. So a correction
//! must also match this hash, which is independent of CRC-32.

use xxhash_rust::xxh3::xxh3_64;

use super::FrameKey;
use crate::format::{ALIGN, to_u64, to_usize, u32_at, u64_at};

/// Bytes of an encoded group check.
pub(crate) const GROUP_CHECK_BYTES: usize = 16;

/// The extent and the hash of the frames of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupCheck {
    /// Offset of the first frame.
    pub(crate) start: u64,
    /// Offset after the last frame, where the stamp is.
    pub(crate) end: u64,
    /// Everything before `start` was durable when the write began.
    pub(crate) follows_durable: bool,
    hash: u64,
}

impl GroupCheck {
    /// The check of `frames`, which end at the offset `end` of a segment that is durable up to `durable`.
    pub(crate) fn of(frames: &[u8], end: u64, durable: u64) -> Self {
        let start = end - to_u64(frames.len());
        Self { start, end, follows_durable: durable == start, hash: xxh3_64(frames) }
    }

    pub(crate) fn encode(self, key: FrameKey) -> [u8; GROUP_CHECK_BYTES] {
        let words = (self.end - self.start) / ALIGN;
        let extent = u32::try_from(words << 1).expect("a segment must be shorter than 16 GiB");
        let mut bytes = [0; GROUP_CHECK_BYTES];
        bytes[4..8].copy_from_slice(&(extent | u32::from(self.follows_durable)).to_le_bytes());
        bytes[8..].copy_from_slice(&self.hash.to_le_bytes());
        let checksum = checksum(key, self.end, &bytes);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Reads the check at the start of `bytes`, which follow a stamp at the offset `end`. Returns `None` if there is none.
    pub(crate) fn decode(key: FrameKey, end: u64, bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.first_chunk().filter(|bytes| u32_at(*bytes, 0) == checksum(key, end, bytes))?;
        let extent = u32_at(bytes, 4);
        let start = end.checked_sub(u64::from(extent >> 1) * ALIGN)?;
        Some(Self { start, end, follows_durable: extent & 1 == 1, hash: u64_at(bytes, 8) })
    }

    /// Whether the group in `segment` has this hash once the bits of `mask` are flipped in its byte at `offset`.
    pub(crate) fn matches_after_flip(self, segment: &[u8], offset: u64, mask: u8) -> bool {
        if !(self.start..self.end).contains(&offset) {
            return false;
        }
        let mut group = segment[to_usize(self.start)..to_usize(self.end)].to_vec();
        group[to_usize(offset - self.start)] ^= mask;
        xxh3_64(&group) == self.hash
    }
}

fn checksum(key: FrameKey, end: u64, bytes: &[u8; GROUP_CHECK_BYTES]) -> u32 {
    let mut checksum = crc32fast::Hasher::new_with_initial(key.seed);
    checksum.update(&end.to_le_bytes());
    checksum.update(&bytes[4..]);
    checksum.finalize()
}
