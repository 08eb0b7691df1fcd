//! Manifests and summaries, as `docs/multilog-format.md` specifies them.

use std::ops::Range;

use bytes::Bytes;
use samestep_wal::{Index, StateRecord};

use crate::location::{Location, RECORD_BYTES_LIMIT};

/// The last record of a group. It describes the entries before it, and all other changes of the group.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The record before the group's entries is a summary.
    pub(crate) follows_summary: bool,
    /// Number of logs that exist after the updates.
    pub(crate) log_count: u64,
    pub(crate) updates: Vec<Update>,
    /// For each entry, the length of its payload in units of 8 bytes, rounded up.
    pub(crate) words: Vec<u32>,
}

/// Facts about one log. Each replaces the same fact of earlier updates.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Update {
    pub(crate) log: u64,
    /// The indices of the log's entries, or `None` if the log is removed.
    pub(crate) indices: Option<Range<u64>>,
    pub(crate) state: StateUpdate,
    /// The entries that have new locations, within `indices`.
    pub(crate) run: Range<u64>,
    /// The run is one corrupt entry, which has no record.
    pub(crate) is_lost: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StateUpdate {
    Keep,
    Replace(Option<Box<StateRecord>>),
}

impl Manifest {
    /// The locations of the entries of all runs, in order, if the manifest is at `position`.
    pub(crate) fn locations(&self, position: u64) -> Vec<Location> {
        let first = position - self.words.len() as u64;
        let mut records = (first..).zip(&self.words).map(|(position, &words)| Location::new(position, words));
        let mut locations = Vec::with_capacity(self.words.len());
        for update in &self.updates {
            for _ in update.run.clone() {
                let next = if update.is_lost { Some(Location::lost(position)) } else { records.next() };
                locations.push(next.expect("each entry of a run must have its size"));
            }
        }
        locations
    }

    /// The size of the entries' records in the write-ahead log.
    pub(crate) fn entry_bytes(&self) -> u64 {
        self.words.iter().map(|&words| record_bytes(8 * u64::from(words))).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16 + 12 * self.updates.len() + 2 * self.words.len());
        out.push(self.follows_summary.into());
        put(&mut out, self.log_count);
        let mut words = self.words.iter();
        for update in &self.updates {
            put(&mut out, update.log);
            out.push(update.flags());
            let Some(indices) = &update.indices else { continue };
            put(&mut out, indices.start);
            put(&mut out, indices.end - indices.start);
            if let StateUpdate::Replace(Some(state)) = &update.state {
                put(&mut out, state.index.get());
                put(&mut out, state.aux);
                put_bytes(&mut out, &state.payload);
            }
            if !update.run.is_empty() {
                put(&mut out, indices.end - update.run.end);
            }
            if !update.run.is_empty() && !update.is_lost {
                put(&mut out, update.run.end - update.run.start);
                update.run.clone().zip(&mut words).for_each(|(_, &words)| put(&mut out, words.into()));
            }
        }
        out
    }

    /// Returns `None` if `bytes` are not a manifest.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let input = &mut bytes;
        let follows_summary = *input.split_off_first().filter(|flags| **flags <= 1)? == 1;
        let mut manifest = Self { follows_summary, log_count: take(input)?, ..Self::default() };
        while !input.is_empty() {
            manifest.updates.push(Update::decode(input, &mut manifest.words)?);
        }
        Some(manifest)
    }
}

impl Update {
    pub(crate) fn new(log: u64, indices: Option<Range<u64>>) -> Self {
        Self { log, indices, state: StateUpdate::Keep, run: 0..0, is_lost: false }
    }

    fn flags(&self) -> u8 {
        let state = match self.state {
            StateUpdate::Keep => 0,
            StateUpdate::Replace(None) => NO_STATE,
            StateUpdate::Replace(Some(_)) => STATE,
        };
        match (&self.indices, self.run.is_empty(), self.is_lost) {
            (None, ..) => REMOVED,
            (Some(_), true, _) => state,
            (Some(_), false, false) => state | RUN,
            (Some(_), false, true) => state | LOST,
        }
    }

    fn decode(input: &mut &[u8], words: &mut Vec<u32>) -> Option<Self> {
        let (log, flags) = (take(input)?, *input.split_off_first()?);
        if flags == REMOVED {
            return Some(Self::new(log, None));
        }
        let first = take(input)?;
        let next = first.checked_add(take(input)?).filter(|next| *next <= INDEX_LIMIT)?;
        let mut update = Self::new(log, Some(first..next));
        update.state = match flags & !(RUN | LOST) {
            0 => StateUpdate::Keep,
            NO_STATE => StateUpdate::Replace(None),
            STATE => {
                let (index, aux) = (Index::new(take(input)?), take(input)?);
                StateUpdate::Replace(Some(Box::new(StateRecord {
                    index,
                    aux,
                    payload: take_bytes(input)?.to_vec(),
                })))
            }
            _ => return None,
        };
        if flags & (RUN | LOST) == 0 {
            return Some(update);
        }
        let end = next.checked_sub(take(input)?)?;
        update.is_lost = flags & LOST != 0;
        let count = match flags & (RUN | LOST) {
            RUN => take(input).filter(|count| *count > 0)?,
            LOST => 1,
            _ => return None,
        };
        update.run = end.checked_sub(count).filter(|start| *start >= first)?..end;
        for _ in 0..if update.is_lost { 0 } else { count } {
            words.push(u32::try_from(take(input)?).ok().filter(|words| *words <= RECORD_BYTES_LIMIT / 8)?);
        }
        Some(update)
    }
}

/// Adds an encoded manifest to the payload of a summary.
pub(crate) fn extend_summary(summary: &mut Vec<u8>, manifest: &[u8]) {
    put_bytes(summary, manifest);
}

/// The encoded manifests of a summary, oldest first. Returns `None` if `summary` is not one.
pub(crate) fn split_summary(summary: &Bytes) -> Option<Vec<Bytes>> {
    let (mut input, mut manifests) = (&summary[..], Vec::new());
    while !input.is_empty() {
        manifests.push(summary.slice_ref(take_bytes(&mut input)?));
    }
    Some(manifests)
}

/// The state record that identifies the format.
pub(crate) fn marker() -> StateRecord {
    StateRecord { index: Index::new(0), aux: 1, payload: b"multilog".to_vec() }
}

/// The size of a record in the write-ahead log, with its header and its padding.
pub(crate) fn record_bytes(payload_bytes: u64) -> u64 {
    40 + payload_bytes.next_multiple_of(8)
}

/// Appends `number` as LEB128.
fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn take(input: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *input.split_off_first()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number).filter(|number| number >> shift == u64::from(byte));
        }
    }
    None
}

fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(take(input)?).ok()?;
    input.split_off(..len)
}

/// The highest index at which a log may continue.
pub(crate) const INDEX_LIMIT: u64 = 1 << 62;
pub(crate) const MARKER_SLOT: u16 = 0;
pub(crate) const MANIFEST_SLOT: u16 = 0xFFFF;
pub(crate) const SUMMARY_SLOT: u16 = 0xFFFE;

// The flags of an update.
const REMOVED: u8 = 1;
const NO_STATE: u8 = 2;
const STATE: u8 = 4;
const RUN: u8 = 8;
const LOST: u8 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Manifest {
        let state = StateRecord { index: Index::new(u64::MAX), aux: 300, payload: b"vote".to_vec() };
        let updates = vec![
            Update { state: StateUpdate::Replace(None), run: 1..3, ..Update::new(7, Some(1..3)) },
            Update { state: StateUpdate::Replace(Some(Box::new(state))), ..Update::new(8, Some(5..5)) },
            Update { run: 9..10, is_lost: true, ..Update::new(300, Some(4..12)) },
            Update::new(9, None),
        ];
        Manifest { follows_summary: true, log_count: 3, updates, words: vec![0, 200] }
    }

    #[test]
    fn a_manifest_has_the_specified_bytes() {
        let state = [&[8, 4, 5, 0][..], &[0xFF; 9], &[1, 0xAC, 2, 4], b"vote"].concat();
        let bytes = [&[1, 3][..], &[7, 10, 1, 2, 0, 2, 0, 0xC8, 1], &state, &[0xAC, 2, 16, 4, 8, 2], &[9, 1]]
            .concat();
        assert_eq!(sample().encode(), bytes);
        assert_eq!(Manifest::decode(&bytes), Some(sample()));
    }

    #[test]
    fn changed_bytes_are_refused_or_decode_to_a_consistent_manifest() {
        let bytes = sample().encode();
        for (at, byte) in (0..bytes.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut changed = bytes.clone();
            changed[at] = byte;
            for manifest in [&changed[..], &changed[..=at]].into_iter().filter_map(Manifest::decode) {
                assert!(manifest.locations(1000).len() <= bytes.len());
                assert_eq!(Manifest::decode(&manifest.encode()), Some(manifest));
            }
        }
    }
}
