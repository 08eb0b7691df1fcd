//! Decodes a snapshot, and checks that an outbox can have its state.

use std::collections::BTreeMap;

use samestep_replay_traits::Index;
use xxhash_rust::xxh64::xxh64;

use super::history::History;
use super::producer::Producer;
use super::producer_v1::{Cause, Missing, ProducerV1};
use super::shared::Commit;
use super::snapshot::{MAGIC, VERSION, VERSION_MISSING, VERSION_ORDINALS, VERSION_UPGRADED};
use super::{LeaderEpoch, Outbox, Payload};
use crate::change::{DecodeError, read_client, read_fingerprint, read_limits, read_stall};
use crate::ids::client::{ClientId, Token};
use crate::ids::number::{Epoch, NodeId, ProducerId, Seq, SubscriptionId, Term};
use crate::limits::{LimitsError, PAYLOAD_BYTES_LIMIT};
use crate::outbox::subscription::{Subscription, Waiting, len_of};
use crate::window::Window;
use crate::wire::{WireError, WireReader};

impl Outbox {
    /// Restores an outbox from `bytes`, which must be exactly the bytes that [`Self::snapshot`] returned. Continue with
    /// the log entry after [`Self::applied`].
    ///
    /// ```
    /// # use samestep_emission::*;
    /// # let (mut outbox, mut relay) = (Outbox::new(), Relay::new(Term::new(1), RelayOptions::default())?);
    /// # for (index, entry) in (1..).zip(relay.start_epoch(&outbox, NodeId::new(1))) { outbox.apply_entry(Index::new(index), &entry)??; }
    /// # let (fingerprint, token, stall) = (Fingerprint::new(7), Token::new([1; 16]), OverflowPolicy::Suspend);
    /// # outbox.try_apply(Index::new(3), &Change::Subscribe { client: b"ada", fingerprint, token, stall })?;
    /// # outbox.try_apply(Index::new(4), &Change::Emit { target: Target::Topic(fingerprint), origin: None, payload: b"42" })?;
    /// # let (client, id, now) = (ClientId::new("ada")?, SubscriptionId::new(1), Tick::new(0));
    /// let restored = Outbox::restore(&outbox.snapshot())?;
    /// assert_eq!((restored.applied(), restored.pending_entries()), (Index::new(4), 1));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the bytes are not a snapshot, or if they describe an inconsistent state.
    pub fn restore(bytes: &[u8]) -> Result<Self, RestoreError> {
        let (body, checksum) = bytes.split_last_chunk::<8>().ok_or(DecodeError::Short)?;
        let mut reader = WireReader::new(body);
        if reader.array::<{ MAGIC.len() }>()? != *MAGIC {
            return Err(RestoreError::Magic);
        }
        let version = reader.byte()?;
        if !(VERSION..=VERSION_ORDINALS).contains(&version) {
            return Err(DecodeError::Version { found: version }.into());
        }
        let (expected, found) = (u64::from_le_bytes(*checksum), xxh64(body, 0));
        if expected != found {
            return Err(RestoreError::Checksum { expected, found });
        }
        let outbox = read_outbox(&mut reader, version)?;
        match reader.remaining() {
            0 => Ok(outbox),
            bytes => Err(DecodeError::Trailing { bytes }.into()),
        }
    }
}

fn read_outbox(reader: &mut WireReader<'_>, version: u8) -> Result<Outbox, RestoreError> {
    let mut outbox = Outbox::new();
    outbox.applied = Index::new(reader.number()?);
    outbox.leader_epoch = LeaderEpoch {
        epoch: Epoch::new(reader.number()?),
        term: Term::new(reader.number()?),
        node: NodeId::new(reader.number()?),
    };
    outbox.next_subscription = reader.number()?;
    outbox.limits = read_limits(reader)?;
    outbox.limits.validate()?;
    outbox.history = read_history(reader, version)?;
    // Each epoch and each subscription took one log entry.
    let applied = outbox.applied.get();
    check(
        "epoch",
        outbox.leader_epoch.epoch.get() <= applied
            && outbox.leader_epoch.epoch.get() <= outbox.leader_epoch.term.get(),
    )?;
    check(
        "term",
        (outbox.leader_epoch.epoch == Epoch::default()) == (outbox.leader_epoch.term == Term::default()),
    )?;
    check("next subscription", (1..=applied.saturating_add(1)).contains(&outbox.next_subscription))?;
    outbox.producers = read_producers(reader, version, outbox.applied)?;
    check("version", outbox.snapshot_version() == version.min(VERSION_UPGRADED))?;
    let mut events = read_events(reader, &outbox, version)?;
    let has_ordinals = events.iter().any(|event| event.waiting.commit.ordinal > 0);
    check("version", has_ordinals == (version == VERSION_ORDINALS))?;
    let count = reader.number()?;
    let mut before = 0;
    for _ in 0..count {
        let id = reader.number()?;
        check("subscription", id > before && id < outbox.next_subscription)?;
        before = id;
        let subscription = read_subscription(reader, &mut events, outbox.leader_epoch.epoch, version)?;
        let id = SubscriptionId::new(id);
        let name = (subscription.fingerprint, subscription.client.clone());
        check("client", outbox.names.insert(name, id).is_none())?;
        outbox.entries += subscription.waiting.len() as u64;
        outbox.bytes = outbox.bytes.checked_add(subscription.bytes).ok_or(field("bytes"))?;
        outbox.subscriptions.insert(id, subscription);
    }
    for Event { waiting, holders } in events {
        check("event", holders > 0 && (version < VERSION_UPGRADED || waiting.history != History::UNKNOWN))?;
        if version >= VERSION_UPGRADED {
            outbox.shared.insert(waiting.commit, len_of(&waiting.payload), holders);
        }
    }
    outbox.count_nearly_full();
    Ok(outbox)
}

fn read_history(reader: &mut WireReader<'_>, version: u8) -> Result<History, WireError> {
    Ok(if version >= VERSION_UPGRADED {
        History(u64::from_le_bytes(reader.array()?))
    } else {
        History::UNKNOWN
    })
}

fn read_missing(reader: &mut WireReader<'_>) -> Result<Vec<Missing>, RestoreError> {
    let count = reader.number()?;
    let mut missing = Vec::new();
    let mut before = 0_u64;
    for _ in 0..count {
        let first = before.checked_add(reader.number()?).ok_or(field("missing"))?;
        let last = first.checked_add(reader.number()?).ok_or(field("missing"))?;
        let cause = match reader.byte()? {
            0 => Cause::Skipped,
            1 => Cause::Rejected,
            _ => return Err(field("missing")),
        };
        missing.push(Missing { first, last, cause });
        before = last;
    }
    Ok(missing)
}

fn read_producers(
    reader: &mut WireReader<'_>,
    version: u8,
    applied: Index,
) -> Result<BTreeMap<ProducerId, Producer>, RestoreError> {
    let mut producers = BTreeMap::new();
    let count = reader.number()?;
    for _ in 0..count {
        let (id, last) = (ProducerId::new(reader.number()?), reader.number()?);
        let ascends = producers.last_key_value().is_none_or(|(before, _)| *before < id);
        check("producer", ascends && last > 0)?;
        let old = |forgotten, missing| ProducerV1::restore(last, forgotten, missing).ok_or(field("missing"));
        let producer = match version {
            VERSION => Producer::V1(old(0, Vec::new())?),
            VERSION_MISSING => Producer::V1(old(reader.number()?, read_missing(reader)?)?),
            _ => Producer::V2(Window::decode(reader, last, applied)?),
        };
        producers.insert(id, producer);
    }
    Ok(producers)
}

/// An event from the snapshot, and the number of subscriptions that refer to it.
struct Event {
    waiting: Waiting,
    holders: u64,
}

fn read_events(
    reader: &mut WireReader<'_>,
    outbox: &Outbox,
    version: u8,
) -> Result<Vec<Event>, RestoreError> {
    let count = reader.number()?;
    // An event has at least three bytes, so the remaining bytes limit the count.
    let mut events =
        Vec::with_capacity(usize::try_from(count).unwrap_or(usize::MAX).min(reader.remaining() / 3));
    let mut before = Commit { index: Index::new(0), ordinal: u64::MAX };
    let mut epoch_before = Epoch::default();
    for _ in 0..count {
        let index = Index::new(before.index.get().checked_add(reader.number()?).ok_or(field("event"))?);
        let ordinal = if version == VERSION_ORDINALS { reader.number()? } else { 0 };
        let commit = Commit { index, ordinal };
        check("event", commit > std::mem::replace(&mut before, commit))?;
        let epoch = Epoch::new(reader.number()?);
        check("event", index <= outbox.applied)?;
        check(
            "event epoch",
            epoch >= epoch_before && (1..=outbox.leader_epoch.epoch.get()).contains(&epoch.get()),
        )?;
        epoch_before = epoch;
        let history = read_history(reader, version)?;
        let payload = Payload::from(reader.bytes(PAYLOAD_BYTES_LIMIT)?);
        let waiting = Waiting { commit, epoch, history, payload };
        events.push(Event { waiting, holders: 0 });
    }
    Ok(events)
}

fn read_subscription(
    reader: &mut WireReader<'_>,
    events: &mut [Event],
    epoch: Epoch,
    version: u8,
) -> Result<Subscription, RestoreError> {
    let client = ClientId::new(read_client(reader)?).expect("`read_client` must return a valid name");
    let fingerprint = read_fingerprint(reader)?;
    let token = Token::new(reader.array()?);
    let stall = read_stall(reader)?;
    let mut subscription = Subscription::new(client, fingerprint, token, stall);
    subscription.acked = Seq::new(reader.number()?);
    subscription.floor = Seq::new(reader.number()?);
    subscription.floor_epoch = Epoch::new(reader.number()?);
    subscription.floor_history = read_history(reader, version)?;
    check("acked", subscription.acked <= subscription.floor)?;
    let knows_epoch = subscription.floor_epoch != Epoch::default();
    check(
        "floor epoch",
        subscription.floor_epoch <= epoch && (subscription.floor != Seq::default()) == knows_epoch,
    )?;
    let knows_history = subscription.floor_history != History::UNKNOWN;
    check("floor history", knows_history == (knows_epoch && version >= VERSION_UPGRADED))?;
    let mut lowest = 0;
    match reader.number()? {
        0 => {}
        1 if version >= VERSION_UPGRADED => {
            let offset = usize::try_from(reader.number()?).unwrap_or(usize::MAX);
            let Event { waiting, holders } = events.get_mut(offset).ok_or(field("snapshot"))?;
            let floor = (subscription.floor_epoch, subscription.floor_history);
            check("snapshot", (waiting.epoch, waiting.history) == floor)?;
            subscription.set_snapshot(Payload::clone(&waiting.payload), Some(waiting.commit));
            (*holders, lowest) = (*holders + 1, offset + 1);
        }
        tag => {
            let len = usize::try_from(tag - 1 - u64::from(version >= VERSION_UPGRADED)).unwrap_or(usize::MAX);
            check("snapshot", len <= PAYLOAD_BYTES_LIMIT && subscription.floor != Seq::default())?;
            subscription.set_snapshot(reader.take(len)?.into(), None);
        }
    }
    let count = reader.number()?;
    let mut next = 0_usize;
    for _ in 0..count {
        let step = usize::try_from(reader.number()?).unwrap_or(usize::MAX);
        let offset = next.saturating_add(step);
        let event = events.get_mut(offset).filter(|_| offset >= lowest).ok_or(field("place"))?;
        event.holders += 1;
        check("event epoch", event.waiting.epoch >= subscription.floor_epoch)?;
        subscription.push(event.waiting.clone());
        next = offset + 1;
    }
    // Later positions must not overflow.
    let headroom = u64::MAX - subscription.floor.get();
    check("floor", headroom > 1 << 62)?;
    Ok(subscription)
}

fn check(name: &'static str, holds: bool) -> Result<(), RestoreError> {
    if holds { Ok(()) } else { Err(field(name)) }
}

fn field(name: &'static str) -> RestoreError {
    RestoreError::Decode(DecodeError::Field { name })
}

/// The bytes are not a valid snapshot of an outbox. To recover, copy the snapshot of another replica.
///
/// An older snapshot, or [`Outbox::new`], works only if the log still contains every entry after it.
/// [`Outbox::replay`] checks that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The bytes do not begin with a snapshot's magic string.
    #[error("the bytes are not a snapshot of an outbox: pass the bytes that `Outbox::snapshot` returned")]
    Magic,
    /// The checksum does not match.
    #[error("the outbox snapshot is corrupt: its checksum is {found:#018x}, not {expected:#018x}; {ADVICE}")]
    Checksum {
        /// The checksum stored in the snapshot.
        expected: u64,
        /// The checksum of the bytes.
        found: u64,
    },
    /// The bytes are corrupt, or a later version of this crate wrote them.
    #[error("the outbox snapshot cannot be decoded: {ADVICE}")]
    Decode(#[from] DecodeError),
    /// The limits in the snapshot are out of range.
    #[error("the outbox snapshot has a limit out of range: {ADVICE}")]
    Limits(#[from] LimitsError),
}

impl From<WireError> for RestoreError {
    fn from(error: WireError) -> Self {
        Self::Decode(error.into())
    }
}

const ADVICE: &str = "use another replica's snapshot, or an older one if the log has every entry after it";
