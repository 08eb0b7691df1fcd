//! The replicated state, and the entries that change it. docs/replica-format.md has their bytes.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf, Bytes};
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Snapshot};
use samestep_emission::{Change, Index, Outbox};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::Warning;
use crate::error::Error;
use crate::intake::BATCH_HEADER_BYTES;
use crate::machine::{Events, Machine};
use crate::mechanisms::hashes::collect_small;
use crate::members::{MemberRecord, Members};
use crate::records::{self, decode, encode};

/// Everything that is equal on all nodes after the same entry.
#[derive(Default)]
pub struct State<M> {
    pub(crate) machine: M,
    /// Also has the index of the last applied entry.
    pub(crate) outbox: Outbox,
    pub(crate) members: Members,
    pub(crate) metadata: Metadata,
    /// The machine's deadline, until the machine changes. Each read needs it.
    pub(crate) deadline: OnceCell<Option<SystemTime>>,
}

/// The replicated state of the crate itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) time_ms: u64,
    pub(crate) version: u32,
    /// The position of the last event.
    pub(crate) events: u64,
    /// The number of comparisons of the states.
    pub(crate) checks: u64,
    /// The index and the member of the last change of membership, until a [`Note::Settled`] follows it.
    pub(crate) unsettled: Option<(u64, u64)>,
    pub(crate) restored_index: Option<u64>,
    #[serde(deserialize_with = "records::appended")]
    pub(crate) extension: MetadataExtension,
}

/// A snapshot of release 0.3.0 lacks these fields, so they can differ between nodes. No entry's effect depends on them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MetadataExtension {
    /// The fingerprint of the restored source.
    fingerprint: Option<u64>,
    /// Whether the state has always had to declare unordered bytes.
    pub(crate) has_exact_hashes: bool,
    /// The addresses that each member has left.
    pub(crate) former_addresses: BTreeMap<u64, BTreeSet<String>>,
}

/// A backup or a directory that `restore_from` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    /// Its last entry.
    pub(crate) index: u64,
    fingerprint: u64,
}

/// The source with which a cluster has begun, if any. Release 0.3.0 has stored only its index.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) restored_index: Option<u64>,
    pub(crate) fingerprint: Option<u64>,
}

/// The facts on which the founders of a cluster agree.
#[derive(Default)]
pub(crate) struct Beginning {
    pub(crate) members: Members,
    pub(crate) version: u32,
    pub(crate) time_ms: u64,
    pub(crate) source: Option<Source>,
    /// Whether a founder runs release 0.3.0.
    pub(crate) has_old_founder: bool,
}

/// The context of a `ConfChange` that adds or changes a member.
#[derive(Serialize, Deserialize)]
pub(super) struct MemberChange {
    pub(super) member: MemberRecord,
    /// An address in the member's options that this change overrules.
    #[serde(deserialize_with = "records::appended")]
    pub(super) retired: Option<String>,
}

/// The first record of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) members: Members,
}

/// The state after one entry, while it is written.
pub struct Image {
    pub(crate) header: Header,
    pub(crate) metadata: Metadata,
    pub(crate) outbox: Vec<u8>,
    pub(crate) parts: Box<dyn Iterator<Item = Vec<u8>>>,
}

/// An entry that the leader writes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Note {
    /// The time of the later commands, in milliseconds since 1970.
    Time(u64),
    /// All members have run this version of the machine.
    Version(u32),
    /// The change of membership at this index is committed. Each holder of the note knows that, also after a restart.
    Settled(u64),
    /// Each node computes the hash of its state.
    Check,
}

/// An entry while it is applied. A batch of commands may take several turns.
pub(crate) struct Applying<R> {
    pub(super) entry: Entry,
    /// The records of the commands that are left.
    rest: Bytes,
    pub(super) expiry: Expiry,
    /// Exists if a caller on this node waits for them.
    pub(super) replies: Option<Vec<Option<R>>>,
    /// Whether the entry has called the machine.
    pub(super) is_change: bool,
}

/// The calls of `expire` for one entry.
#[derive(Default)]
pub(super) struct Expiry {
    calls_left: u32,
    /// The parts of a small state, and the number of events, at the last power of two of the calls.
    checkpoint: Option<(Vec<Vec<u8>>, u64)>,
    pub(super) warning: Option<Warning>,
}

impl Metadata {
    pub(crate) fn origin(&self) -> Origin {
        Origin { restored_index: self.restored_index, fingerprint: self.extension.fingerprint }
    }
}

impl Source {
    /// The random directories identify a cluster, and the last entry identifies a state of that cluster.
    pub(crate) fn new(members: &Members, term: u64, index: u64) -> Self {
        let directories: Vec<u128> = members.current.values().map(|member| member.directory).collect();
        Self { index, fingerprint: xxh3_64(&encode(&(directories, term, index))) }
    }
}

impl Origin {
    pub(crate) fn is(self, source: Source) -> bool {
        self.restored_index == Some(source.index)
            && self.fingerprint.is_none_or(|own| own == source.fingerprint)
    }
}

impl Expiry {
    /// Counts a call that is due. Returns `false` instead if the calls must end. Once many calls have changed nothing, the
    /// remaining ones would change nothing either, so a node that makes them keeps the same state.
    fn allows_call(&mut self, machine: &impl Machine, events: u64) -> bool {
        let calls = EXPIRIES_MAX - self.calls_left;
        if calls == STALL_CALLS || (calls.is_power_of_two() && self.checkpoint.is_some()) {
            let current = collect_small(machine.snapshot()).ok().map(|parts| (parts, events));
            if current.is_some() && current == self.checkpoint {
                self.calls_left = 0;
                self.warning = Some(Warning::StalledExpiry);
                return false;
            }
            self.checkpoint = current;
        }
        self.calls_left -= 1;
        if self.calls_left == 0 {
            self.warning = Some(Warning::LongExpiry);
        }
        true
    }
}

impl Header {
    /// Raft's snapshots have no data, because the file travels on a connection of its own.
    pub(crate) fn to_snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = self.index;
        metadata.term = self.term;
        metadata.set_conf_state(self.members.to_conf_state());
        snapshot
    }
}

impl Image {
    /// The state of a new cluster.
    pub fn first<M: Machine>(members: Members) -> Self {
        State::<M>::default().into_first_image(Beginning { members, ..Beginning::default() })
    }
}

impl<M: Machine> State<M> {
    pub(crate) fn applied(&self) -> u64 {
        self.outbox.applied().get()
    }

    /// Begins a cluster with this machine, and without watches. The image counts as entry 1, so each other node begins
    /// with a snapshot of the leader.
    pub(crate) fn into_first_image(self, beginning: Beginning) -> Image {
        let Beginning { members, version, time_ms, source, has_old_founder } = beginning;
        let metadata = Metadata {
            time_ms: self.metadata.time_ms.max(time_ms),
            version: self.metadata.version.max(version),
            events: self.metadata.events,
            checks: 0,
            unsettled: None,
            restored_index: source.map(|source| source.index),
            extension: MetadataExtension {
                fingerprint: source.map(|source| source.fingerprint),
                has_exact_hashes: !has_old_founder
                    && (source.is_none() || self.metadata.extension.has_exact_hashes),
                former_addresses: BTreeMap::new(),
            },
        };
        let mut state = Self { outbox: Outbox::default(), members, metadata, ..self };
        let upgraded = state.outbox.apply_entry(Index::new(1), &Outbox::upgrade_record());
        assert!(matches!(upgraded, Ok(Ok(_))), "a new outbox must accept the upgrade record");
        state.image(1)
    }

    /// `term` is that of the last applied entry.
    pub(super) fn image(&self, term: u64) -> Image {
        let header = Header { index: self.applied(), term, members: self.members.clone() };
        Image {
            header,
            metadata: self.metadata.clone(),
            outbox: self.outbox.snapshot(),
            parts: self.machine.snapshot(),
        }
    }

    /// Applies all of `entry`, for a state that has no node.
    pub(crate) fn replay(&mut self, entry: Entry) -> Result<(), Error> {
        let mut events = Events::default();
        let mut applying = self.begin(entry, &mut events)?;
        self.run(&mut applying, &mut events, &mut || false)?;
        self.finish(&applying, &events, |_| {})
    }

    /// Applies `entry`, unless it is a batch. Call [`Self::run`] and [`Self::finish`] after it.
    pub(super) fn begin(&mut self, entry: Entry, events: &mut Events) -> Result<Applying<M::Reply>, Error> {
        events.reset(self.metadata.time_ms, self.metadata.version);
        let mut applying = Applying {
            entry,
            rest: Bytes::new(),
            expiry: Expiry::default(),
            replies: None,
            is_change: false,
        };
        let Applying { entry, rest, expiry, is_change, .. } = &mut applying;
        let unsupported = Error::Unsupported { index: entry.index };
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.apply_membership(entry.index, &conf_change(entry).ok_or(unsupported)?)?;
            return Ok(applying);
        }
        match entry.data.first() {
            None | Some(&OUTBOX) => {}
            Some(&COMMAND) => {
                self.machine.apply(&entry.data[1..], events);
                self.deadline.take();
                // A snapshot of version 1 has no count of its events, so no node counts those of that version.
                events.count = 0;
                *is_change = true;
            }
            Some(&BATCH) if entry.data.len() >= BATCH_HEADER_BYTES => {
                *rest = entry.data.slice(BATCH_HEADER_BYTES..);
                *is_change = true;
            }
            Some(_) => {
                let note = note(entry).ok_or(unsupported)?;
                self.apply_note(note)?;
                events.reset(self.metadata.time_ms, self.metadata.version);
                expiry.calls_left = if matches!(note, Note::Time(_)) { EXPIRIES_MAX } else { 0 };
            }
        }
        Ok(applying)
    }

    /// Calls the machine for a batch or a time, until `must_pause`. Returns whether the entry has no work left.
    pub(super) fn run(
        &mut self,
        applying: &mut Applying<M::Reply>,
        events: &mut Events,
        must_pause: &mut impl FnMut() -> bool,
    ) -> Result<bool, Error> {
        while applying.expiry.calls_left > 0
            && self.is_due(self.metadata.time_ms)
            && applying.expiry.allows_call(&self.machine, events.count)
        {
            applying.is_change = true;
            self.machine.expire(events);
            self.deadline.take();
            if must_pause() {
                return Ok(false);
            }
        }
        let mut rest = &applying.rest[..];
        while !rest.is_empty() {
            let command =
                records::take(&mut rest).ok_or(Error::Unsupported { index: applying.entry.index })?;
            let reply = self.machine.apply(command, events);
            self.deadline.take();
            if let Some(replies) = &mut applying.replies {
                replies.push(Some(reply));
            }
            if must_pause() {
                break;
            }
        }
        applying.rest.advance(applying.rest.len() - rest.len());
        Ok(applying.rest.is_empty())
    }

    /// Passes the entry and its events to the outbox. Calls `notify` with each topic that a watch may have.
    pub(super) fn finish(
        &mut self,
        applying: &Applying<M::Reply>,
        events: &Events,
        mut notify: impl FnMut(samestep_emission::Target),
    ) -> Result<(), Error> {
        let (entry, index) = (&applying.entry, Index::new(applying.entry.index));
        self.metadata.events += events.count;
        let outcome = if let Some(record) = body(entry, OUTBOX) {
            // A change is rejected if it has become obsolete, such as the acknowledgement of a removed watch.
            self.outbox.apply_entry(index, record).map(drop)
        } else if applying.is_change && self.is_watched() {
            let events = events.to_emit(self.outbox.limits().payload_bytes_max);
            events.chunk_by(|one, other| one.0 == other.0).for_each(|run| notify(run[0].0));
            let emitted = self.outbox.emit_all(index, &events);
            emitted.map(|emitted| emitted.expect("a watch must be evicted, instead of rejecting an event"))
        } else {
            self.outbox.skip(index)
        };
        outcome.map_err(|_| Error::Unsupported { index: entry.index })
    }

    pub(super) fn is_watched(&self) -> bool {
        self.outbox.subscriptions().len() > 0
    }

    /// Whether the machine's deadline has passed at `time_ms`.
    pub(super) fn is_due(&self, time_ms: u64) -> bool {
        let deadline = self.deadline.get_or_init(|| self.machine.deadline());
        deadline.is_some_and(|deadline| deadline <= UNIX_EPOCH + Duration::from_millis(time_ms))
    }

    fn apply_note(&mut self, note: Note) -> Result<(), Error> {
        match note {
            Note::Time(time_ms) => self.metadata.time_ms = self.metadata.time_ms.max(time_ms),
            Note::Version(version) => {
                check_version::<M>(version)?;
                self.metadata.version = self.metadata.version.max(version);
            }
            Note::Settled(index) => {
                self.metadata.unsettled = self.metadata.unsettled.filter(|(at, _)| *at > index);
            }
            Note::Check => self.metadata.checks += 1,
        }
        Ok(())
    }

    /// Applies `change`, whose context is the new state of its member.
    fn apply_membership(&mut self, index: u64, change: &ConfChange) -> Result<(), Error> {
        let former = &mut self.metadata.extension.former_addresses;
        if change.get_change_type() == ConfChangeType::RemoveNode {
            self.members.current.remove(&change.node_id);
            self.members.removed.insert(change.node_id);
            former.remove(&change.node_id);
        } else {
            let MemberChange { member, retired } =
                decode(&change.context).ok_or(Error::Unsupported { index })?;
            let old = self.members.current.insert(change.node_id, member.clone()).map(|old| old.address);
            for address in old.into_iter().chain(retired).filter(|address| *address != member.address) {
                former.entry(change.node_id).or_default().insert(address);
            }
        }
        self.metadata.unsettled = Some((index, change.node_id));
        Ok(())
    }
}

pub(crate) fn check_version<M: Machine>(needed: u32) -> Result<(), Error> {
    if needed <= M::VERSION { Ok(()) } else { Err(Error::Outdated { version: M::VERSION, needed }) }
}

/// Fills in the header of a batch. `origin` is the incarnation of its node, which numbers its batches.
pub(super) fn seal_batch(mut data: Vec<u8>, origin: u64, number: u64) -> Bytes {
    data[0] = BATCH;
    data[1..BATCH_HEADER_BYTES].copy_from_slice([origin, number].map(u64::to_le_bytes).as_flattened());
    data.into()
}

/// The origin and the number of the batch that `entry` has, if any.
pub(super) fn batch_id(entry: &Entry) -> Option<(u64, u64)> {
    let (origin, rest) = body(entry, BATCH)?.split_first_chunk()?;
    Some((u64::from_le_bytes(*origin), u64::from_le_bytes(*rest.first_chunk()?)))
}

pub(super) fn entry(data: impl Into<Bytes>) -> Entry {
    Entry { data: data.into(), ..Entry::default() }
}

pub(super) fn note_entry(note: Note) -> Entry {
    entry(encode(&(NOTE, note)))
}

pub(super) fn note(entry: &Entry) -> Option<Note> {
    decode(body(entry, NOTE)?)
}

pub(super) fn outbox_entry(change: &Change<'_>) -> Entry {
    let mut data = vec![OUTBOX];
    change.encode(&mut data).expect("a change of a node must be within the limits of its format");
    entry(data)
}

/// The outbox's change that `entry` has, if any.
pub(super) fn outbox_change(entry: &Entry) -> Option<Change<'_>> {
    Change::decode(body(entry, OUTBOX)?).ok()
}

pub(super) fn conf_change(entry: &Entry) -> Option<ConfChange> {
    let is_change = entry.get_entry_type() == EntryType::EntryConfChange;
    is_change.then(|| protobuf::Message::parse_from_bytes(&entry.data).ok())?
}

fn body(entry: &Entry, kind: u8) -> Option<&[u8]> {
    entry.data.strip_prefix(&[kind]).filter(|_| entry.get_entry_type() == EntryType::EntryNormal)
}

/// Maximum number of calls of `expire` for one time. It lets a node continue if a machine never clears its deadline.
const EXPIRIES_MAX: u32 = 1 << 20;
/// After this many calls, the node begins to check whether they change a small state.
const STALL_CALLS: u32 = 1 << 10;
// The first byte of an entry. Only version 1 has written the first kind.
const COMMAND: u8 = 1;
const OUTBOX: u8 = 2;
const BATCH: u8 = 3;
const NOTE: u8 = 4;
