//! Reads a range of entries, without I/O.

mod spans;

use std::ops::Range;

use bytes::BytesMut;
use samestep_replay_traits::Index;

use crate::error::{Damage, DamageKind, ReadError};
use crate::format::{to_u64, to_usize};
use crate::id::SegmentId;
use crate::log::Log;
use crate::op::{FileName, Op};
use crate::read::cursor::Cursor;
use crate::read::scan::CHUNK_BYTES;
use crate::read::span::Demand;
use crate::record::Entry;

/// A read by index or by range.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) range: Range<Index>,
    bytes_max: u64,
    demand: Demand,
}

impl Query {
    pub(crate) fn entries(range: Range<Index>, bytes_max: u64) -> Self {
        let is_single = range.start.next() == Some(range.end);
        // The frames of a range that exceeds its limit are not all needed.
        let frames_max = if is_single { u64::MAX } else { bytes_max.saturating_mul(2).max(CHUNK_BYTES_MIN) };
        Self { range, bytes_max, demand: Demand::Frames(frames_max.min(CHUNK_BYTES)) }
    }

    pub(crate) fn entry(index: Index) -> Self {
        // No log has either of the two highest indices.
        let start = index.get().min(u64::MAX - 1);
        Self::entries(Index::new(start)..Index::new(start + 1), 0)
    }

    /// Like [`Self::entry`], but the entry's payload is left empty.
    pub(crate) fn header(index: Index) -> Self {
        Self { demand: Demand::Header, ..Self::entry(index) }
    }
}

/// The result of [`Query::entry`] or [`Query::header`].
pub(crate) fn only(mut found: Vec<Entry>) -> Entry {
    found.pop().expect("a read of a range that is not empty must return an entry")
}

/// The entries of a range, up to a limit of payload bytes.
///
/// If the offsets of a short range are known, one read fetches it. Otherwise the first read is small, and each further one is as large as all
/// before it together.
#[derive(Debug)]
pub(crate) struct Entries {
    pub(crate) cursor: Cursor,
    found: Vec<Entry>,
    bytes: u64,
    bytes_max: u64,
    bytes_read: u64,
    /// A payload is a slice of the tail cache, whose buffers may be much larger.
    shares_tail: bool,
    /// Index after the last entry of the range.
    end: Index,
    demand: Demand,
    /// The segment of the first entry, unless the range is empty.
    first_segment: Option<SegmentId>,
}

impl Entries {
    /// Starts to read the entries of `query`. All of them must be in `log`, before the index `readable_next`.
    pub(crate) fn new(log: &Log, query: Query, readable_next: Index) -> Result<Self, ReadError> {
        let Query { range, bytes_max, demand } = query;
        check(log, &range, readable_next)?;
        let (end, first_segment) = (range.end, (!range.is_empty()).then(|| log.segment_of(range.start)));
        let mut cursor = Cursor::new(log.spans_of(range)).with_demand(demand);
        cursor.set_chunk_bytes(CHUNK_BYTES_MIN);
        let found = Vec::new();
        Ok(Self {
            cursor,
            found,
            bytes: 0,
            bytes_max,
            bytes_read: 0,
            shares_tail: false,
            end,
            demand,
            first_segment,
        })
    }

    /// Like [`Cursor::seek`].
    pub(crate) fn seek(&mut self) -> Result<Option<Op>, ReadError> {
        let op = self.cursor.seek()?;
        if let Some(Op::ReadAt { file, buf, .. }) = &op {
            // A long sidecar says nothing about the size of the range.
            let counted_max = if matches!(file, FileName::Sidecar(_)) { CHUNK_BYTES_MIN } else { u64::MAX };
            self.bytes_read += to_u64(buf.len()).min(counted_max);
            self.cursor.set_chunk_bytes(self.bytes_read.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES));
        }
        Ok(op)
    }

    /// Takes the entry to which the cursor has moved. Returns false after the last entry of the range, or if the entry
    /// exceeds the limit. The cursor must not move on then: it would read the rest of the segment.
    pub(crate) fn take(&mut self) -> Result<bool, ReadError> {
        let entry = if self.demand == Demand::Header {
            self.cursor.take_header()
        } else {
            self.cursor.take_owned()?
        };
        let Some(entry) = entry else {
            // According to the log, the first entry is in this segment. If the segment ends without it, it is corrupt.
            let corrupt = self.first_segment.filter(|_| self.found.is_empty());
            return corrupt
                .map_or(Ok(false), |segment| Err(Damage::new(segment, DamageKind::Sequence).into()));
        };
        let bytes = self.bytes.saturating_add(to_u64(entry.payload.len()));
        if bytes > self.bytes_max && !self.found.is_empty() {
            return Ok(false);
        }
        self.bytes = bytes;
        self.shares_tail |= self.cursor.is_in_tail();
        let is_last = entry.index.next() == Some(self.end);
        self.found.push(entry);
        Ok(!is_last)
    }

    /// Returns the entries. If their payloads fill less than half of the chunks, copies them to free the chunks.
    pub(crate) fn into_found(mut self) -> Vec<Entry> {
        if self.shares_tail || self.bytes < self.bytes_read / 2 {
            let mut copies = BytesMut::with_capacity(to_usize(self.bytes));
            for entry in &mut self.found {
                copies.extend_from_slice(&entry.payload);
                entry.payload = copies.split().freeze();
            }
        }
        self.found
    }
}

fn check(log: &Log, range: &Range<Index>, readable_next: Index) -> Result<(), ReadError> {
    if range.start < log.live_first() {
        return Err(ReadError::Pruned { first: log.live_first() });
    }
    // Another thread may have appended entries after all earlier ones were written for this read.
    if range.end > readable_next && range.start < range.end {
        return Err(ReadError::NotWritten { next: readable_next });
    }
    Ok(())
}

const CHUNK_BYTES_MIN: u64 = 4096;
