//! The live entries of one segment and their offsets, as its frames define them.

use std::collections::BTreeSet;
use std::ops::Range;

use samestep_replay_traits::Index;

use crate::error::DamageKind;
use crate::format::frame::{FrameHeader, Kind};
use crate::format::{ALIGN, to_u64};

/// A small record that belongs to a numbered slot, for example the `HardState` of a Raft node. The log keeps the last
/// state record of each slot, even if it prunes all entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRecord {
    /// A number that the caller stores with the record, for example the commit index. The log does not interpret it.
    pub index: Index,
    /// A second number that the caller stores with the record, for example the term. The log does not interpret it.
    pub aux: u64,
    /// The content of the record. At most 64 KiB.
    pub payload: Vec<u8>,
}

impl StateRecord {
    pub(crate) fn new(header: &FrameHeader, payload: &[u8]) -> Self {
        Self { index: Index::new(header.index), aux: header.aux, payload: payload.to_vec() }
    }
}

/// A mark in the log: the caller has a snapshot of the state after entry `index`. The last mark survives every rotation
/// and prune. If an entry that the snapshot covers is truncated, the mark is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMark {
    /// Last entry that the snapshot covers.
    pub index: Index,
    /// A number that the caller stores with the mark, for example the term of entry `index`. The log does not interpret
    /// it.
    pub aux: u64,
    /// Bytes that the caller stores with the mark, for example the location of the snapshot. At most 64 KiB.
    pub payload: Vec<u8>,
}

impl SnapshotMark {
    pub(crate) fn new(header: &FrameHeader, payload: &[u8]) -> Self {
        Self { index: Index::new(header.index), aux: header.aux, payload: payload.to_vec() }
    }
}

/// Offsets of the live entries of one segment, with one element per index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentIndex {
    first_index: Index,
    /// In units of 8 bytes.
    offsets: Vec<u32>,
    truncates: bool,
    /// The first index of each truncation, also of those that were undone. Dead entries lie only before these.
    breaks: BTreeSet<Index>,
}

/// The live entries of a range, as runs without dead entries between them. Oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Runs(Vec<Run>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Index,
    /// The offset of its first entry. Earlier entries with an index of the run are dead.
    pub(crate) offset: u64,
    /// The offset of the live entry before it, or 0.
    pub(crate) previous: u64,
}

impl Runs {
    /// The run that has the entry `index`, which must be in the range.
    pub(crate) fn of(&self, index: Index) -> Run {
        self.0[self.0.partition_point(|run| run.first <= index) - 1]
    }
}

impl SegmentIndex {
    pub(crate) fn new(first_index: Index) -> Self {
        Self::from_offsets(first_index, Vec::new())
    }

    pub(crate) fn with_capacity(first_index: Index, entries: usize) -> Self {
        Self::from_offsets(first_index, Vec::with_capacity(entries))
    }

    pub(crate) fn from_offsets(first_index: Index, offsets: Vec<u32>) -> Self {
        Self { first_index, offsets, truncates: false, breaks: BTreeSet::new() }
    }

    /// Applies the frame at `offset`. Entries must have consecutive indices, and a truncation must begin inside the
    /// segment.
    pub(crate) fn apply(&mut self, offset: u64, header: &FrameHeader) -> Result<(), DamageKind> {
        let index = Index::new(header.index);
        match header.kind {
            Kind::Entry if index == self.next_index() => self.push(offset),
            Kind::Truncate if index >= self.first_index && index < self.next_index() => {
                self.truncate(index);
            }
            Kind::Entry | Kind::Truncate => return Err(DamageKind::Sequence),
            Kind::State | Kind::Snapshot | Kind::Mark | Kind::Pad => {}
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn push(&mut self, offset: u64) {
        self.offsets
            .push(u32::try_from(offset / ALIGN).expect("an offset in a segment must be below 32 GiB"));
    }

    /// Removes the entries from `index` on, and returns their offsets for [`Self::restore`].
    pub(crate) fn truncate(&mut self, index: Index) -> Vec<u32> {
        self.truncates = true;
        self.breaks.insert(index);
        self.offsets.split_off(self.position(index))
    }

    /// Restores the state with `len` entries: drops later ones and appends `removed`.
    pub(crate) fn restore(&mut self, len: usize, removed: &[u32]) {
        self.offsets.truncate(len);
        self.offsets.extend_from_slice(removed);
    }

    pub(crate) fn set_truncates(&mut self, truncates: bool) {
        self.truncates = truncates;
    }

    pub(crate) fn first_index(&self) -> Index {
        self.first_index
    }

    /// Index that the next entry gets.
    pub(crate) fn next_index(&self) -> Index {
        Index::new(self.first_index.get() + to_u64(self.offsets.len()))
    }

    pub(crate) fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Whether the segment holds a truncation, so that some of its entries may be dead.
    pub(crate) fn truncates(&self) -> bool {
        self.truncates
    }

    pub(crate) fn offsets(&self) -> &[u32] {
        &self.offsets
    }

    /// The offset of the live entry `index`.
    #[inline]
    pub(crate) fn offset_of(&self, index: Index) -> Option<u64> {
        let position = usize::try_from(index.get().checked_sub(self.first_index.get())?).ok()?;
        self.offsets.get(position).map(|&offset| u64::from(offset) * ALIGN)
    }

    /// The live entries of `range`.
    pub(crate) fn part(&self, range: &Range<Index>) -> Self {
        let (start, end) = (self.position(range.start), self.position(range.end));
        let offsets = self.offsets[start..end].to_vec();
        Self::from_offsets(range.start, offsets)
    }

    /// The runs of `range`, which must have only live entries. The cost does not depend on their number.
    pub(crate) fn runs(&self, range: &Range<Index>) -> Runs {
        let later = self.breaks.range(range.clone()).copied().filter(|&first| first > range.start);
        let run = |first: Index| Run {
            first,
            offset: self.offset_of(first).expect("the range must have only live entries"),
            previous: first.previous().and_then(|previous| self.offset_of(previous)).unwrap_or(0),
        };
        Runs(std::iter::once(range.start).chain(later).map(run).collect())
    }

    fn position(&self, index: Index) -> usize {
        usize::try_from(index.get() - self.first_index.get())
            .expect("the entries of a segment must fit in memory")
    }
}
