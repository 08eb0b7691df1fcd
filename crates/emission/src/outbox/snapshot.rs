//! Encodes the outbox as canonical bytes.

use xxhash_rust::xxh64::xxh64;

use super::history::History;
use super::producer::Producer;
use super::producer_v1::{Cause, ProducerV1};
use super::shared::Commit;
use super::{Outbox, Payload};
use crate::change::{put_limits, stall_number};
use crate::ids::number::Epoch;
use crate::outbox::subscription::{Subscription, len_of};
use crate::wire::{put_bytes, put_number};

/// An event that at least one subscription holds.
struct Event<'a> {
    commit: Commit,
    epoch: Epoch,
    history: History,
    payload: &'a Payload,
}

impl Outbox {
    /// Encodes the whole state of the outbox. The bytes are equal if and only if the states are.
    ///
    /// ```text
    /// "samestep outbox" | version: u8 | applied | epoch | term | node | next subscription | limits | history |
    /// producers | events | subscriptions | checksum
    /// ```
    ///
    /// - **The version** is 3 after the [upgrade record](Self::upgrade_record). Before it, the version is 2
    ///   if a producer's numbers contain gaps from skipped or rejected events, and 1 otherwise. It is 4 while
    ///   a pending event is not the first of its [log entry](Self::emit_all). Version 4 is version 3 with
    ///   each event's ordinal in its entry, after the index.
    /// - **Numbers** are LEB128. **A history** is a hash of 8 bytes, little-endian. Only version 3 stores histories:
    ///   here, after the epoch of each event, and after the epoch of each subscription's floor.
    /// - **Producers** are sorted by id, each with its highest emitted number. Versions 2 and 3 add the highest
    ///   forgotten number, and a list of gaps. A gap is its distance from the gap before, and its length - 1. In
    ///   version 2, a byte follows: 0 if its numbers were skipped, 1 if they were rejected. In version 3, the index of
    ///   the producer's most recent event follows the list.
    /// - **Events** are the pending log entries, sorted by index. An event that is pending in many
    ///   subscriptions is stored once. In version 3, an event that was coalesced into the snapshots of
    ///   subscriptions is also stored once.
    /// - **Subscriptions** are sorted by id. Each refers to its events by their offsets in the list of events.
    /// - **The checksum** is XXH64 (seed 0) of everything before it, little-endian. It detects corruption, not forgery.
    pub fn snapshot(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.snapshot_into(&mut out);
        out
    }

    /// Appends the bytes of [`Self::snapshot`] to `out`.
    pub fn snapshot_into(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(MAGIC);
        let events = self.distinct_events();
        let has_ordinals = events.iter().any(|event| event.commit.ordinal > 0);
        let version = if has_ordinals { VERSION_ORDINALS } else { self.snapshot_version() };
        out.push(version);
        for number in [
            self.applied.get(),
            self.leader_epoch.epoch.get(),
            self.leader_epoch.term.get(),
            self.leader_epoch.node.get(),
            self.next_subscription,
        ] {
            put_number(out, number);
        }
        put_limits(out, &self.limits);
        put_history(out, self.history, version);
        put_number(out, self.producers.len() as u64);
        for (id, producer) in &self.producers {
            put_number(out, id.get());
            put_number(out, producer.info(*id).number);
            match producer {
                Producer::V1(producer) if version == VERSION_MISSING => put_missing(out, producer),
                Producer::V1(_) => {}
                Producer::V2(window) => window.encode(out),
            }
        }
        // Not `self.bytes`, which counts an event once in each subscription where it is pending.
        let unshared = self.subscriptions.values().filter(|found| found.snapshot_commit.is_none());
        let payloads =
            events.iter().map(|event| event.payload).chain(unshared.filter_map(Subscription::snapshot));
        let bytes: usize = payloads.map(|payload| payload.len()).sum();
        out.reserve(bytes + 16 * events.len());
        put_number(out, events.len() as u64);
        let mut before = 0;
        for event in &events {
            put_number(out, event.commit.index.get() - before);
            if has_ordinals {
                put_number(out, event.commit.ordinal);
            }
            put_number(out, event.epoch.get());
            put_history(out, event.history, version);
            put_bytes(out, event.payload);
            before = event.commit.index.get();
        }
        put_number(out, self.subscriptions.len() as u64);
        for (id, subscription) in &self.subscriptions {
            put_number(out, id.get());
            put_subscription(out, subscription, &events, version);
        }
        let checksum = xxh64(&out[start..], 0);
        out.extend_from_slice(&checksum.to_le_bytes());
    }

    /// The version, unless an event needs [`VERSION_ORDINALS`].
    pub(super) fn snapshot_version(&self) -> u8 {
        let has_missing = |producer: &Producer| matches!(producer, Producer::V1(old) if old.has_history());
        if self.is_upgraded() {
            VERSION_UPGRADED
        } else if self.producers.values().any(has_missing) {
            VERSION_MISSING
        } else {
            VERSION
        }
    }

    /// Every event that any subscription holds, once, in the order of the log.
    fn distinct_events(&self) -> Vec<Event<'_>> {
        let mut events = Vec::new();
        // Length of `events` after the last merge. Merging at twice that length keeps the copies of shared events few.
        let mut merged = 0;
        let merge = |events: &mut Vec<Event<'_>>| {
            // Each subscription is a sorted run, and the standard library's sort merges runs.
            events.sort_by_key(|event| event.commit);
            events.dedup_by_key(|event| event.commit);
            events.len()
        };
        for found in self.subscriptions.values() {
            if let (Some(commit), Some(payload)) = (found.snapshot_commit, &found.snapshot) {
                events.push(Event {
                    commit,
                    epoch: found.floor_epoch,
                    history: found.floor_history,
                    payload,
                });
            }
            events.extend(found.waiting.iter().map(|event| Event {
                commit: event.commit,
                epoch: event.epoch,
                history: event.history,
                payload: &event.payload,
            }));
            if events.len() > 2 * merged + MERGE_EVENTS_MIN {
                merged = merge(&mut events);
            }
        }
        merge(&mut events);
        events
    }
}

fn put_history(out: &mut Vec<u8>, history: History, version: u8) {
    if version >= VERSION_UPGRADED {
        out.extend_from_slice(&history.0.to_le_bytes());
    }
}

fn put_subscription(out: &mut Vec<u8>, subscription: &Subscription, events: &[Event<'_>], version: u8) {
    put_bytes(out, subscription.client.as_bytes());
    out.extend_from_slice(&subscription.fingerprint.get().to_le_bytes());
    out.extend_from_slice(&subscription.token.to_bytes());
    out.push(stall_number(subscription.stall));
    put_number(out, subscription.acked.get());
    put_number(out, subscription.floor.get());
    put_number(out, subscription.floor_epoch.get());
    put_history(out, subscription.floor_history, version);
    // 0 means "no snapshot". In version 3, 1 means that the offset of an event follows. Lengths start after these.
    match (&subscription.snapshot, subscription.snapshot_commit) {
        (None, _) => put_number(out, 0),
        (Some(_), Some(commit)) => {
            put_number(out, 1);
            put_number(out, offset_of(events, commit) as u64);
        }
        (Some(snapshot), None) => {
            put_number(out, len_of(snapshot) + 1 + u64::from(version >= VERSION_UPGRADED));
            out.extend_from_slice(snapshot);
        }
    }
    put_number(out, subscription.waiting.len() as u64);
    // Offsets ascend. Each is written as its distance from the lowest offset that it can have.
    let (mut next, mut step) = (0, 0);
    for event in &subscription.waiting {
        // If subscriptions take turns, the distance is the same as last time.
        let guess = next + step;
        let is_there = events.get(guess).is_some_and(|found| found.commit == event.commit);
        let offset = if is_there { guess } else { next + offset_of(&events[next..], event.commit) };
        step = offset - next;
        put_number(out, step as u64);
        next = offset + 1;
    }
}

/// Index of `commit` in `events`, which must contain it. Searches from the front in growing steps.
fn offset_of(events: &[Event<'_>], commit: Commit) -> usize {
    let mut end = 1;
    while end < events.len() && events[end].commit < commit {
        end *= 2;
    }
    events[..events.len().min(end + 1)].partition_point(|event| event.commit < commit)
}

fn put_missing(out: &mut Vec<u8>, producer: &ProducerV1) {
    put_number(out, producer.forgotten());
    put_number(out, producer.missing().len() as u64);
    let mut before = 0;
    for range in producer.missing() {
        put_number(out, range.first - before);
        put_number(out, range.last - range.first);
        out.push(match range.cause {
            Cause::Skipped => 0,
            Cause::Rejected => 1,
        });
        before = range.last;
    }
}

pub(super) const MAGIC: &[u8; 15] = b"samestep outbox";
/// Stores the highest number of each producer.
pub(super) const VERSION: u8 = 1;
/// Also stores the missing numbers below it.
pub(super) const VERSION_MISSING: u8 = 2;
/// The outbox has applied the upgrade record.
pub(super) const VERSION_UPGRADED: u8 = 3;
/// A log entry has several events.
pub(super) const VERSION_ORDINALS: u8 = 4;
const MERGE_EVENTS_MIN: usize = 1 << 16;
