//! The replicated state, and the entries that change it. docs/replica-format.md has their bytes.

use raft::eraftpb::{ConfChange, ConfChangeType, Entry, Snapshot};
use samestep_emission::{Change, Index, Outbox};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::machine::{Events, Machine};
use crate::members::Members;

/// Everything that is equal on all nodes after the same entry.
#[derive(Default)]
pub struct State<M> {
    pub(crate) machine: M,
    /// Also has the index of the last applied entry.
    pub(crate) outbox: Outbox,
    pub(crate) members: Members,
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
    pub(crate) outbox: Vec<u8>,
    pub(crate) parts: Box<dyn Iterator<Item = Vec<u8>>>,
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
    /// The state of a new cluster. It counts as entry 1, so each other node begins with a snapshot of the leader.
    pub fn first<M: Machine>(members: Members) -> Self {
        let mut state = State::<M> { members, ..State::default() };
        let upgraded = state.outbox.apply_entry(Index::new(1), &Outbox::upgrade_record());
        assert!(matches!(upgraded, Ok(Ok(_))), "a new outbox must accept the upgrade record");
        state.image(1)
    }
}

impl<M: Machine> State<M> {
    pub(crate) fn applied(&self) -> u64 {
        self.outbox.applied().get()
    }

    /// `term` is that of the last applied entry.
    pub(super) fn image(&self, term: u64) -> Image {
        let header = Header { index: self.applied(), term, members: self.members.clone() };
        Image { header, outbox: self.outbox.snapshot(), parts: self.machine.snapshot() }
    }

    /// Applies an entry that does not change the membership. Returns the reply to a command.
    pub(super) fn apply(&mut self, entry: &Entry, events: &mut Events) -> Result<Option<M::Reply>, Error> {
        let index = Index::new(entry.index);
        let outcome = match entry.data.split_first() {
            None => self.outbox.skip(index).map(|()| None),
            Some((&COMMAND, command)) => {
                let is_watched = self.outbox.subscriptions().len() > 0;
                events.reset(if is_watched { self.outbox.limits().payload_bytes_max } else { 0 });
                let reply = self.machine.apply(command, events);
                self.outbox.emit_all(index, &events.to_emit()).map(|emitted| {
                    emitted.expect("a watch must be evicted, instead of rejecting an event");
                    Some(reply)
                })
            }
            // A change is rejected if it has become obsolete, such as the acknowledgement of a removed watch.
            Some((&OUTBOX, record)) => self.outbox.apply_entry(index, record).map(|_| None),
            Some(_) => return Err(Error::Unsupported { index: entry.index }),
        };
        outcome.map_err(|_| Error::Unsupported { index: entry.index })
    }

    /// Applies `change`, whose context is the new state of its member.
    pub(super) fn apply_membership(&mut self, index: u64, change: &ConfChange) -> Result<(), Error> {
        let unsupported = Error::Unsupported { index };
        if change.get_change_type() == ConfChangeType::RemoveNode {
            self.members.current.remove(&change.node_id);
            self.members.removed.insert(change.node_id);
        } else {
            let Ok(member) = postcard::from_bytes(&change.context) else { return Err(unsupported) };
            self.members.current.insert(change.node_id, member);
        }
        self.outbox.skip(Index::new(index)).map_err(|_| unsupported)
    }
}

pub(super) fn command_entry(command: &[u8]) -> Entry {
    Entry { data: [&[COMMAND], command].concat().into(), ..Entry::default() }
}

pub(super) fn outbox_entry(change: &Change<'_>) -> Entry {
    let mut data = vec![OUTBOX];
    change.encode(&mut data).expect("a change of a node must be within the limits of its format");
    Entry { data: data.into(), ..Entry::default() }
}

/// The outbox's change that `entry` has, if any.
pub(super) fn outbox_change(entry: &Entry) -> Option<Change<'_>> {
    Change::decode(entry.data.strip_prefix(&[OUTBOX])?).ok()
}

// The first byte of an entry.
const COMMAND: u8 = 1;
const OUTBOX: u8 = 2;
