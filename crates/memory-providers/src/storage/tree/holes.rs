//! The holes that samestep-guest shows to programs. They take space on the disk like other bytes.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{NodeId, Tree};

/// The numbers of the pages of a file that are holes.
#[derive(Default)]
pub(super) struct Holes(BTreeSet<u64>);

impl Holes {
    /// Records that the file has grown by these bytes.
    pub(super) fn extend(&mut self, range: Range<u64>) {
        self.0.extend(range.start.div_ceil(PAGE_BYTES)..range.end.div_ceil(PAGE_BYTES));
    }

    pub(super) fn fill(&mut self, range: Range<u64>) {
        for page in range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES) {
            self.0.remove(&page);
        }
    }

    pub(super) fn truncate(&mut self, len: u64) {
        self.0.split_off(&len.div_ceil(PAGE_BYTES));
    }

    /// The number of bytes outside of holes, in a file of this length.
    pub(super) fn allocated(&self, len: u64) -> u64 {
        let end = self.0.last().map_or(0, |last| (last + 1) * PAGE_BYTES);
        len.max(end) - self.0.len() as u64 * PAGE_BYTES
    }
}

impl Tree {
    /// The first bytes from `offset` on that are not in a hole. They may exceed the file.
    pub(in crate::storage) fn extent(&mut self, node: NodeId, offset: u64) -> Range<u64> {
        let holes = &self.file_mut(node).holes.0;
        let mut first = offset / PAGE_BYTES;
        while holes.contains(&first) {
            first += 1;
        }
        offset.max(first * PAGE_BYTES)..holes.range(first..).next().map_or(u64::MAX, |hole| hole * PAGE_BYTES)
    }

    /// Turns the whole pages of zeros in a range into holes.
    pub(in crate::storage) fn punch(&mut self, node: NodeId, range: &Range<u64>) {
        let file = self.file_mut(node);
        let wanted = range.start.div_ceil(PAGE_BYTES)..range.end / PAGE_BYTES;
        let pages = (0..).zip(file.bytes.chunks(PAGE_LEN)).filter(|(page, _)| wanted.contains(page));
        file.holes.0.extend(pages.filter(|(_, bytes)| bytes.iter().all(|it| *it == 0)).map(|(page, _)| page));
    }

    /// Gives blocks to all bytes before `len`, which is within the file.
    pub(in crate::storage) fn fill_holes(&mut self, node: NodeId, len: u64) {
        self.file_mut(node).holes.0.retain(|page| page * PAGE_BYTES >= len);
    }
}

const PAGE_LEN: usize = 4096;
const PAGE_BYTES: u64 = PAGE_LEN as u64;
