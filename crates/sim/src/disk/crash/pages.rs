//! Decides which dirty pages of a file survive a power cut on ext4.
//!
//! The kernel may start a writeback at any time. The model does not simulate these: it draws afterwards how far they
//! had come. A draw of 0 always keeps the data.

use std::collections::{BTreeMap, BTreeSet};

use super::{CrashKind, CrashOutcome};
use crate::disk::contents::{Cached, Contents};

/// The state of a file on the disk.
pub(super) struct WrittenPages<'a> {
    contents: &'a Contents,
    tearing: Tearing,
    pub(super) len: u64,
    /// The sectors that a writeback has written.
    pub(super) sectors: BTreeMap<u64, Box<[u8]>>,
    /// The pages that got a written extent.
    pub(super) extents: BTreeSet<u64>,
    /// The pages that are partly old and partly new.
    pub(super) torn: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Tearing {
    pub(super) atomic_bytes: usize,
    /// If false, a torn page is drawn as usual, but stays whole. So the other draws of a run keep their meaning.
    pub(super) is_enabled: bool,
}

/// How far a writeback has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Done,
    NotStarted,
    /// The length may be stored, and any overwritten pages may be on the disk.
    Data,
    /// Some extents are marked as written. A write that the disk has delayed may still be missing.
    Extents,
}

/// The dirty sectors of one page.
type Page<'a> = &'a [&'a Cached];

impl<'a> WrittenPages<'a> {
    /// `pick` returns a number below its argument.
    pub(super) fn draw(
        contents: &'a Contents,
        kind: CrashKind,
        tearing: Tearing,
        mut pick: impl FnMut(u64) -> u64,
    ) -> Self {
        let mut written = Self {
            contents,
            tearing,
            len: contents.crash_parts().durable_len,
            sectors: BTreeMap::new(),
            extents: BTreeSet::new(),
            torn: BTreeSet::new(),
        };
        if kind != CrashKind::LosesAll && contents.is_dirty() {
            let write_count = contents.earlier_lengths().len();
            if write_count > 0 && pick(2) == 1 {
                written.write_back(1 + pick_index(&mut pick, write_count), CrashKind::Mixed, &mut pick);
            }
            written.write_back(0, kind, &mut pick);
        }
        written
    }

    /// Applies a writeback that started before the last `later_count` writes.
    fn write_back(&mut self, later_count: usize, kind: CrashKind, pick: &mut impl FnMut(u64) -> u64) {
        let contents = self.contents;
        let dirty = contents.dirty_data(later_count);
        let pages =
            dirty.sectors.chunk_by(|one, next| contents.page_of(one.sector) == contents.page_of(next.sector));
        let (new, overwritten): (Vec<Page<'_>>, Vec<Page<'_>>) = pages.partition(|page| {
            contents.is_unwritten(self.number(page)) && !self.extents.contains(&self.number(page))
        });
        let stage = match if kind == CrashKind::Torn { 3 + pick(2) } else { pick(5) } {
            0 => Stage::Done,
            1 => Stage::NotStarted,
            4 if !new.is_empty() => Stage::Extents,
            _ => Stage::Data,
        };
        if stage == Stage::NotStarted {
            return;
        }
        let is_len_stored = stage == Stage::Done || kind == CrashKind::Torn || dirty.len <= self.len;
        self.len = self.len.max(if is_len_stored { dirty.len } else { self.draw_len(dirty.len, &new, pick) });
        if stage == Stage::Data || stage == Stage::Extents && !overwritten.is_empty() && pick(4) == 1 {
            self.overwrite_some(&overwritten, kind, later_count == 0, pick);
        } else {
            for page in overwritten {
                self.write(page);
            }
        }
        if stage == Stage::Data {
            return;
        }
        // Adjacent pages that were written in order share an extent, which grows at its end.
        let are_in_order = |one: &Page<'_>, next: &Page<'_>| {
            contents.page_of(one[0].sector) + 1 == contents.page_of(next[0].sector)
                && one[0].first_write <= next[0].first_write
        };
        for extent in new.chunk_by(are_in_order) {
            let lost_count = if stage == Stage::Done { 0 } else { pick_index(pick, extent.len() + 1) };
            for page in &extent[..extent.len() - lost_count] {
                if contents.page_range(self.number(page)).start < self.len {
                    self.extents.insert(self.number(page));
                    self.write(page);
                }
            }
        }
    }

    /// A stored length is the end of a write, or of a new page.
    fn draw_len(&self, len: u64, new: &[Page<'_>], pick: &mut impl FnMut(u64) -> u64) -> u64 {
        let lengths: Vec<u64> = match pick(4) {
            0 => vec![len],
            1 => Vec::new(),
            2 => self.contents.earlier_lengths().collect(),
            _ => new.iter().map(|page| self.contents.page_range(self.number(page)).end).collect(),
        };
        if lengths.is_empty() { self.len } else { lengths[pick_index(pick, lengths.len())].min(len) }
    }

    /// The pages of one write are first decided as a group. Only a write that the power cut interrupts can tear.
    fn overwrite_some(
        &mut self,
        pages: &[Page<'_>],
        kind: CrashKind,
        may_tear: bool,
        pick: &mut impl FnMut(u64) -> u64,
    ) {
        let outcome_count =
            if may_tear && self.contents.page_bytes() > self.tearing.atomic_bytes as u64 { 3 } else { 2 };
        let mut groups = BTreeMap::new();
        for page in pages {
            let write = page.iter().map(|cached| cached.last_write).max();
            let group =
                *groups.entry(write).or_insert_with(|| if kind == CrashKind::Torn { 2 } else { pick(3) });
            match if group == 2 { pick(outcome_count) } else { group } {
                0 => self.write(page),
                1 => {}
                _ => self.tear(page, pick),
            }
        }
    }

    fn tear(&mut self, page: Page<'_>, pick: &mut impl FnMut(u64) -> u64) {
        let (mut is_new, mut is_old) = (true, true);
        for cached in page {
            let old =
                self.sectors.remove(&cached.sector).unwrap_or_else(|| self.contents.on_medium(cached.sector));
            let outcome = CrashOutcome::draw(cached.bytes.len(), self.tearing.atomic_bytes, pick);
            let bytes =
                if self.tearing.is_enabled { outcome.apply(&old, &cached.bytes) } else { old.clone() };
            is_new &= bytes == cached.bytes;
            is_old &= bytes == old;
            self.sectors.insert(cached.sector, bytes);
        }
        if !is_new && !is_old {
            self.torn.insert(self.number(page));
        }
    }

    fn write(&mut self, page: Page<'_>) {
        self.sectors.extend(page.iter().map(|cached| (cached.sector, cached.bytes.clone())));
    }

    fn number(&self, page: Page<'_>) -> u64 {
        self.contents.page_of(page[0].sector)
    }
}

fn pick_index(pick: &mut impl FnMut(u64) -> u64, count: usize) -> usize {
    usize::try_from(pick(count as u64)).expect("a pick must be below its bound")
}
