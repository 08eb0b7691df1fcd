//! The enumerated outcomes of a power cut for the dirty data of one file. The random models can draw each of them.

use std::collections::BTreeMap;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Cached, Contents, to_index};
use crate::disk::contents::medium::CHUNK_BYTES;

/// A *unit* survives or is lost as a whole. It is a page on ext4, and otherwise a sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::disk) enum Fate {
    Kept,
    Lost,
    /// The length survives, and the data does not.
    OnlyLength,
    /// The overwritten units survive, and the length does not.
    OnlyOverwrites,
    /// The length survives, with the units whose last write has this number.
    OnlyWrite(u64),
    /// All but those units survives.
    WithoutWrite(u64),
    /// All but the unit with this first dirty sector survives.
    WithoutUnit(u64),
    /// The file is as before this many of its last writes.
    Before(usize),
}

impl Contents {
    /// The fates that lose something. They cover the last `write_count` writes.
    pub(in crate::disk) fn fates(&self, is_ext4: bool, write_count: usize) -> Vec<Fate> {
        let mut writes: BTreeMap<u64, Vec<&[&Cached]>> = BTreeMap::new();
        let dirty = self.dirty_data(0);
        for unit in self.units(&dirty.sectors, is_ext4) {
            writes.entry(last_write(unit)).or_default().push(unit);
        }
        let mut fates = vec![Fate::Lost, Fate::OnlyLength, Fate::OnlyOverwrites];
        fates.extend(writes.keys().next_back().copied().map(Fate::OnlyWrite));
        for (write, units) in writes.iter().rev().take(write_count) {
            fates.push(Fate::WithoutWrite(*write));
            // A store often rewrites a large block for a few changes.
            let mut changed = units.iter().filter(|unit| self.is_changed(unit));
            if units.len() > 1
                && let Some(last) = changed.next_back()
            {
                let chosen = changed.take(write_count.min(UNITS_MAX)).chain([last]);
                fates.extend(chosen.map(|unit| Fate::WithoutUnit(unit[0].sector)));
            }
        }
        fates.extend((1..=self.earlier_lengths().len().min(write_count)).map(Fate::Before));
        fates
    }

    /// On ext4, the loss of each changed page of a long write that [`Self::fates`] leaves out.
    pub(in crate::disk) fn further_page_losses(&self) -> Vec<Fate> {
        let mut writes: BTreeMap<u64, Vec<Fate>> = BTreeMap::new();
        let dirty = self.dirty_data(0);
        for page in self.units(&dirty.sectors, true).filter(|page| self.is_changed(page)) {
            writes.entry(last_write(page)).or_default().push(Fate::WithoutUnit(page[0].sector));
        }
        writes.values().filter_map(|fates| fates.get(UNITS_MAX..fates.len() - 1)).flatten().copied().collect()
    }

    /// The start of the middle one of the pages that a write would change, if it changes several.
    pub(in crate::disk) fn middle_of_changes(&self, offset: u64, bytes: &[u8]) -> Option<u64> {
        let mut old = vec![0; bytes.len()];
        let count = self.read(offset, &mut old);
        let (size, end) = (self.page_range(0).end, offset.checked_add(bytes.len() as u64)?);
        let is_changed = |page: &u64| {
            let part =
                to_index((page * size).max(offset) - offset)..to_index(((page + 1) * size).min(end) - offset);
            old[..count].get(part.clone()) != Some(&bytes[part])
        };
        let changed: Vec<u64> = (offset / size..end.div_ceil(size)).filter(is_changed).collect();
        (changed.len() > 1).then(|| changed[changed.len() / 2] * size)
    }

    /// The length and the dirty sectors that survive, in order.
    pub(in crate::disk) fn surviving(&self, fate: Fate, is_ext4: bool) -> (u64, Vec<&Cached>) {
        let dirty = self.dirty_data(if let Fate::Before(count) = fate { count } else { 0 });
        let stored_len = if is_ext4 { self.durable_len } else { self.len_least };
        let len = if matches!(fate, Fate::Lost | Fate::OnlyOverwrites) {
            stored_len
        } else {
            stored_len.max(dirty.len)
        };
        match fate {
            Fate::Kept => {
                return (
                    len,
                    dirty
                        .sectors
                        .into_iter()
                        .filter(|it| it.sector * (self.sector_bytes as u64) < len)
                        .collect(),
                );
            }
            Fate::Lost | Fate::OnlyLength => return (len, Vec::new()),
            _ => {}
        }
        let mut sectors = Vec::new();
        // Adjacent new pages that were written in order share an extent, which loses only its end.
        let mut gap: Option<&Cached> = None;
        for unit in self.units(&dirty.sectors, is_ext4) {
            let (first, page) = (unit[0], self.page_of(unit[0].sector));
            let is_new = || self.is_unwritten(page);
            let is_chosen = match fate {
                Fate::OnlyOverwrites => !is_new(),
                Fate::OnlyWrite(write) => last_write(unit) == write,
                Fate::WithoutWrite(write) => last_write(unit) != write,
                Fate::WithoutUnit(sector) => first.sector != sector,
                _ => true,
            };
            let follows_gap = gap
                .is_some_and(|it| self.page_of(it.sector) + 1 == page && it.first_write <= first.first_write);
            if is_chosen && !(follows_gap && is_new()) && self.page_range(page).start < len {
                sectors.extend(unit);
            } else if is_new() {
                gap = Some(first);
            }
        }
        (len, sectors)
    }

    /// The ranges of unsynced bytes that are lost, and those that survive.
    pub(in crate::disk) fn lost_and_kept(&self, fate: Fate, is_ext4: bool) -> [Vec<Range<u64>>; 2] {
        let (len, kept) = self.surviving(fate, is_ext4);
        let size = self.sector_bytes as u64;
        let mut ranges: [Vec<Range<u64>>; 2] = Default::default();
        for cached in self.dirty_data(0).sectors {
            let range = cached.sector * size..self.len.min((cached.sector + 1) * size);
            let index = kept.binary_search_by_key(&cached.sector, |it| it.sector);
            let is_kept = range.end <= len && index.is_ok_and(|index| kept[index].bytes == cached.bytes);
            let ranges = &mut ranges[usize::from(is_kept)];
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => {
                    // The sector can begin with bytes that were synced, or that an earlier writeback has saved.
                    let earlier = index.ok().filter(|_| !is_kept).map(|index| kept[index].bytes.clone());
                    let limit = if earlier.is_some() {
                        to_index(len.saturating_sub(range.start))
                    } else {
                        cached.written.start
                    };
                    let stored = earlier.unwrap_or_else(|| self.on_medium(cached.sector));
                    let equal =
                        stored.iter().zip(&cached.bytes).take(limit).take_while(|(old, new)| old == new);
                    ranges.extend(
                        Some(range.start + equal.count() as u64..range.end).filter(|it| !it.is_empty()),
                    );
                }
            }
        }
        ranges
    }

    /// The length after a power cut, and a hash of the bytes. The hash is 0 if all of them are zeros.
    pub(in crate::disk) fn digest_after(&self, fate: Fate, is_ext4: bool) -> (u64, u64) {
        let (len, sectors) = self.surviving(fate, is_ext4);
        let size = self.sector_bytes as u64;
        let hash_of = |sector: u64, bytes: &[u8]| {
            let bytes = &bytes[..to_index(len.saturating_sub(sector * size).min(size))];
            if bytes.iter().all(|byte| *byte == 0) { 0 } else { xxh3_64_with_seed(bytes, sector) }
        };
        let mut hash = 0;
        for cached in &sectors {
            let compute = || hash_of(cached.sector, &cached.bytes);
            hash ^=
                if (cached.sector + 1) * size <= len { *cached.hash.get_or_init(compute) } else { compute() };
        }
        let (whole, mut buffer) = (0..len, vec![0; self.sector_bytes]);
        for start in self.media.chunks_in(&whole).map(|chunk| chunk * CHUNK_BYTES) {
            for sector in self.sectors_in(&(start..len.min(start + CHUNK_BYTES))) {
                if sectors.binary_search_by_key(&sector, |cached| cached.sector).is_err() {
                    self.read_medium(sector * size, &mut buffer);
                    hash ^= hash_of(sector, &buffer);
                }
            }
        }
        (len, hash)
    }

    fn is_changed(&self, unit: &[&Cached]) -> bool {
        unit.iter().any(|it| it.bytes != self.on_medium(it.sector))
    }

    fn units<'a, 'b>(
        &self,
        sectors: &'a [&'b Cached],
        is_ext4: bool,
    ) -> impl Iterator<Item = &'a [&'b Cached]> {
        sectors.chunk_by(move |one, next| is_ext4 && self.page_of(one.sector) == self.page_of(next.sector))
    }
}

fn last_write(unit: &[&Cached]) -> u64 {
    unit.iter().map(|cached| cached.last_write).max().unwrap_or(0)
}

/// Of a long write, [`Contents::fates`] loses only this many first units and the last one alone.
const UNITS_MAX: usize = 16;
