//! The digests of idempotent calls, which distinguish a repeated call from a reused number.
//!
//! A digest decides only between two outcomes that change nothing. So replicas need not have the same digests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use samestep_emission::backlog::{Backlog, Event, Published, Refusal};
use samestep_emission::{DecodeError, Origin, ProducerId};
use samestep_wal::{EntryRef, Index};

use crate::command::{Command, Issuer, Outcome};

/// The digest of each call, by producer and number.
#[derive(Default)]
pub(super) struct Digests {
    producers: BTreeMap<ProducerId, BTreeMap<u64, u32>>,
    count: usize,
}

/// The records of a group of commands.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) records: Vec<Vec<u8>>,
    /// The log's `aux` of each record that has one.
    pub(super) aux: BTreeMap<Index, u64>,
}

impl Digests {
    /// Applies `command` to `backlog` and to the digests.
    pub(super) fn apply(
        &mut self,
        command: &Command,
        backlog: &mut Backlog,
        issuer: Issuer,
        batch: &mut Batch,
    ) -> Outcome {
        let published = command.apply(backlog, issuer, &mut batch.records)?;
        match *command {
            Command::Publish { ref events, origin: Some((id, number)) } => {
                let digest = digest(events);
                if published == Published::New {
                    batch.aux.extend(
                        backlog.next_index().previous().map(|last| (last, AUX_BASE + u64::from(digest))),
                    );
                }
                return self.check(Origin { producer: ProducerId::new(id), number }, digest, published);
            }
            Command::RetireProducer(id) => self.retire(ProducerId::new(id)),
            _ => {}
        }
        Ok(published)
    }

    /// Remembers the digest of a new call, or compares that of a duplicate. A number without a digest is a duplicate.
    fn check(&mut self, origin: Origin, digest: u32, published: Published) -> Outcome {
        let Origin { producer, number } = origin;
        match published {
            Published::New => self.insert(origin, digest),
            Published::Duplicate => {
                let known = self.producers.get(&producer).and_then(|calls| calls.get(&number));
                if known.is_some_and(|known| *known != digest) {
                    return Err(Refusal::Reused { producer, number });
                }
            }
        }
        Ok(published)
    }

    fn retire(&mut self, producer: ProducerId) {
        self.count -= self.producers.remove(&producer).map_or(0, |calls| calls.len());
    }

    /// Replays `entry` into `backlog` and into the digests.
    pub(super) fn replay(&mut self, backlog: &mut Backlog, entry: EntryRef<'_>) -> Result<(), DecodeError> {
        let producer_count = backlog.producers().len();
        backlog.replay(entry.payload)?;
        if backlog.producers().len() < producer_count {
            self.retain_producers_of(backlog);
        }
        self.note(entry.index, entry.payload, entry.aux);
        Ok(())
    }

    /// Remembers the digest in the `aux` of a replayed record, if it has one.
    pub(super) fn note(&mut self, index: Index, record: &[u8], aux: u64) {
        if let Some(digest) = aux.checked_sub(AUX_BASE).and_then(|digest| digest.try_into().ok())
            && let Ok(Some(Event { origin: Some(origin), .. })) = Event::decode(index, record)
        {
            self.insert(origin, digest);
        }
    }

    /// Forgets the producers that `backlog` has retired.
    pub(super) fn retain_producers_of(&mut self, backlog: &Backlog) {
        let kept: BTreeSet<_> = backlog.producers().map(|origin| origin.producer).collect();
        let retired: Vec<_> = self.producers.keys().copied().filter(|it| !kept.contains(it)).collect();
        for producer in retired {
            self.retire(producer);
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes());
        for (producer, calls) in &self.producers {
            out.put_u64_le(producer.get());
            out.put_u64_le(calls.len() as u64);
            for (number, digest) in calls {
                out.put_u64_le(*number);
                out.put_u32_le(*digest);
            }
        }
        out
    }

    /// The length of [`Self::encode`].
    pub(super) fn bytes(&self) -> usize {
        16 * self.producers.len() + 12 * self.count
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, bytes::TryGetError> {
        let mut digests = Self::default();
        while !bytes.is_empty() {
            let producer = ProducerId::new(bytes.try_get_u64_le()?);
            for _ in 0..bytes.try_get_u64_le()? {
                let number = bytes.try_get_u64_le()?;
                digests.insert(Origin { producer, number }, bytes.try_get_u32_le()?);
            }
        }
        Ok(digests)
    }

    fn insert(&mut self, Origin { producer, number }: Origin, digest: u32) {
        let old = self.producers.entry(producer).or_default().insert(number, digest);
        self.count += usize::from(old.is_none());
        if self.count > COUNT_MAX {
            self.evict();
        }
    }

    /// Drops the older half of the busiest producer's digests, except for its first ones.
    fn evict(&mut self) {
        let calls = self.producers.values_mut().max_by_key(|calls| calls.len());
        let calls = calls.expect("a producer must own the digests");
        let evicted: Vec<_> = calls.keys().copied().take(calls.len() / 2).skip(FIRST_COUNT).collect();
        self.count -= evicted.len();
        for number in evicted {
            calls.remove(&number);
        }
    }
}

/// The CRC-32 of a call's topics and payloads, each after its length.
fn digest(events: &[(Arc<str>, Bytes)]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for field in events.iter().flat_map(|(topic, payload)| [topic.as_bytes(), payload]) {
        hasher.update(&(field.len() as u64).to_le_bytes());
        hasher.update(field);
    }
    hasher.finalize()
}

/// The log stores a digest as the `aux` of its call's last record, plus this number. 0 means that there is none.
const AUX_BASE: u64 = 1 << 32;
/// 64 for each possible producer.
const COUNT_MAX: usize = 1 << 18;
/// A producer that has lost its counter begins with these numbers again.
const FIRST_COUNT: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_producer_loses_only_its_own_older_digests() {
        let origin = |producer, number| Origin { producer: ProducerId::new(producer), number };
        let (mut digests, last) = (Digests::default(), COUNT_MAX as u64);
        (1..=100).for_each(|number| digests.insert(origin(1, number), 7));
        (1..=last).for_each(|number| digests.insert(origin(2, number), 7));
        assert!(digests.count < COUNT_MAX);
        for (producer, number, is_kept) in [(1, 50, true), (2, 1, true), (2, 50, false), (2, last / 2, true)]
        {
            let outcome = digests.check(origin(producer, number), 8, Published::Duplicate);
            assert_eq!(outcome.is_err(), is_kept, "{producer}:{number}");
        }
    }
}
