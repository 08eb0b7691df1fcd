//! The dirty pages of a file on ext4, and their writeback. See [`crate::disk::journal`] for the model.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::undo::Undo;
use super::{Cached, Contents, Covered, Flushed, WriteEffect};

/// The state of a file that only ext4 needs.
#[derive(Clone, Debug, Default)]
pub(super) struct DirtyPages {
    /// The pages that have no written extent yet. Without one, a page reads as zeros after a power cut.
    pub(super) unwritten: BTreeSet<u64>,
    /// Whether one of these pages was not preallocated.
    needs_blocks: bool,
    /// The last writes since a writeback or a change of the length, oldest first.
    pub(super) log: VecDeque<LoggedWrite>,
}

/// The state of a file before a write.
#[derive(Clone, Debug)]
pub(super) struct LoggedWrite {
    number: u64,
    len: u64,
    sectors: Range<u64>,
    /// The cache entries that `sectors` had before the write.
    replaced: Vec<Cached>,
}

/// The dirty data of a file at one time.
pub(in crate::disk) struct DirtyData<'a> {
    pub(in crate::disk) len: u64,
    pub(in crate::disk) sectors: Vec<&'a Cached>,
}

impl Contents {
    /// Prepares write number `number`. Returns a record for the journal, unless the write only overwrites.
    pub(in crate::disk) fn begin_write(&mut self, range: &Range<u64>, number: u64) -> Option<Undo> {
        let size = self.size();
        let sectors = self.sectors_in(range);
        let replaced = self.cached_in(range).cloned().collect();
        if self.pages.log.len() == LOGGED_WRITES_MAX {
            self.pages.log.pop_front();
        }
        self.pages.log.push_back(LoggedWrite { number, len: self.len, sectors, replaced });

        // An append to a page with an extent needs no allocation, so the journal gets its length at once.
        let appended = range.start.max(self.len) / self.page_bytes();
        if range.end > self.len && self.has_data(appended) && !self.is_unwritten(appended) {
            self.durable_len = range.end.min(self.page_range(appended).end);
        }
        let pages = range.start / self.page_bytes()..range.end.div_ceil(self.page_bytes());
        let pages: Vec<u64> = pages.filter(|page| !self.has_data(*page)).collect();
        self.pages.needs_blocks |=
            pages.last().is_some_and(|page| self.page_range(*page).start >= self.allocated);
        self.pages.unwritten.extend(&pages);
        (range.end > self.len || !pages.is_empty()).then_some(Undo::Write { size, pages })
    }

    /// The first step of a writeback: allocates the blocks that writes have delayed, and stores the length. Returns
    /// `None` if there are no such blocks.
    pub(in crate::disk) fn allocate_blocks(&mut self) -> Option<Undo> {
        std::mem::take(&mut self.pages.needs_blocks)
            .then(|| Undo::Length(std::mem::replace(&mut self.durable_len, self.len)))
    }

    /// A whole writeback of the `covered` pages. The caller must put the sectors on the
    /// medium with [`Self::persist`]. Returns the records for the journal.
    pub(in crate::disk) fn flush_pages(
        &mut self,
        covered: &Covered,
        flushed: &mut Vec<Flushed>,
    ) -> Vec<Undo> {
        let log = std::mem::take(&mut self.pages.log);
        let later_count = log.iter().rev().take_while(|logged| logged.number > covered.write).count();
        let (len, earlier) = before_writes(&log, later_count, self.len);
        self.cached.retain(|sector, cached| match earlier.get(sector) {
            _ if !covered.sectors.contains(sector) => true,
            Some(earlier) => {
                let dirty = earlier.filter(|earlier| earlier.effect != WriteEffect::Lost);
                flushed.extend(dirty.map(|earlier| earlier.clone().take_flushed()));
                true
            }
            None if cached.effect == WriteEffect::Lost => true,
            None => {
                flushed.push(cached.take_flushed());
                false
            }
        });
        self.jumps.clear();
        let end = covered.sectors.end.saturating_mul(self.sector_bytes as u64);
        self.written_len = len.min(end.max(self.written_len));
        let len = len.min(end);
        let mut records = Vec::new();
        if len > self.durable_len {
            records.push(Undo::Length(std::mem::replace(&mut self.durable_len, len)));
        }
        let mut pages: Vec<u64> = flushed.iter().map(|flushed| self.page_of(flushed.sector)).collect();
        pages.retain(|page| self.pages.unwritten.remove(page));
        self.pages.needs_blocks &= !self.pages.unwritten.is_empty();
        if !pages.is_empty() {
            records.push(Undo::Extents(pages));
        }
        records
    }

    /// The dirty data before the last `later_count` writes.
    pub(in crate::disk) fn dirty_data(&self, later_count: usize) -> DirtyData<'_> {
        let (len, earlier) = before_writes(&self.pages.log, later_count, self.len);
        let now = self.cached.values().filter(|cached| !cached.is_stuck());
        let sectors = now.filter_map(|cached| earlier.get(&cached.sector).copied().unwrap_or(Some(cached)));
        DirtyData { len, sectors: sectors.filter(|cached| !cached.is_stuck()).collect() }
    }

    /// The length before each of the writes that [`Self::dirty_data`] can leave out.
    pub(in crate::disk) fn earlier_lengths(&self) -> impl ExactSizeIterator<Item = u64> {
        self.pages.log.iter().map(|logged| logged.len)
    }

    /// Applies a power cut to the extents. The pages in `written` got theirs in time.
    pub(in crate::disk) fn lose_extents(&mut self, written: &BTreeSet<u64>) {
        for page in std::mem::take(&mut *self.pages).unwritten.difference(written) {
            self.data_pages.remove(&self.page_range(*page));
        }
    }

    pub(in crate::disk) fn is_dirty(&self) -> bool {
        !self.cached.is_empty() || self.durable_len != self.len
    }

    pub(in crate::disk) fn is_unwritten(&self, page: u64) -> bool {
        self.pages.unwritten.contains(&page)
    }

    /// The size of a page, which is also that of a block. It is the default of ext4, unless sectors are larger.
    pub(in crate::disk) fn page_bytes(&self) -> u64 {
        self.sector_bytes.max(4096) as u64
    }

    pub(in crate::disk) fn page_of(&self, sector: u64) -> u64 {
        sector * self.sector_bytes as u64 / self.page_bytes()
    }

    pub(in crate::disk) fn page_range(&self, page: u64) -> Range<u64> {
        page * self.page_bytes()..(page + 1) * self.page_bytes()
    }

    pub(super) fn has_data(&self, page: u64) -> bool {
        self.data_pages.overlaps(&self.page_range(page))
    }
}

impl LoggedWrite {
    /// Forgets all effects but those on the sectors before `end`.
    pub(super) fn keep_before(&mut self, end: u64) {
        self.len = u64::MAX;
        self.sectors.end = self.sectors.end.min(end);
        self.replaced.retain(|cached| cached.sector < end);
    }
}

/// The length of a file before the last `count` writes, and the sectors that these have changed, as they were then.
/// `None` is a sector that was not cached.
fn before_writes(
    log: &VecDeque<LoggedWrite>,
    count: usize,
    mut len: u64,
) -> (u64, BTreeMap<u64, Option<&Cached>>) {
    let mut sectors = BTreeMap::new();
    for logged in log.iter().rev().take(count) {
        len = len.min(logged.len);
        sectors.extend(logged.sectors.clone().map(|sector| (sector, None)));
        sectors.extend(logged.replaced.iter().map(|cached| (cached.sector, Some(cached))));
    }
    (len, sectors)
}

/// Bounds the memory of a file that is overwritten again and again.
const LOGGED_WRITES_MAX: usize = 64;
