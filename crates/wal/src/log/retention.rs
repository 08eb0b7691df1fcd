//! The part of the log that is not pruned: its first index and its sealed segments.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::id::{LogId, SegmentId};
use crate::op::FileName;
use crate::read::prune_watermark::PruneWatermark;
use crate::read::sidecar;
use crate::read::span::{Sealed, SealedSpans};
use crate::read::tail_cache::TailCache;
use crate::read::view_cache::ViewCache;

/// The first live index, and the sealed segments that hold live entries.
#[derive(Debug)]
pub(super) struct Retention {
    /// Oldest first, with ids ascending by one, and so also ordered by index. Readers share the list.
    sealed: Arc<VecDeque<Sealed>>,
    /// First index that is not pruned.
    live_first: Index,
    /// The same index, shared with readers.
    pruned: PruneWatermark,
    views: ViewCache,
}

impl Retention {
    pub(super) fn new(sealed: VecDeque<Sealed>, live_first: Index) -> Self {
        Self {
            sealed: Arc::new(sealed),
            live_first,
            pruned: PruneWatermark::default(),
            views: ViewCache::default(),
        }
    }

    pub(super) fn live_first(&self) -> Index {
        self.live_first
    }

    pub(super) fn sealed_count(&self) -> usize {
        self.sealed.len()
    }

    /// The length of the sealed segments and of their sidecars.
    pub(super) fn sealed_bytes(&self) -> u64 {
        let entries = |sealed: &Sealed| sealed.live_end.get().saturating_sub(sealed.first_index.get());
        self.sealed.iter().map(|sealed| sealed.end + sidecar::file_bytes(entries(sealed))).sum()
    }

    pub(super) fn oldest(&self) -> Option<&Sealed> {
        self.sealed.front()
    }

    /// The id of the oldest segment of a log whose newest is `active`.
    pub(super) fn lowest(&self, active: SegmentId) -> SegmentId {
        self.oldest().map_or(active, |oldest| oldest.id)
    }

    pub(super) fn watermark(&self) -> PruneWatermark {
        self.pruned.clone()
    }

    pub(super) fn views(&self) -> ViewCache {
        self.views.clone()
    }

    /// The sealed segment that holds the live entry `index`.
    pub(super) fn segment_of(&self, index: Index) -> &Sealed {
        &self.sealed[self.position_of(index)]
    }

    /// The sealed segments that hold the live entries of `range`.
    pub(super) fn spans(&self, log_id: LogId, range: Range<Index>, tail: Option<TailCache>) -> SealedSpans {
        SealedSpans {
            log_id,
            segments: Arc::clone(&self.sealed),
            next: self.position_of(range.start),
            from: range.start,
            end: range.end,
            pruned: self.watermark(),
            views: self.views(),
            tail,
        }
    }

    pub(super) fn push(&mut self, segment: Sealed) {
        Arc::make_mut(&mut self.sealed).push_back(segment);
    }

    /// Marks the entries from `from` on as truncated.
    pub(super) fn truncate(&mut self, from: Index) {
        let is_truncated = |sealed: &Sealed| sealed.live_end > from;
        if self.sealed.back().is_some_and(is_truncated) {
            let newest_first = Arc::make_mut(&mut self.sealed).iter_mut().rev();
            for sealed in newest_first.take_while(|sealed| is_truncated(sealed)) {
                sealed.live_end = from;
            }
        }
    }

    /// Makes `first` the first live index, and drops the segments that hold no live entry. Returns their files.
    pub(super) fn prune(&mut self, first: Index, active: SegmentId) -> Vec<FileName> {
        let mut files = Vec::new();
        while let Some(id) = self.oldest().filter(|oldest| oldest.live_end <= first).map(|oldest| oldest.id) {
            files.extend(files_of(id));
            Arc::make_mut(&mut self.sealed).pop_front();
        }
        self.publish(first, active);
        files
    }

    /// Makes `first` the first live index, and drops all segments up to `last`, the one before `active`. Returns their
    /// files.
    pub(super) fn restart(&mut self, first: Index, last: SegmentId, active: SegmentId) -> Vec<FileName> {
        let dropped = std::mem::take(&mut self.sealed);
        self.publish(first, active);
        dropped.iter().map(|sealed| sealed.id).chain([last]).flat_map(files_of).collect()
    }

    /// Sets the first live index, also for readers.
    fn publish(&mut self, first: Index, active: SegmentId) {
        self.live_first = first;
        self.pruned.raise(first, self.lowest(active));
        self.views.prune(self.lowest(active));
    }

    fn position_of(&self, index: Index) -> usize {
        self.sealed.partition_point(|segment| segment.live_end <= index)
    }
}

fn files_of(id: SegmentId) -> [FileName; 2] {
    [FileName::Segment(id), FileName::Sidecar(id)]
}
