//! Segments as readers see them: their ends, and their live entries.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use samestep_replay_traits::Index;

use crate::error::ReadError;
use crate::format::frame::FrameKey;
use crate::id::{LogId, SegmentId};
use crate::op::{DiskError, Op};
use crate::read::cursor::Hint;
use crate::read::prune_watermark::PruneWatermark;
use crate::read::segment_index::SegmentIndex;
use crate::read::tail_cache::TailCache;
use crate::read::view_cache::ViewCache;

/// A segment that no longer receives appends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sealed {
    pub(crate) id: SegmentId,
    pub(crate) key: FrameKey,
    pub(crate) first_index: Index,
    /// Lowest `first_index` of all later segments. Entries from here on are dead.
    pub(crate) live_end: Index,
    /// End of the frames, as an offset.
    pub(crate) end: u64,
    /// Header checksum of the last frame before `end`.
    pub(crate) end_chain: u32,
    /// `prev` of the segment's first frame.
    pub(crate) start_chain: u32,
    pub(crate) truncates: bool,
}

impl Sealed {
    /// Whether a scan of the segment costs enough to avoid it.
    pub(crate) fn is_large(&self) -> bool {
        self.end > CHEAP_SCAN_BYTES
    }

    /// The number of entries in the segment before entry `index`.
    pub(crate) fn position_of(&self, index: Index) -> u64 {
        index.get() - self.first_index.get()
    }
}

/// Maximum number of bytes that a reader scans instead of seeking past them.
pub(crate) const CHEAP_SCAN_BYTES: u64 = 64 << 10;

/// A range of entries in one segment, with the data that a reader needs to find and verify them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub(crate) log_id: LogId,
    pub(crate) segment: Sealed,
    /// First wanted entry. The range ends at the segment's `live_end`.
    pub(crate) from: Index,
    /// The segment still receives appends. Frames may follow after the recorded end.
    pub(crate) is_active: bool,
    /// The last frames of the segment, if a full disk keeps them out of its file, with their offset.
    pub(crate) unwritten: Option<(u64, Bytes)>,
    /// Offsets that are known from the log's memory.
    pub(crate) hint: Hint,
    pub(crate) demand: Demand,
    pub(crate) pruned: PruneWatermark,
    pub(crate) views: ViewCache,
    /// `None` if all frames must come from the file.
    pub(crate) tail: Option<TailCache>,
}

/// How much a reader wants of a span, which determines the size of its first read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Any number of entries.
    #[default]
    Stream,
    /// If the wanted frames are known to take at most this number of bytes, one read fetches exactly them.
    Frames(u64),
    /// The header of one entry.
    Header,
}

impl Span {
    /// The hint that the log's cache has for this sealed segment.
    pub(crate) fn cached_hint(&self) -> Hint {
        if self.is_cached()
            && let Some(view) = self.views.get(&self.segment)
        {
            return Hint::View(view);
        }
        let extent = self.views.extent(&self.segment, self.from);
        extent.map_or(Hint::None, |(start, end)| Hint::Offsets { start, end })
    }

    /// Whether the segment's view belongs in the [`ViewCache`].
    pub(crate) fn is_cached(&self) -> bool {
        !self.is_active && self.segment.is_large()
    }

    /// Offers the verified `view` of the whole segment to later readers.
    pub(crate) fn share(&self, view: SegmentIndex) -> Arc<SegmentIndex> {
        let view = Arc::new(view);
        if self.is_cached() {
            self.views.insert(&self.segment, Arc::clone(&view));
        }
        view
    }

    /// Whether a scan from the segment's start meets only wanted entries, until the range ends.
    pub(crate) fn needs_no_offsets(&self) -> bool {
        self.from <= self.segment.first_index && !self.segment.truncates
    }

    /// Returns the reason for a failed read: a prune has removed the segment, or the disk failed.
    pub(crate) fn explain(&self, op: &Op, error: io::Error) -> ReadError {
        match self.pruned.first_live_if_pruned(self.segment.id) {
            Some(first) => ReadError::Pruned { first },
            None => ReadError::Disk(DiskError::new(op, error)),
        }
    }
}

/// The spans that hold a range of entries, oldest first.
///
/// Each span is created when a reader reaches it, so starting to read costs the same in a long log. The list of
/// segments is shared with the log. If the log changes it while a reader uses it, the log makes a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spans {
    sealed: Option<SealedSpans>,
    /// The newest segment.
    last: Option<Span>,
}

#[derive(Clone, Debug)]
pub(crate) struct SealedSpans {
    pub(crate) log_id: LogId,
    pub(crate) segments: Arc<VecDeque<Sealed>>,
    /// Position of the next segment.
    pub(crate) next: usize,
    /// First wanted entry. `end` is the index after the last one.
    pub(crate) from: Index,
    pub(crate) end: Index,
    pub(crate) pruned: PruneWatermark,
    pub(crate) views: ViewCache,
    /// `None` if all frames must come from the file.
    pub(crate) tail: Option<TailCache>,
}

impl Spans {
    pub(crate) fn new(sealed: SealedSpans, last: Option<Span>) -> Self {
        Self { sealed: Some(sealed), last }
    }

    /// Ends the newest segment at the offset `end`.
    pub(crate) fn with_active_end(mut self, end: u64) -> Self {
        if let Some(last) = &mut self.last {
            last.segment.end = end;
        }
        self
    }
}

impl From<Span> for Spans {
    fn from(span: Span) -> Self {
        Self { sealed: None, last: Some(span) }
    }
}

impl Iterator for Spans {
    type Item = Span;

    fn next(&mut self) -> Option<Span> {
        self.sealed.as_mut().and_then(Iterator::next).or_else(|| self.last.take())
    }
}

impl Iterator for SealedSpans {
    type Item = Span;

    fn next(&mut self) -> Option<Span> {
        loop {
            let segment = self.segments.get(self.next)?;
            self.next += 1;
            if segment.live_end >= self.end {
                // Later segments only hold later live entries.
                self.next = self.segments.len();
            }
            let live_end = segment.live_end.min(self.end);
            let from = self.from.max(segment.first_index);
            if from < live_end {
                return Some(Span {
                    log_id: self.log_id,
                    segment: Sealed { live_end, ..segment.clone() },
                    from,
                    is_active: false,
                    unwritten: None,
                    hint: Hint::None,
                    demand: Demand::Stream,
                    pruned: self.pruned.clone(),
                    views: self.views.clone(),
                    tail: self.tail.clone(),
                });
            }
        }
    }
}
