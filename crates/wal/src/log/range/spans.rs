//! The segments of an open log, as spans for readers.

use std::ops::Range;

use bytes::Bytes;
use samestep_replay_traits::Index;

use crate::error::ReadError;
use crate::id::SegmentId;
use crate::log::Log;
use crate::log::next_op::InFlight;
use crate::read::cursor::Hint;
use crate::read::span::{Demand, Sealed, Span, Spans};
use crate::read::truncations::Truncations;

impl Log {
    /// The segments that hold the entries from `from` up to [`Self::readable_next`], oldest first. They end before the
    /// first frame that is not readable, so a cursor can continue there later.
    pub(crate) fn spans(&self, from: Index) -> Spans {
        let end = if self.shows_only_durable() { self.active.durable } else { self.active.written };
        self.spans_of(from..self.readable_next()).with_active_end(end)
    }

    /// The segments that hold the live entries of `range`, oldest first. Unless [`Self::is_buffer_readable`], all of
    /// them must be written.
    pub(crate) fn spans_of(&self, range: Range<Index>) -> Spans {
        let from = range.start.max(self.live_first());
        let end = range.end.min(self.next_index());
        let sealed = self.retention.spans(self.log_id, from..end, self.tail.clone());
        let from = from.max(self.active.view.first_index());
        Spans::new(sealed, (from < end).then(|| self.active_span(from..end)))
    }

    /// Whether the buffer holds all unwritten frames, because their write has failed.
    pub(crate) fn is_buffer_readable(&self) -> bool {
        let is_writing = matches!(self.in_flight, Some(InFlight::WriteGroup { .. }));
        // Poisoning also removes the unwritten entries, so no read asks for them.
        self.has_failed_write && !is_writing && self.health.is_usable()
    }

    /// Whether sequential reads end at the durable entries. A read-only log shows all that a recovery would keep.
    pub(crate) fn shows_only_durable(&self) -> bool {
        self.options.commit.is_durable_on_return() && !self.is_read_only()
    }

    /// Index after the newest entry that followers can see.
    pub(crate) fn readable_next(&self) -> Index {
        if self.shows_only_durable() { self.active.durable_next } else { self.active.written_next }
    }

    /// The index at which a read from `from` begins: 0 means the oldest entry.
    pub(crate) fn start_of(&self, from: Index) -> Index {
        if from.get() == 0 { self.live_first() } else { from }
    }

    /// The highest pruned index. `None` if the log still begins at the index with which it was created.
    pub(crate) fn pruned_through(&self) -> Option<Index> {
        let oldest = self.retention.oldest().map(|oldest| (oldest.id, oldest.first_index));
        let oldest = oldest.unwrap_or((self.active.id, self.active.view.first_index()));
        self.live_first().previous().filter(|_| oldest != (SegmentId::FIRST, self.live_first()))
    }

    /// Checks that a reader from `from` omits nothing: `from` is an entry of the log, or its index `next`.
    pub(crate) fn check_start(&self, from: Index, next: Index) -> Result<(), ReadError> {
        if from < self.live_first() {
            return Err(ReadError::Pruned { first: self.live_first() });
        }
        if from > next {
            return Err(ReadError::NotWritten { next });
        }
        Ok(())
    }

    /// The truncations since opening, for followers.
    pub(crate) fn truncations(&self) -> &Truncations {
        &self.truncations
    }

    /// The segment that holds the live entry `index`.
    pub(super) fn segment_of(&self, index: Index) -> SegmentId {
        if index >= self.active.view.first_index() {
            self.active.id
        } else {
            self.retention.segment_of(index).id
        }
    }

    /// The written part of the newest segment. If `with_buffer`, the whole segment and a copy of the buffer.
    fn active_part(&self, with_buffer: bool) -> (Sealed, Option<(u64, Bytes)>) {
        let written = self.active.as_sealed();
        if !with_buffer {
            return (written, None);
        }
        assert!(self.is_buffer_readable(), "an unwritten entry must be read from the buffer");
        let whole = Sealed {
            live_end: self.next_index(),
            end: self.active.end,
            end_chain: self.active.chain,
            ..written
        };
        (whole, Some((self.active.written, Bytes::copy_from_slice(self.buffer.bytes()))))
    }

    fn active_span(&self, range: Range<Index>) -> Span {
        let (segment, unwritten) = self.active_part(range.end > self.active.written_next);
        let segment = Sealed { live_end: range.end, ..segment };
        let end = self.active.view.offset_of(range.end).unwrap_or(segment.end);
        let hint = if segment.truncates {
            Hint::Runs(self.active.view.runs(&range), end)
        } else {
            let start = self.active.view.offset_of(range.start);
            start.map_or(Hint::None, |start| Hint::Offsets { start, end: Some(end) })
        };
        let (log_id, from, pruned) = (self.log_id, range.start, self.retention.watermark());
        Span {
            log_id,
            segment,
            from,
            is_active: true,
            unwritten,
            hint,
            demand: Demand::Stream,
            pruned,
            views: self.retention.views(),
            tail: self.tail.clone(),
        }
    }
}
