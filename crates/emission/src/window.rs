//! The deduplication window: which numbers of a producer were emitted.

use std::collections::BTreeMap;

use samestep_replay_traits::Index;

use crate::change::DecodeError;
use crate::wire::{WireReader, put_number};

/// The emitted numbers of one producer: all above `forgotten` and up to `last`, except those in `gaps`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Window {
    /// The highest number that was emitted.
    pub(crate) last: u64,
    /// Index of the entry of the most recent event; 0 if it precedes the upgrade record.
    pub(crate) commit: Index,
    /// Up to this number, it is unknown whether a number outside `gaps` was emitted.
    pub(crate) forgotten: u64,
    /// First and last number of each range below `last` that was not emitted. The ranges do not touch.
    pub(crate) gaps: BTreeMap<u64, u64>,
}

/// The status of the event with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NumberStatus {
    NotEmitted,
    Emitted,
    /// The number is below the window, so it is unknown whether its event was emitted.
    Forgotten,
    /// The old rules count the event as emitted, but it may never have arrived.
    PossiblyLost,
}

impl Window {
    #[inline]
    pub(crate) fn status(&self, number: u64) -> NumberStatus {
        if number > self.last || self.gap_around(number).is_some() {
            NumberStatus::NotEmitted
        } else if number > self.forgotten {
            NumberStatus::Emitted
        } else {
            NumberStatus::Forgotten
        }
    }

    #[inline]
    pub(crate) fn handle_emitted(&mut self, number: u64, commit: Index) {
        self.commit = commit;
        if number > self.last {
            if number - 1 > self.last {
                self.gaps.insert(self.last + 1, number - 1);
            }
            self.last = number;
        } else if let Some((first, last)) = self.gap_around(number) {
            if first < number {
                self.gaps.insert(first, number - 1);
            } else {
                self.gaps.remove(&first);
            }
            if number < last {
                self.gaps.insert(number + 1, last);
            }
        }
        if self.gaps.len() > GAPS_MAX
            && let Some((_, last)) = self.gaps.pop_first()
        {
            self.forgotten = self.forgotten.max(last);
        }
    }

    /// Appends all fields except `last`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, self.forgotten);
        put_number(out, self.gaps.len() as u64);
        let mut before = 0;
        for (&first, &last) in &self.gaps {
            put_number(out, first - before);
            put_number(out, last - first);
            before = last;
        }
        put_number(out, self.commit.get());
    }

    /// Reads what [`Self::encode`] wrote, in a snapshot that ends at entry `applied`.
    pub(crate) fn decode(
        reader: &mut WireReader<'_>,
        last: u64,
        applied: Index,
    ) -> Result<Self, DecodeError> {
        let (forgotten, count) = (reader.number()?, reader.number()?);
        DecodeError::check("window", forgotten <= last && count <= GAPS_MAX as u64)?;
        let (mut gaps, mut before) = (BTreeMap::new(), 0_u64);
        for _ in 0..count {
            let distance = reader.number()?;
            let first = before.saturating_add(distance);
            let end = first.saturating_add(reader.number()?);
            DecodeError::check("gap", distance > u64::from(before > 0) && end < last)?;
            gaps.insert(first, end);
            before = end;
        }
        let commit = Index::new(reader.number()?);
        DecodeError::check("window", commit <= applied)?;
        Ok(Self { last, commit, forgotten, gaps })
    }

    fn gap_around(&self, number: u64) -> Option<(u64, u64)> {
        let (&first, &last) = self.gaps.range(..=number).next_back()?;
        (number <= last).then_some((first, last))
    }
}

/// Maximum number of gaps per producer. An event opens at most one gap, so this many events may be in flight in any
/// order. The value decides which events are emitted: only a new upgrade record may change it.
const GAPS_MAX: usize = 1 << 16;
