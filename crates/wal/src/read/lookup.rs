//! Reads one entry by its index, without I/O.

use std::io;
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::error::{Damage, DamageKind, ReadError};
use crate::id::SegmentId;
use crate::op::Op;
use crate::read::cursor::{Cursor, Hint};
use crate::read::segment_index::SegmentIndex;
use crate::read::span::{Span, Spans};
use crate::record::Entry;

/// Reads one entry by its index. The entry's offset comes from the sidecar, which is an index file of the segment. If
/// there is no valid sidecar, the segment is scanned.
///
/// Perform the operations that [`Self::poll_op`] returns, and pass them to [`Self::handle_completion`], until there
/// are no more.
#[derive(Debug)]
pub struct Lookup {
    cursor: Cursor,
    segment: SegmentId,
    result: Option<Entry>,
}

impl Lookup {
    /// Looks for `index` in `span`, at `offset` if that is known, or else with `view`. If `offset` is given, the
    /// segment's file must be open.
    pub(crate) fn new(
        mut span: Span,
        index: Index,
        offset: Option<u64>,
        view: Option<Arc<SegmentIndex>>,
    ) -> Self {
        let is_open = offset.is_some();
        let segment = span.segment.id;
        span.from = index;
        span.segment.live_end = span.segment.live_end.min(index.next().unwrap_or(index));
        span.hint = match (offset, view) {
            // The log knows the offsets in its newest segment. Only this entry is wanted, so the others need no
            // check.
            (Some(offset), _) => Hint::Exact(offset),
            (None, Some(view)) => Hint::View(view),
            (None, None) => Hint::None,
        };
        let cursor = Cursor::new(Spans::default()).with_chunk_bytes(FIRST_READ_BYTES).indexing(span, is_open);
        Self { cursor, segment, result: None }
    }

    /// Returns the next operation, or `None` when the entry is found.
    pub fn poll_op(&mut self) -> Result<Option<Op>, ReadError> {
        if self.result.is_some() {
            return Ok(None);
        }
        if let Some(op) = self.cursor.seek()? {
            return Ok(Some(op));
        }
        let entry = self.cursor.take_owned()?;
        // According to the log, the entry is in this segment. If the segment ends without it, it is corrupt.
        self.result = Some(entry.ok_or(Damage::new(self.segment, DamageKind::Sequence))?);
        Ok(None)
    }

    /// Completes the operation in flight. Pass back the `op` that [`Self::poll_op`] returned, and its result as
    /// `outcome`. The bytes that were read must be in the buffer of `op`.
    pub fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), ReadError> {
        self.cursor.handle_completion(op, outcome)
    }

    /// The cursor that needs the operations of [`Self::poll_op`].
    pub(crate) fn cursor_mut(&mut self) -> &mut Cursor {
        &mut self.cursor
    }

    /// Returns the entry, and the segment's index if it is worth keeping.
    ///
    /// # Panics
    ///
    /// If the entry is not found yet.
    pub(crate) fn into_result(self) -> (Entry, Option<Arc<SegmentIndex>>) {
        (self.result.expect("the entry must be found before `into_result`"), self.cursor.into_view())
    }
}

/// Size of the first read. It includes header and payload of most entries.
const FIRST_READ_BYTES: u64 = 4096;
