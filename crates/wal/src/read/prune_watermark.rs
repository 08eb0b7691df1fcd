//! Shares with readers how far a log is pruned.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use samestep_replay_traits::Index;

use crate::id::SegmentId;

/// How far a log is pruned. Clones belong to the same log, and see an update before any file is removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct PruneWatermark(Arc<Watermarks>);

#[derive(Debug, Default)]
struct Watermarks {
    first: AtomicU64,
    lowest: AtomicU64,
}

impl PruneWatermark {
    /// Records that the log now begins with entry `first`, in segment `lowest`. Call this before files are removed.
    pub(crate) fn raise(&self, first: Index, lowest: SegmentId) {
        self.0.first.fetch_max(first.get(), Ordering::Relaxed);
        self.0.lowest.fetch_max(lowest.get(), Ordering::Release);
    }

    /// If `segment` is pruned, returns the first index that is not.
    pub(crate) fn first_live_if_pruned(&self, segment: SegmentId) -> Option<Index> {
        let lowest = self.0.lowest.load(Ordering::Acquire);
        (segment.get() < lowest).then(|| Index::new(self.0.first.load(Ordering::Relaxed)))
    }
}

/// Two watermarks are equal if they belong to the same log.
impl PartialEq for PruneWatermark {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for PruneWatermark {}
