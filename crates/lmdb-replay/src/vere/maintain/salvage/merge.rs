//! Writes the events of several files into one log. For each event it takes the best copy.

use std::collections::BTreeMap;

use samestep_lmdb_log::EpochWriter;
use samestep_lmdb_log::page_scan::Found;

use crate::vere::maintain::error::MaintainError;
use crate::vere::maintain::salvage::source::{Source, Stream};
use crate::vere::ranges::Ranges;

/// Events on pages outside any tree, with the file of each.
#[derive(Default)]
pub(super) struct Recovered {
    events: BTreeMap<u64, usize>,
    /// The events that were found in each file.
    found: BTreeMap<usize, Found>,
}

impl Recovered {
    pub(super) fn add(&mut self, source: usize, found: Option<Found>) {
        let Some(found) = found else { return };
        for number in found.numbers() {
            self.events.entry(number).or_insert(source);
        }
        self.found.insert(source, found);
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.events.first_key_value().map(|(number, _)| *number)
    }
}

/// The events that were copied from one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Taken {
    pub(super) copied: u64,
    pub(super) recovered: u64,
    /// Events with different values on pages outside any tree.
    pub(super) conflicts: Vec<u64>,
}

/// The events that were written.
#[derive(Debug)]
pub(super) struct Merged {
    pub(super) written: Ranges,
    /// Events for which only a corrupt value was found.
    pub(super) corrupt: Ranges,
    /// Events with different good values in two files.
    pub(super) differing: Ranges,
    pub(super) taken: Vec<Taken>,
}

/// Merges all files, epoch by epoch.
pub(super) struct Merge<'s> {
    sources: &'s [Source],
    recovered: Recovered,
    merged: Merged,
}

impl<'s> Merge<'s> {
    pub(super) fn new(sources: &'s [Source], recovered: Recovered) -> Self {
        let conflicts =
            |at| recovered.found.get(&at).map_or_else(Vec::new, |found| found.ambiguous().collect());
        let taken =
            (0..sources.len()).map(|at| Taken { conflicts: conflicts(at), ..Taken::default() }).collect();
        let merged = Merged {
            written: Ranges::default(),
            corrupt: Ranges::default(),
            differing: Ranges::default(),
            taken,
        };
        Self { sources, recovered, merged }
    }

    pub(super) fn finish(self) -> Merged {
        self.merged
    }

    /// Writes all events after the last one of `writer`, up to `end`.
    pub(super) fn write(&mut self, writer: &mut EpochWriter<'_>, end: u64) -> Result<(), MaintainError> {
        let Some(first) = writer.last().checked_add(1) else { return Ok(()) };
        let is_within = |source: &Source| {
            source.last().is_some_and(|last| last >= first)
                && [source.good.first(), source.corrupt.first()].iter().flatten().any(|first| *first <= end)
        };
        let mut streams: Vec<(usize, Stream)> = (0..self.sources.len())
            .filter(|at| is_within(&self.sources[*at]))
            .filter_map(|at| Some((at, self.sources[at].stream(first)?)))
            .collect();
        let mut batch = Batch { writer, events: Vec::new(), bytes: 0 };
        let mut next = first;
        loop {
            let heads =
                streams.iter().filter_map(|(_, stream)| stream.head.as_ref()).map(|(number, _)| *number);
            let found = self.recovered.events.range(next..).next().map(|(number, _)| *number);
            let Some(number) = heads.chain(found).min().filter(|number| *number <= end) else { break };
            let value = self.best_value(number, &mut streams);
            if let Some(value) = value {
                self.merged.written.insert(number);
                batch.push(number, value)?;
            }
            let Some(after) = number.checked_add(1) else { break };
            next = after;
        }
        batch.flush()
    }

    /// The first good value of event `number`. If there is none, one from a page outside any tree, and then a corrupt
    /// one.
    fn best_value(&mut self, number: u64, streams: &mut [(usize, Stream)]) -> Option<Vec<u8>> {
        let mut good: Option<(usize, Vec<u8>)> = None;
        let mut corrupt = None;
        for (at, stream) in streams {
            let Some((_, value)) = stream.head.take_if(|(head, _)| *head == number) else { continue };
            stream.advance();
            if !self.sources[*at].good.contains(number) {
                corrupt = corrupt.or(Some(value));
            } else if let Some((_, first)) = &good {
                if *first != value {
                    self.merged.differing.insert(number);
                }
            } else {
                good = Some((*at, value));
            }
        }
        if let Some((at, value)) = good {
            self.merged.taken[at].copied += 1;
            return Some(value);
        }
        if let Some(&at) = self.recovered.events.get(&number)
            && let Some(found) = self.recovered.found.get(&at)
            && let Some(value) = self.sources[at].found_value(found, number)
        {
            self.merged.taken[at].recovered += 1;
            return Some(value);
        }
        if corrupt.is_some() {
            self.merged.corrupt.insert(number);
        }
        corrupt
    }
}

/// Collects events for a new data file, and writes them in transactions of bounded size.
struct Batch<'b, 'g> {
    writer: &'b mut EpochWriter<'g>,
    events: Vec<(u64, Vec<u8>)>,
    bytes: usize,
}

impl Batch<'_, '_> {
    fn push(&mut self, number: u64, value: Vec<u8>) -> Result<(), MaintainError> {
        self.bytes += value.len();
        self.events.push((number, value));
        if self.events.len() >= BATCH_EVENTS_MAX || self.bytes >= BATCH_BYTES_MAX {
            self.flush()
        } else {
            Ok(())
        }
    }

    fn flush(&mut self) -> Result<(), MaintainError> {
        self.bytes = 0;
        let events = std::mem::take(&mut self.events);
        if events.is_empty() { Ok(()) } else { Ok(self.writer.append_numbered(events)?) }
    }
}

const BATCH_EVENTS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 16 << 20;
