//! Keeps the offsets of entries in sealed segments, so that a read needs only its segment.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use samestep_replay_traits::Index;

use crate::id::SegmentId;
use crate::read::segment_index::SegmentIndex;
use crate::read::sidecar::{PAGE_ENTRIES, Page};
use crate::read::span::Sealed;

/// The verified views of some large, sealed segments, and unverified pages of the sidecars of others. Clones belong to the same log.
///
/// If a segment has truncations, a seek needs its whole sidecar. If it has no valid sidecar, a seek needs a scan. The
/// readers of a log share the result, so that only the first one pays for it.
#[derive(Clone, Default)]
pub(crate) struct ViewCache(Arc<Shared>);

#[derive(Default)]
struct Shared {
    views: Mutex<Views>,
    pages: Mutex<Pages>,
    loading: Mutex<()>,
}

/// The least recently used view comes first.
type Views = VecDeque<(Key, Arc<SegmentIndex>)>;

#[derive(Default)]
struct Pages {
    by_key: BTreeMap<PageKey, Page>,
    /// The keys in the order of their insertion, which is also that of their eviction.
    order: VecDeque<PageKey>,
}

/// A segment, and the number of a page in its sidecar.
type PageKey = (SegmentId, u64);

/// The id of a segment, the end of its frames, and the checksum of the last one.
type Key = (SegmentId, u64, u32);

impl ViewCache {
    pub(crate) fn get(&self, segment: &Sealed) -> Option<Arc<SegmentIndex>> {
        let mut views = self.views();
        let position = views.iter().rposition(|(key, _)| *key == key_of(segment))?;
        let (key, view) = views.remove(position)?;
        views.push_back((key, Arc::clone(&view)));
        Some(view)
    }

    /// Adds or replaces the view of `segment`. It stays until the next insertion, even if it exceeds the limit.
    pub(crate) fn insert(&self, segment: &Sealed, view: Arc<SegmentIndex>) {
        // The view may replace a sidecar that has proved wrong.
        self.pages().retain(|id| id != segment.id);
        let mut views = self.views();
        views.retain(|((id, ..), _)| *id != segment.id);
        let mut entries = view.len() + views.iter().map(|(_, view)| view.len()).sum::<usize>();
        while (entries > ENTRIES_MAX || views.len() >= VIEWS_MAX)
            && let Some((_, oldest)) = views.pop_front()
        {
            entries -= oldest.len();
        }
        views.push_back((key_of(segment), view));
    }

    /// The offset of entry `from` according to a cached page. Also returns the offset after the segment's wanted
    /// entries, if a cached page has it.
    pub(crate) fn extent(&self, segment: &Sealed, from: Index) -> Option<(u64, Option<u64>)> {
        let (first, last) = (segment.position_of(from), segment.position_of(segment.live_end.previous()?));
        let pages = self.pages();
        let page = |position| pages.by_key.get(&(segment.id, position / PAGE_ENTRIES));
        let start = page(first)?.offset(first % PAGE_ENTRIES)?;
        Some((start, page(last).map(|page| page.offset(last % PAGE_ENTRIES + 1).unwrap_or(segment.end))))
    }

    /// Adds or replaces the page that has the entry `index`.
    pub(crate) fn insert_page(&self, segment: &Sealed, index: Index, page: Page) {
        let (key, mut pages) = ((segment.id, segment.position_of(index) / PAGE_ENTRIES), self.pages());
        if pages.by_key.insert(key, page).is_none() {
            pages.order.push_back(key);
        }
        if pages.order.len() > PAGES_MAX
            && let Some(oldest) = pages.order.pop_front()
        {
            pages.by_key.remove(&oldest);
        }
    }

    /// Drops the views and pages of the segments before `lowest`.
    pub(crate) fn prune(&self, lowest: SegmentId) {
        let mut pages = self.pages();
        if pages.by_key.first_key_value().is_some_and(|((oldest, _), _)| *oldest < lowest) {
            pages.retain(|id| id >= lowest);
        }
        drop(pages);
        self.views().retain(|((id, ..), _)| *id >= lowest);
    }

    /// Waits until no other thread loads a whole sidecar. A future must not hold the guard, because it may never be polled.
    pub(crate) fn lock_loading(&self) -> MutexGuard<'_, ()> {
        self.0.loading.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn views(&self) -> MutexGuard<'_, Views> {
        // Each element is valid alone, so a panic leaves nothing inconsistent.
        self.0.views.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.0.pages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pages {
    fn retain(&mut self, is_kept: impl Fn(SegmentId) -> bool) {
        self.by_key.retain(|(id, _), _| is_kept(*id));
        self.order.retain(|(id, _)| is_kept(*id));
    }
}

impl fmt::Debug for ViewCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ViewCache").finish_non_exhaustive()
    }
}

/// Two caches are equal if they belong to the same log.
impl PartialEq for ViewCache {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ViewCache {}

fn key_of(segment: &Sealed) -> Key {
    (segment.id, segment.end, segment.end_chain)
}

/// Maximum number of offsets in all views: 16 MiB.
const ENTRIES_MAX: usize = 4 << 20;
const VIEWS_MAX: usize = 256;
/// Maximum number of pages: 16 MiB.
const PAGES_MAX: usize = 8192;

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(id: u64) -> Sealed {
        let (id, index) = (SegmentId::new(id), Index::new(1));
        Sealed {
            id,
            key: crate::format::frame::FrameKey::new(crate::LogId::new([0; 16]), id),
            first_index: index,
            live_end: index,
            end: 0,
            end_chain: 0,
            start_chain: 0,
            truncates: true,
        }
    }

    #[test]
    fn oldest_and_pruned_pages_are_dropped() {
        let (cache, first) = (ViewCache::default(), Index::new(1));
        let one_entry = |id| Sealed { live_end: Index::new(2), end: 5000, ..segment(id) };
        for id in 1..=PAGES_MAX as u64 + 1 {
            cache.insert_page(&one_entry(id), first, Page::decode(&512_u32.to_le_bytes()));
        }
        let extents = || [1, 2, 3].map(|id| cache.extent(&one_entry(id), first));
        assert_eq!(extents(), [None, Some((4096, Some(5000))), Some((4096, Some(5000)))]);
        cache.prune(SegmentId::new(3));
        assert_eq!(extents().map(|extent| extent.is_some()), [false, false, true]);
    }

    #[test]
    fn least_recently_used_and_pruned_views_are_dropped() {
        let cache = ViewCache::default();
        let half = Arc::new(SegmentIndex::from_offsets(Index::new(1), vec![0; ENTRIES_MAX / 2]));
        let kept = || [1, 2, 3].map(|id| cache.get(&segment(id)).is_some());
        cache.insert(&segment(1), Arc::clone(&half));
        cache.insert(&segment(2), Arc::clone(&half));
        assert!(cache.get(&segment(1)).is_some());
        cache.insert(&segment(3), half);
        assert_eq!(kept(), [true, false, true]);
        cache.prune(SegmentId::new(3));
        assert_eq!(kept(), [false, false, true]);
    }
}
