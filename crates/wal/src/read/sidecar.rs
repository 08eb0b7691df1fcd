//! Sidecars: the offsets of the entries in a sealed segment. A cache that is checked against the log and never
//! trusted.
//!
//! ```text
//! magic [8] | version u16 | reserved u16 | count u32 | log_id [16] | segment u64 | first_index u64 | end u64
//! | end_chain u32 | reserved u32 | count x { offset / 8: u32 } | crc32 of all before: u32
//! ```

use samestep_replay_traits::Index;

use crate::format::{ALIGN, FORMAT_VERSION, SIDECAR_MAGIC, to_u64, to_usize, u32_at, u64_at};
use crate::id::LogId;
use crate::read::cursor::Hint;
use crate::read::segment_index::SegmentIndex;
use crate::read::span::{Sealed, Span};

/// The offsets of [`PAGE_ENTRIES`] entries and of the one after them, or fewer at the end of a sidecar. Unverified.
#[derive(Debug)]
pub(crate) struct Page(Box<[u32]>);

impl Page {
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        Self(bytes.as_chunks().0.iter().map(|offset| u32::from_le_bytes(*offset)).collect())
    }

    pub(crate) fn offset(&self, position: u64) -> Option<u64> {
        self.0.get(to_usize(position)).map(|&offset| u64::from(offset) * ALIGN)
    }
}

/// The length of a sidecar for this number of entries.
pub(crate) fn file_bytes(entries: u64) -> u64 {
    to_u64(HEADER_BYTES) + ENTRY_BYTES * entries + CHECKSUM_BYTES
}

/// Encodes the sidecar of `segment`, whose entries are in `view`.
pub(crate) fn encode(log_id: LogId, segment: &Sealed, view: &SegmentIndex) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + 4 * view.len() + 4);
    out.extend_from_slice(&SIDECAR_MAGIC);
    out.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
    out.extend_from_slice(&0_u16.to_le_bytes());
    let count = u32::try_from(view.len()).expect("a segment must have fewer than 2^32 entries");
    out.extend_from_slice(&count.to_le_bytes());
    out.extend_from_slice(log_id.as_bytes());
    out.extend_from_slice(&segment.id.get().to_le_bytes());
    out.extend_from_slice(&view.first_index().get().to_le_bytes());
    out.extend_from_slice(&segment.end.to_le_bytes());
    out.extend_from_slice(&segment.end_chain.to_le_bytes());
    out.extend_from_slice(&0_u32.to_le_bytes());
    for offset in view.offsets() {
        out.extend_from_slice(&offset.to_le_bytes());
    }
    let checksum = crc32fast::hash(&out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out
}

/// Decodes the sidecar of `segment`. Returns `None` if it is corrupt or stale, or belongs to another segment.
pub(crate) fn decode(bytes: &[u8], log_id: LogId, segment: &Sealed) -> Option<SegmentIndex> {
    let (body, checksum) = bytes.split_last_chunk::<4>()?;
    let is_whole = body.len() >= HEADER_BYTES
        && u32::from_le_bytes(*checksum) == crc32fast::hash(body)
        && body[..8] == SIDECAR_MAGIC
        && body[8..10] == FORMAT_VERSION.to_le_bytes();
    if !is_whole {
        return None;
    }
    let is_of_segment = body[16..32] == *log_id.as_bytes()
        && u64_at(body, 32) == segment.id.get()
        && u64_at(body, 40) == segment.first_index.get()
        && u64_at(body, 48) == segment.end
        && u32_at(body, 56) == segment.end_chain
        && to_u64(body.len()) == to_u64(HEADER_BYTES) + 4 * u64::from(u32_at(body, 12));
    is_of_segment.then(|| {
        let offsets =
            body[HEADER_BYTES..].as_chunks::<4>().0.iter().map(|offset| u32_at(offset, 0)).collect();
        SegmentIndex::from_offsets(segment.first_index, offsets)
    })
}

/// The part of a sidecar file to read for the offset of entry `from`, as offset and length. `file_bytes` is the
/// file's length. Returns `None` if the file cannot belong to `segment`.
///
/// If no entry in the segment is dead, one [`Page`] is enough, because the frame at an offset shows whether it is the
/// entry. Otherwise the sidecar must also show which entries are live, so it is read and checked as a whole.
pub(crate) fn plan(segment: &Sealed, from: Index, file_bytes: u64) -> Option<(u64, u64)> {
    if segment.truncates {
        // Each entry takes four bytes in the sidecar and at least forty in the segment.
        return (file_bytes > 0 && file_bytes <= segment.end).then_some((0, file_bytes));
    }
    let count = file_bytes.checked_sub(self::file_bytes(0))? / ENTRY_BYTES;
    let position = Some(segment.position_of(from)).filter(|position| *position < count)?;
    let first = position - position % PAGE_ENTRIES;
    Some((to_u64(HEADER_BYTES) + first * ENTRY_BYTES, (count - first).min(PAGE_ENTRIES + 1) * ENTRY_BYTES))
}

/// Converts the bytes that [`plan`] selected to a hint, and offers them to later readers.
pub(crate) fn hint(bytes: &[u8], span: &Span) -> Hint {
    if span.segment.truncates {
        return decode(bytes, span.log_id, &span.segment)
            .map_or(Hint::None, |view| Hint::View(span.share(view)));
    }
    span.views.insert_page(&span.segment, span.from, Page::decode(bytes));
    span.cached_hint()
}

/// Number of entries whose offsets one read of a sidecar fetches.
pub(crate) const PAGE_ENTRIES: u64 = 512;
const CHECKSUM_BYTES: u64 = 4;
const HEADER_BYTES: usize = 64;
const ENTRY_BYTES: u64 = 4;
