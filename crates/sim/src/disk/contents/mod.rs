//! The bytes of one file: the medium, and a cache of sectors that were written but not synced.

mod fate;
mod medium;
mod range_set;
mod undo;
mod writeback;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::disk::contents::medium::{CHUNK_BYTES, Media};

pub(super) use fate::Fate;
pub(super) use range_set::RangeSet;
pub(super) use undo::Undo;
use writeback::DirtyPages;

/// The contents of a file, as the program sees them and as they are on the medium.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    sector_bytes: usize,
    media: Media,
    /// The durable length. The medium has only zeros beyond it.
    durable_len: u64,
    len: u64,
    /// The smallest length since the last sync.
    len_least: u64,
    /// The length at the last writeback, or after a later truncation. A journal can make a greater one durable.
    written_len: u64,
    /// The steps by which the length grew at once since the last sync, in order. The file never had a length within
    /// one.
    jumps: Vec<Range<u64>>,
    /// Bytes of the medium from this offset on were truncated since the last sync, and read as zeros. A multiple of the
    /// sector size.
    cut_from: u64,
    /// Cached sectors, by number.
    cached: BTreeMap<u64, Cached>,
    /// Numbers of the unreadable sectors on the medium, in order.
    bad: Vec<u64>,
    /// Length up to which space is allocated on the device.
    allocated: u64,
    /// The largest `allocated` before a truncation since the last sync.
    allocated_before_cut: u64,
    /// Length up to which the program has reserved blocks, so that the file has no holes there.
    preallocated: u64,
    /// The pages that were written. The others are holes, or preallocated.
    data_pages: RangeSet,
    /// The pages of zeros that count as holes, although they keep their space. A power cut forgets them.
    punched: RangeSet,
    pages: Box<DirtyPages>,
}

/// A durable file without its bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Shape {
    len: u64,
    allocated: u64,
    #[serde(default)]
    preallocated: u64,
    data_pages: RangeSet,
}

/// A sector that was written, but is not on the medium yet, or never will be.
#[derive(Clone, Debug)]
pub(super) struct Cached {
    pub(super) sector: u64,
    pub(super) bytes: Box<[u8]>,
    /// Number of the earliest write that made the sector differ from the medium.
    pub(super) first_write: u64,
    /// Number of the last write to the sector. A crash first treats sectors with the same last write as a group.
    pub(super) last_write: u64,
    pub(super) effect: WriteEffect,
    /// Bytes that were replaced since the sector was read from the medium. If there are gaps between them, some are
    /// missing here.
    written: Range<usize>,
    /// The hash of `bytes`, once an enumeration of crashes has needed it.
    hash: OnceLock<u64>,
}

/// What happens to a cached sector when it is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteEffect {
    /// It is written to the medium.
    Written,
    /// One bit, counted from the start of the sector, is flipped on the way.
    Flipped { bit: u64 },
    /// It is never written, and the sync reports success.
    Phantom,
    /// It is written this many sectors further on, wrapping around at the end of the file.
    Misdirected { sectors: u64 },
    /// A sync of it failed. It is not written unless the program changes it again.
    Lost,
}

/// A sector that a sync removed from the cache.
#[derive(Debug)]
pub(super) struct Flushed {
    pub(super) sector: u64,
    pub(super) bytes: Box<[u8]>,
    pub(super) effect: WriteEffect,
    /// Bytes of the sector that writes replaced. The others may be those of the medium.
    pub(super) written: Range<usize>,
}

/// The dirty data that a sync or a writeback takes.
#[derive(Debug)]
pub(super) struct Covered {
    /// The number of the last write.
    pub(super) write: u64,
    /// The numbers of the sectors. They form whole pages.
    sectors: Range<u64>,
}

impl Covered {
    pub(super) const ALL: Self = Self { write: u64::MAX, sectors: 0..u64::MAX };
}

impl Contents {
    pub(super) fn new(sector_bytes: usize) -> Self {
        Self {
            sector_bytes,
            media: Media::default(),
            durable_len: 0,
            len: 0,
            len_least: 0,
            written_len: 0,
            jumps: Vec::new(),
            cut_from: u64::MAX,
            cached: BTreeMap::new(),
            bad: Vec::new(),
            allocated: 0,
            allocated_before_cut: 0,
            preallocated: 0,
            data_pages: RangeSet::default(),
            punched: RangeSet::default(),
            pages: Box::default(),
        }
    }

    /// A file whose `bytes` are on the medium.
    pub(super) fn durable(sector_bytes: usize, bytes: &[u8]) -> Self {
        let len = bytes.len() as u64;
        let mut data_pages = RangeSet::default();
        data_pages.insert(0..len);
        let shape = Shape { len, allocated: len, preallocated: 0, data_pages };
        Self::from_parts(sector_bytes, shape, [(0, bytes)].into_iter())
    }

    pub(super) fn shape(&self) -> Shape {
        Shape {
            len: self.len,
            allocated: self.allocated,
            preallocated: self.preallocated,
            data_pages: self.data_pages.clone(),
        }
    }

    /// A durable file with these bytes at their offsets.
    pub(super) fn from_parts<'a>(
        sector_bytes: usize,
        Shape { len, allocated, preallocated, data_pages }: Shape,
        parts: impl Iterator<Item = (u64, &'a [u8])>,
    ) -> Self {
        let mut media = Media::default();
        for (offset, bytes) in parts {
            media.write(offset, bytes);
        }
        Self {
            media,
            durable_len: len,
            len,
            len_least: len,
            written_len: len,
            allocated,
            preallocated,
            data_pages,
            ..Self::new(sector_bytes)
        }
    }

    /// A file that has the bytes of this one on the medium. The two share them until one is written.
    pub(super) fn durable_copy(&self, sector_bytes: usize) -> Self {
        let mut media = self.media.clone();
        media.truncate(self.cut_from);
        for cached in self.cached.values() {
            media.write(cached.sector * self.sector_bytes as u64, &cached.bytes);
        }
        Self { media, ..Self::from_parts(sector_bytes, self.shape(), std::iter::empty()) }
    }

    /// Writes `bytes` at `offset` into the cache, and extends the file if needed. `write` is the number of the write.
    pub(super) fn write(
        &mut self,
        offset: u64,
        bytes: &[u8],
        write: u64,
        effect: WriteEffect,
        pool: &mut BufferPool,
    ) {
        self.put(offset, bytes, write, effect, pool);
        self.jump_to(offset);
        let end = offset + bytes.len() as u64;
        self.len = self.len.max(end);
        // The file may be longer, with a hole at its end that takes no space.
        self.allocated = self.allocated.max(end);
        let page_bytes = self.page_bytes();
        let pages = offset - offset % page_bytes..end.next_multiple_of(page_bytes);
        self.punched.remove(&pages);
        self.data_pages.insert(pages);
    }

    /// Truncates the file, or extends it with zeros. Moves the buffers of truncated sectors to `pool`.
    pub(super) fn set_len(&mut self, len: u64, write: u64, pool: &mut BufferPool) {
        if len == self.len {
            // This frees the blocks that were reserved beyond the end.
            self.allocated = self.allocated.min(len);
            self.preallocated = self.preallocated.min(len);
        }
        if len < self.len {
            let size = self.sector_bytes as u64;
            let end_of_sector = len.next_multiple_of(size);
            if !len.is_multiple_of(size) {
                // The rest of the last sector becomes zeros, like all bytes beyond the end.
                let zeros = vec![0; to_index(end_of_sector.min(self.len) - len)];
                self.put(len, &zeros, write, WriteEffect::Written, pool);
            }
            let removed = self.cached.split_off(&(end_of_sector / size));
            for cached in removed.into_values() {
                pool.give(cached.bytes);
            }
            self.data_pages.remove(&(len.next_multiple_of(self.page_bytes())..u64::MAX));
            self.cut_from = self.cut_from.min(end_of_sector);
            self.allocated_before_cut = self.allocated_before_cut.max(self.allocated);
            self.allocated = self.allocated.min(len);
            self.preallocated = self.preallocated.min(len);
            self.jumps.truncate(self.jumps.partition_point(|jump| jump.start < len));
            if let Some(last) = self.jumps.last_mut() {
                last.end = last.end.min(len);
            }
        }
        self.jump_to(len);
        self.len = len;
        self.len_least = self.len_least.min(len);
        self.written_len = self.written_len.min(len);
    }

    /// Allocates space on the device for all bytes before `len`.
    pub(super) fn reserve(&mut self, len: u64) {
        self.allocated = self.allocated.max(len);
        self.preallocated = self.preallocated.max(len);
        self.punched.remove(&(0..len.next_multiple_of(self.page_bytes())));
    }

    /// The bytes that are not in holes.
    pub(super) fn extents(&self) -> RangeSet {
        let mut extents = self.data_pages.clone();
        extents.remove(&(self.len..u64::MAX));
        extents.insert(0..self.preallocated);
        self.punched.iter().for_each(|hole| extents.remove(&hole));
        extents
    }

    /// Turns the whole pages of zeros in a range into holes. The caller has written zeros over its data.
    pub(super) fn punch(&mut self, range: &Range<u64>) {
        let size = self.page_bytes();
        let pages = range.start.next_multiple_of(size)..range.end / size * size;
        self.punched.insert(pages.clone());
        // Another thread may have written since.
        let mut bytes = vec![0; to_index(size)];
        for data in self.data_pages.iter() {
            for page in (data.start.max(pages.start)..data.end.min(pages.end)).step_by(bytes.len()) {
                let bytes = &mut bytes[..to_index(size.min(self.len.saturating_sub(page)))];
                self.read(page, bytes);
                if bytes.iter().any(|byte| *byte != 0) {
                    self.punched.remove(&(page..page + size));
                }
            }
        }
    }

    /// The whole pages that overlap `range` and have no block: holes, and pages beyond the end.
    pub(super) fn pages_without_blocks(&self, range: &Range<u64>) -> Vec<Range<u64>> {
        let size = self.page_bytes();
        let start = (range.start / size * size).max(self.preallocated.next_multiple_of(size));
        let gaps = self.data_pages.gaps(start..range.end.next_multiple_of(size)).into_iter();
        gaps.map(|gap| gap.start.next_multiple_of(size)..gap.end).filter(|gap| !gap.is_empty()).collect()
    }

    /// The data of a sync that follows write number `write`. Without a range of bytes, it covers the whole file.
    pub(super) fn covered_by(&self, write: u64, range: Option<&Range<u64>>) -> Covered {
        let size = self.page_bytes();
        let sectors = range.map_or(Covered::ALL.sectors, |range| {
            if range.is_empty() {
                0..0
            } else {
                self.sectors_in(&(range.start / size * size..range.end.next_multiple_of(size)))
            }
        });
        Covered { write, sectors }
    }

    /// Removes the `covered` sectors from the cache, in order. The caller must put
    /// them on the medium with [`Self::persist`]. Makes the length durable.
    pub(super) fn flush(&mut self, covered: &Covered, flushed: &mut Vec<Flushed>) {
        self.make_length_durable();
        self.written_len = self.len;
        self.cached.retain(|_, cached| {
            let is_flushed = cached.first_write <= covered.write
                && covered.sectors.contains(&cached.sector)
                && cached.effect != WriteEffect::Lost;
            if is_flushed {
                flushed.push(cached.take_flushed());
            }
            !is_flushed
        });
    }

    /// Marks the sectors that [`Self::flush`] would remove as lost, and returns their byte ranges.
    pub(super) fn lose(&mut self, write: u64) -> Vec<Range<u64>> {
        self.pages.log.clear();
        let mut lost = RangeSet::default();
        for cached in self.cached.values_mut() {
            if cached.first_write <= write && cached.effect != WriteEffect::Lost {
                cached.effect = WriteEffect::Lost;
                lost.insert(sector_range(cached.sector, self.sector_bytes));
            }
        }
        lost.iter().collect()
    }

    /// Number of pages of which [`Self::lose`] would lose a sector.
    pub(super) fn dirty_pages(&self, write: u64) -> u32 {
        let dirty =
            self.cached.values().filter(|it| it.first_write <= write && it.effect != WriteEffect::Lost);
        let pages: BTreeSet<u64> = dirty.map(|cached| self.page_of(cached.sector)).collect();
        u32::try_from(pages.len()).unwrap_or(u32::MAX)
    }

    /// The bytes that were appended since the last writeback.
    pub(super) fn unsynced_tail(&self) -> Option<Range<u64>> {
        (self.len > self.written_len).then_some(self.written_len..self.len)
    }

    /// Prepares write number `write`. Linux writes back whole pages, so that saves the lost sectors beside it.
    pub(super) fn dirty_lost_pages(&mut self, range: &Range<u64>, write: u64) {
        let page_bytes = self.page_bytes();
        let sectors =
            self.sectors_in(&(range.start / page_bytes * page_bytes..range.end.next_multiple_of(page_bytes)));
        for (_, cached) in self.cached.range_mut(sectors).filter(|(_, it)| it.effect == WriteEffect::Lost) {
            cached.effect = WriteEffect::Written;
            cached.first_write = write;
            cached.last_write = write;
        }
    }

    /// Changes a byte in the cache and on the medium, wherever it has the value `from`.
    pub(super) fn replace_byte(&mut self, offset: u64, [from, to]: [u8; 2]) {
        let size = self.sector_bytes as u64;
        let cached = self.cached.get_mut(&(offset / size)).map(|cached| {
            cached.hash.take();
            &mut cached.bytes[to_index(offset % size)]
        });
        if let Some(byte) = cached.filter(|byte| **byte == from) {
            *byte = to;
        }
        let mut stored = [0];
        self.read_medium(offset, &mut stored);
        if stored == [from] {
            self.media.write(offset, &[to]);
        }
    }

    /// Removes lost sectors from the cache, so that reads return the bytes on the medium again.
    pub(super) fn forget_lost(&mut self) {
        self.cached.retain(|_, cached| cached.effect != WriteEffect::Lost);
    }

    /// Writes a sector to the medium, and makes it readable again. Returns whether the bytes changed.
    pub(super) fn persist(&mut self, sector: u64, bytes: &[u8]) -> bool {
        if let Ok(index) = self.bad.binary_search(&sector) {
            self.bad.remove(index);
        }
        self.media.write(sector * self.sector_bytes as u64, bytes)
    }

    /// Flips one bit on the medium if the program reads that sector from the medium. Returns whether it did.
    pub(super) fn flip_durable(&mut self, bit: u64) -> bool {
        let sector = bit / 8 / self.sector_bytes as u64;
        if self.cached.contains_key(&sector) || bit / 8 >= self.cut_from.min(self.durable_len) {
            return false;
        }
        self.media.flip(bit)
    }

    /// Makes a sector of the medium unreadable.
    pub(super) fn make_unreadable(&mut self, sector: u64) {
        if let Err(index) = self.bad.binary_search(&sector) {
            self.bad.insert(index, sector);
        }
    }

    /// Reads from `offset` into the start of `out`, up to the end of the file. Returns the number of bytes.
    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> usize {
        let count = to_index(self.len.saturating_sub(offset)).min(out.len());
        let out = &mut out[..count];
        self.read_medium(offset, out);
        let size = self.sector_bytes as u64;
        let end = offset + count as u64;
        for cached in self.cached_in(&(offset..end)) {
            let start = cached.sector * size;
            let (from, to) = (start.max(offset), (start + size).min(end));
            out[to_index(from - offset)..to_index(to - offset)]
                .copy_from_slice(&cached.bytes[to_index(from - start)..to_index(to - start)]);
        }
        count
    }

    /// The parts of `range` that are not all zeros, with their offsets. Equal bytes give equal parts, and holes cost no
    /// time.
    pub(super) fn data(&self, range: &Range<u64>) -> impl Iterator<Item = (u64, Vec<u8>)> {
        let Range { start, end } = *range;
        let cached =
            self.cached_in(range).map(|cached| cached.sector * self.sector_bytes as u64 / CHUNK_BYTES);
        let chunks: BTreeSet<u64> = self.media.chunks_in(range).chain(cached).collect();
        chunks.into_iter().filter_map(move |chunk| {
            let offset = start.max(chunk * CHUNK_BYTES);
            let mut bytes = vec![0; to_index(end.min((chunk + 1) * CHUNK_BYTES).saturating_sub(offset))];
            self.read(offset, &mut bytes);
            bytes.iter().any(|byte| *byte != 0).then_some((offset, bytes))
        })
    }

    /// The offsets of the aligned windows that may have data or an unreadable sector.
    pub(super) fn used_windows(&self, window_bytes: u64) -> BTreeSet<u64> {
        let sector_bytes = self.sector_bytes as u64;
        assert!(
            window_bytes.is_multiple_of(CHUNK_BYTES.max(sector_bytes)),
            "a window must split no chunk or sector"
        );
        let file = 0..self.len;
        let sectors = self.cached.keys().chain(&self.bad).map(|sector| sector * sector_bytes);
        let offsets = self.media.chunks_in(&file).map(|chunk| chunk * CHUNK_BYTES).chain(sectors);
        offsets.filter(|offset| file.contains(offset)).map(|offset| offset - offset % window_bytes).collect()
    }

    /// Whether a read of the range would need an unreadable sector.
    pub(super) fn is_bad(&self, range: Range<u64>) -> bool {
        let size = self.sector_bytes as u64;
        let first = self.bad.partition_point(|sector| (sector + 1) * size <= range.start);
        self.bad[first..]
            .iter()
            .take_while(|sector| *sector * size < range.end)
            .any(|sector| !self.cached.contains_key(sector) && *sector * size < self.cut_from)
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    /// Number of sectors on the medium.
    pub(super) fn media_sectors(&self) -> u64 {
        self.media.end().min(self.cut_from) / self.sector_bytes as u64
    }

    /// The length and the cached sectors, for the decisions of a power cut. [`Self::after_crash`] applies these
    /// decisions.
    pub(super) fn crash_parts(&self) -> CrashParts<'_> {
        CrashParts {
            durable_len: self.durable_len,
            len: self.len,
            len_least: self.len_least,
            cached: &self.cached,
        }
    }

    /// The length nearest to `len` that a crash can leave. An append can be torn, but a `set_len` is atomic.
    pub(super) fn possible_len(&self, len: u64) -> u64 {
        match self.jumps.get(self.jumps.partition_point(|jump| jump.end <= len)) {
            Some(jump) if jump.start < len => {
                if len - jump.start < jump.end - len {
                    jump.start
                } else {
                    jump.end
                }
            }
            _ => len,
        }
    }

    /// Applies a power cut: the file has length `len`, and these `sectors` are written to the medium. If `is_cut_lost`,
    /// bytes that were truncated since the last sync come back.
    pub(super) fn after_crash(&mut self, len: u64, is_cut_lost: bool, sectors: Vec<(u64, Box<[u8]>)>) {
        if is_cut_lost {
            self.allocated = self.allocated.max(self.allocated_before_cut);
            self.preallocated = self.preallocated.max(self.allocated_before_cut);
        } else {
            self.apply_cut();
        }
        self.allocated_before_cut = 0;
        self.cut_from = u64::MAX;
        self.punched = RangeSet::default();
        self.cached.clear();
        self.jumps.clear();
        for (sector, bytes) in sectors {
            self.persist(sector, &bytes);
        }
        self.media.truncate(len);
        self.data_pages.remove(&(len.next_multiple_of(self.page_bytes())..u64::MAX));
        (self.len, self.durable_len, self.len_least, self.allocated) =
            (len, len, len, self.allocated.min(len));
        self.written_len = len;
        self.preallocated = self.preallocated.min(len);
    }

    /// The bytes of `sector` on the medium. Truncated bytes are zeros.
    pub(super) fn on_medium(&self, sector: u64) -> Box<[u8]> {
        let mut bytes: Box<[u8]> = vec![0; self.sector_bytes].into();
        self.read_medium(sector * self.sector_bytes as u64, &mut bytes);
        bytes
    }

    /// The bytes of `sector` on the medium, as they were before truncations since the last sync.
    pub(super) fn before_cut(&self, sector: u64) -> Box<[u8]> {
        let mut bytes: Box<[u8]> = vec![0; self.sector_bytes].into();
        self.media.read(sector * self.sector_bytes as u64, &mut bytes);
        bytes
    }

    fn put(&mut self, offset: u64, bytes: &[u8], write: u64, effect: WriteEffect, pool: &mut BufferPool) {
        let size = self.sector_bytes as u64;
        let mut rest = bytes;
        let mut at = offset;
        while !rest.is_empty() {
            let (sector, within) = (at / size, to_index(at % size));
            let count = rest.len().min(self.sector_bytes - within);
            let cached = self.cache(sector, write, pool);
            cached.bytes[within..within + count].copy_from_slice(&rest[..count]);
            cached.written = joined(&cached.written, within..within + count);
            cached.last_write = write;
            cached.effect = effect;
            cached.hash.take();
            rest = &rest[count..];
            at += count as u64;
        }
    }

    /// Returns the sector in the cache. If it is not there, reads it from the medium first.
    fn cache(&mut self, sector: u64, write: u64, pool: &mut BufferPool) -> &mut Cached {
        let cached = self.cached.entry(sector).or_insert_with(|| {
            let mut bytes = pool.take(self.sector_bytes);
            self.media.read_below(self.cut_from, sector * self.sector_bytes as u64, &mut bytes);
            Cached {
                sector,
                bytes,
                first_write: write,
                last_write: write,
                effect: WriteEffect::Written,
                written: 0..0,
                hash: OnceLock::new(),
            }
        });
        // A lost sector must be written again as a whole, so it counts from this write on. Otherwise the earliest write
        // counts, because writes can complete out of order.
        cached.first_write =
            if cached.effect == WriteEffect::Lost { write } else { cached.first_write.min(write) };
        cached
    }

    /// The cached sectors that overlap `range`.
    fn cached_in(&self, range: &Range<u64>) -> impl Iterator<Item = &Cached> + use<'_> {
        self.cached.range(self.sectors_in(range)).map(|(_, cached)| cached)
    }

    /// The numbers of the sectors that overlap `range`.
    fn sectors_in(&self, range: &Range<u64>) -> Range<u64> {
        let size = self.sector_bytes as u64;
        if range.is_empty() { 0..0 } else { range.start / size..range.end.div_ceil(size) }
    }

    fn read_medium(&self, offset: u64, out: &mut [u8]) {
        self.media.read_below(self.cut_from, offset, out);
    }

    fn jump_to(&mut self, len: u64) {
        if len > self.len {
            self.jumps.push(self.len..len);
        }
    }

    fn make_length_durable(&mut self) {
        self.jumps.clear();
        self.apply_cut();
        (self.durable_len, self.len_least, self.allocated_before_cut) = (self.len, self.len, 0);
    }

    fn apply_cut(&mut self) {
        self.media.truncate(self.cut_from);
        let size = self.sector_bytes as u64;
        let cut_from = self.cut_from;
        self.bad.retain(|sector| sector * size < cut_from);
        self.cut_from = u64::MAX;
    }
}

impl Cached {
    /// Whether a fault keeps the sector from its offset on the medium.
    pub(super) fn is_stuck(&self) -> bool {
        matches!(self.effect, WriteEffect::Lost | WriteEffect::Phantom | WriteEffect::Misdirected { .. })
    }

    fn take_flushed(&mut self) -> Flushed {
        let bytes = std::mem::take(&mut self.bytes);
        Flushed { sector: self.sector, bytes, effect: self.effect, written: self.written.clone() }
    }
}

/// See [`Contents::crash_parts`].
#[derive(Debug)]
pub(super) struct CrashParts<'a> {
    pub(super) durable_len: u64,
    pub(super) len: u64,
    /// The smallest length since the last sync. It is below the durable length if the file was truncated.
    pub(super) len_least: u64,
    pub(super) cached: &'a BTreeMap<u64, Cached>,
}

/// Buffers of sectors, for reuse.
#[derive(Debug, Default)]
pub(super) struct BufferPool(Vec<Box<[u8]>>);

impl BufferPool {
    pub(super) fn take(&mut self, len: usize) -> Box<[u8]> {
        self.0.pop().filter(|bytes| bytes.len() == len).unwrap_or_else(|| vec![0; len].into())
    }

    pub(super) fn give(&mut self, bytes: Box<[u8]>) {
        if self.0.len() < SPARE_MAX {
            self.0.push(bytes);
        }
    }
}

/// Both ranges as one if there is no gap between them. Otherwise the longer one.
fn joined(one: &Range<usize>, other: Range<usize>) -> Range<usize> {
    if one.start <= other.end && other.start <= one.end {
        one.start.min(other.start)..one.end.max(other.end)
    } else if other.len() > one.len() {
        other
    } else {
        one.clone()
    }
}

/// The byte range of a sector.
pub(super) fn sector_range(sector: u64, sector_bytes: usize) -> Range<u64> {
    let size = sector_bytes as u64;
    sector * size..(sector + 1) * size
}

/// Lengths fit in a `usize`, because files are in memory. An offset that does not fit is beyond the end of every file.
fn to_index(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

/// Maximum number of spare buffers: 4 MiB with sectors of 4 KiB.
const SPARE_MAX: usize = 1024;
