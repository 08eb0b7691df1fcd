//! Evidence that the newest segment has written a sector.
//!
//! A *witness* is a checksum that neither zeros nor stale bytes would match: the two in a frame's header that depend on
//! the segment's key, or that of an end stamp. A disk writes a sector wholly or not at all, so a witness vouches for all
//! bytes of its group in its sector.

use std::ops::Range;

use crate::format::{ALIGN, SECTOR_BYTES, to_usize};

/// The witnesses from the first defect on.
pub(super) struct Witnesses {
    defect_at: u64,
    /// The offset of the last witness of each sector, from that of the defect on. The last sector has one.
    sectors: Vec<Option<u64>>,
}

impl Witnesses {
    pub(super) fn new(defect_at: u64) -> Self {
        Self { defect_at, sectors: Vec::new() }
    }

    /// Adds those of a valid header.
    pub(super) fn add_header(&mut self, offset: u64) {
        self.add(offset);
        self.add(offset + PREV_AT);
    }

    pub(super) fn add(&mut self, offset: u64) {
        let sector = self.sector_of(offset);
        self.sectors.resize(self.sectors.len().max(sector + 1), None);
        self.sectors[sector] = self.sectors[sector].max(Some(offset));
    }

    /// Whether each sector of `bytes` has a witness, and one follows them. A write that stopped early has none there.
    pub(super) fn surround(&self, bytes: Range<u64>) -> bool {
        let sectors = self.sectors.get(self.sector_of(bytes.start)..=self.sector_of(bytes.end - 1));
        sectors.is_some_and(|sectors| sectors.iter().all(Option::is_some))
            && self.sectors.last() >= Some(&Some(bytes.end))
    }

    /// Whether all of `bytes` are in one sector, in which a witness follows them.
    pub(super) fn follow_in_sector(&self, bytes: &Range<u64>) -> bool {
        self.sectors.get(self.sector_of(bytes.start)) >= Some(&Some(bytes.end))
    }

    /// The offset up to which the bytes from the defect on cannot be stale.
    pub(super) fn written_end(&self) -> u64 {
        let last = self.sectors.iter().map_while(|witness| *witness).last();
        last.map_or(self.defect_at, |offset| (offset + 1).next_multiple_of(ALIGN))
    }

    fn sector_of(&self, offset: u64) -> usize {
        to_usize(offset / SECTOR_BYTES - self.defect_at / SECTOR_BYTES)
    }
}

/// The offset in a frame's header of the checksum of the frame before.
pub(super) const PREV_AT: u64 = 28;
