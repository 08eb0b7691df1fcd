//! Remembers the topics of the records that a subscriber has scanned, so that the next one reads only its own.
//! Otherwise the subscribers of many topics would each read the whole backlog.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::Mutex;

use bytes::Bytes;
use samestep_emission::backlog::Event;
use samestep_wal::{Index, ReadError};

use super::lock;

#[derive(Debug, Default)]
pub(super) struct Positions {
    blocks: Mutex<Blocks>,
    /// Held during the read of an unknown block, so that one read serves all who wait for it.
    scanning: Mutex<()>,
}

#[derive(Debug, Default)]
struct Blocks {
    /// By their first indices. They do not overlap.
    all: BTreeMap<u64, Block>,
    bytes: usize,
}

#[derive(Debug)]
struct Block {
    end: u64,
    /// The hash of each event's topic, and the event's offset in the block. Sorted.
    events: Box<[(u32, u32)]>,
}

/// Some records before `end`, among them each event of one topic.
pub(crate) struct Found {
    pub(crate) records: Vec<(Index, Bytes)>,
    pub(crate) end: Index,
}

impl Found {
    pub(crate) fn all(first: Index, records: Vec<Bytes>) -> Self {
        let end = Index::new(first.get() + records.len() as u64);
        Self { records: (first.get()..).map(Index::new).zip(records).collect(), end }
    }
}

impl Positions {
    /// Finds the events of `topic` at the start of `range`. `read` returns at least the first record of its range, and
    /// more up to its number of bytes. An error concerns the first record of `range`.
    pub(super) fn find(
        &self,
        topic: &str,
        range: Range<Index>,
        bytes_max: u64,
        read: impl Fn(Range<Index>, u64) -> Result<Vec<Bytes>, ReadError>,
    ) -> Result<Found, ReadError> {
        let (first, end) = (range.start.get(), range.end.get());
        let known = || lock(&self.blocks).runs(hash(topic), first..end);
        let (runs, known_end) = if let Some(known) = known() {
            known
        } else {
            let _scanning = lock(&self.scanning);
            let Some(known) = known() else {
                let next =
                    lock(&self.blocks).all.range(first..).next().map_or(end, |(next, _)| end.min(*next));
                let found = Found::all(range.start, read(range.start..Index::new(next), bytes_max)?);
                lock(&self.blocks).insert(first, &found);
                return Ok(found);
            };
            known
        };
        let (mut records, mut bytes) = (Vec::new(), 0);
        for run in runs {
            let start = Index::new(run.start);
            let found = match read(start..Index::new(run.end), bytes_max - bytes) {
                Ok(found) => Found::all(start, found),
                Err(error) if start == range.start => return Err(error),
                Err(_) => return Ok(Found { records, end: start }),
            };
            bytes += found.records.iter().map(|(_, record)| record.len() as u64).sum::<u64>();
            records.extend(found.records);
            if found.end.get() < run.end || bytes >= bytes_max {
                return Ok(Found { records, end: found.end });
            }
        }
        Ok(Found { records, end: Index::new(known_end) })
    }

    pub(super) fn forget_below(&self, first: Index) {
        lock(&self.blocks).evict(|block, _| block.end <= first.get());
    }
}

impl Blocks {
    /// The runs of adjacent events whose topic has `hash`, and the index up to which they are complete. Returns `None`
    /// if the start of `range` is unknown.
    fn runs(&self, hash: u32, range: Range<u64>) -> Option<(Vec<Range<u64>>, u64)> {
        let (start, _) =
            self.all.range(..=range.start).next_back().filter(|(_, block)| block.end > range.start)?;
        let (mut runs, mut count, mut end) = (Vec::<Range<u64>>::new(), 0, *start);
        for (start, block) in self.all.range(start..) {
            if *start != end || end >= range.end || count >= EVENTS_MIN {
                break;
            }
            let own = &block.events[block.events.partition_point(|event| event.0 < hash)..];
            let indices =
                own.iter().take_while(|event| event.0 == hash).map(|event| start + u64::from(event.1));
            for index in indices.filter(|index| range.contains(index)) {
                count += 1;
                match runs.last_mut() {
                    Some(run) if index - run.end <= GAP_MAX => run.end = index + 1,
                    _ => runs.push(index..index + 1),
                }
            }
            end = block.end;
        }
        Some((runs, end.min(range.end)))
    }

    fn insert(&mut self, first: u64, found: &Found) {
        let mut events = Vec::new();
        for (offset, (index, record)) in (0..).zip(&found.records) {
            // A record without a known topic concerns each subscriber.
            let Ok(event) = Event::decode(*index, record) else { return };
            events.extend(event.map(|event| (hash(event.topic), offset)));
        }
        events.sort_unstable();
        let block = Block { end: found.end.get(), events: events.into() };
        self.bytes += block.bytes();
        self.all.insert(first, block);
        self.evict(|_, bytes| bytes > BYTES_MAX);
    }

    /// Removes the oldest blocks, for as long as `must_go` holds for the block and the total size.
    fn evict(&mut self, must_go: impl Fn(&Block, usize) -> bool) {
        while let Some(oldest) = self.all.first_entry().filter(|oldest| must_go(oldest.get(), self.bytes)) {
            self.bytes -= oldest.remove().bytes();
        }
    }
}

impl Block {
    fn bytes(&self) -> usize {
        2 * size_of::<(u64, Self)>() + size_of_val(&*self.events)
    }
}

/// A collision only costs the reads of another topic's events.
fn hash(topic: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    hasher.write(topic.as_bytes());
    u32::try_from(hasher.finish() >> 32).expect("32 bits are left")
}

/// Enough for eight million events.
const BYTES_MAX: usize = 64 << 20;
/// A search ends with the block in which it has this many events.
const EVENTS_MIN: usize = 256;
/// One read includes up to this many records of other topics between two events, because each read has a fixed cost.
const GAP_MAX: u64 = 7;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use samestep_emission::backlog::Backlog;

    use super::*;

    /// Each subscriber must find exactly its events, and all together must read each record a few times at most.
    #[test]
    fn the_reads_do_not_grow_with_the_number_of_topics() {
        for topics in [1, 3, 40, 400] {
            let (mut backlog, mut log) = (Backlog::new(), Vec::new());
            let topic_of = |at: usize| (at * 7919 % topics).to_string();
            for at in 0..2000 {
                backlog.publish([(&*topic_of(at), &[0; 50][..])], None, 1, u64::MAX, &mut log).unwrap();
            }
            let (positions, reads, end) = (Positions::default(), Cell::new(0), Index::new(2001));
            let read = |range: Range<Index>, _| {
                let records =
                    log.iter().zip(1..).filter(|(_, index)| range.contains(&Index::new(*index))).take(30);
                Ok(records
                    .inspect(|_| reads.set(reads.get() + 1))
                    .map(|(record, _)| record.clone().into())
                    .collect())
            };
            for topic in (0..topics).rev() {
                let (name, mut from, mut found) =
                    (topic.to_string(), Index::new(1 + topic as u64), Vec::new());
                while from < end {
                    let next = positions.find(&name, from..end, u64::MAX, read).unwrap();
                    let is_own = |(index, record): &(Index, Bytes)| {
                        Event::decode(*index, record).unwrap().unwrap().topic == name
                    };
                    found.extend(next.records.into_iter().filter(is_own).map(|(index, _)| index.get()));
                    from = next.end;
                }
                let expected = (topic..2000).filter(|at| topic_of(*at) == name).map(|at| at as u64 + 1);
                assert_eq!(found, expected.collect::<Vec<_>>());
            }
            assert!(reads.get() <= 3 * 2000, "{topics} topics: {reads:?}");
        }
    }
}
