//! A Raft node: its log and snapshots on a storage provider, and the outbox that the log feeds.
//!
//! It has no clock, network or task. The caller ticks the node, passes it the received messages, calls
//! [`Node::persist`], sends the returned messages, and applies the committed entries.

mod disk;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType, Snapshot};
use raft::{Config, GetEntriesContext, RawNode, SnapshotStatus, StateRole, Storage};
use samestep_emission::{
    Applied, Change, EncodeError, Index, NodeId, Outbox, Rejected, Relay, RelayOptions, RestoreError, Term,
};
use samestep_provider_traits::StorageProvider;
use samestep_wal::TailModel;

pub use disk::DiskError;
use disk::Store;

/// A replica.
pub struct Node<S: StorageProvider> {
    raw: RawNode<Store<S>>,
    storage: S,
    outbox: Outbox,
    /// Exists while this node leads.
    relay: Option<Relay>,
    /// Entries that are committed and durable, but not applied.
    committed: VecDeque<Entry>,
    /// An installed snapshot, from which the outbox must continue.
    installed: Option<Vec<u8>>,
    options: NodeOptions,
}

/// The state of the disk before a node sends messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Everything that the messages refer to is durable.
    Synced,
    /// It is written, but not synced. This is a deliberate mistake that a simulation must find.
    Hoped,
}

/// The cause of elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elections {
    /// Each node calls one if it has no leader for long enough.
    ByTime,
    /// The caller decides, with [`Node::campaign`]. So a script controls which node leads.
    OnDemand,
}

/// Options of a node. All nodes have the same, except for `id`.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The id of this node, one of `voters`.
    pub id: u64,
    /// The ids of all nodes, from 1.
    pub voters: Vec<u64>,
    /// Number of entries between snapshots. A snapshot removes the log before it.
    pub snapshot_entries: u64,
    /// The cause of elections.
    pub elections: Elections,
    /// Whether a leader without contact to a majority steps down.
    pub checks_quorum: bool,
    /// The possible states of a torn end of the log.
    pub tail: TailModel,
    /// Options of the relay that the leader runs.
    pub relay: RelayOptions,
    /// The state of the disk before messages are sent.
    pub durability: Durability,
}

/// The node cannot continue. Open it again.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the message describes each variant")]
pub enum NodeError {
    #[error("Raft failed")]
    Raft(#[from] raft::Error),
    #[error("the disk failed")]
    Disk(#[from] DiskError),
    #[error("a snapshot cannot be restored")]
    Snapshot(#[from] RestoreError),
    #[error("an entry cannot be applied")]
    Apply(#[from] samestep_emission::ApplyError),
    #[error("an option is out of range")]
    Options(#[from] samestep_emission::RelayOptionsError),
}

/// The record was not proposed. Ask the leader later.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the message describes each variant")]
pub enum ProposeError {
    #[error("this node does not lead")]
    NotLeading,
    #[error("Raft rejects the proposal")]
    Raft(#[from] raft::Error),
    #[error("the record cannot be encoded")]
    Encode(#[from] EncodeError),
}

impl<S: StorageProvider> Node<S> {
    /// Opens the node in the storage, or creates a new one if the storage is empty.
    pub async fn open(storage: S, options: NodeOptions) -> Result<Self, NodeError> {
        let voters = ConfState { voters: options.voters.clone(), ..ConfState::default() };
        let (store, snapshot) = Box::pin(disk::open(&storage, options.tail, voters)).await?;
        let outbox = if snapshot.is_empty() { Outbox::new() } else { Outbox::restore(&snapshot.data)? };
        // Each node has a different election timeout, so that votes do not tie. None is random.
        let election_ticks = match options.elections {
            Elections::ByTime => usize::try_from(10 + 4 * options.id).unwrap_or(usize::MAX - 1),
            Elections::OnDemand => NEVER_TICKS,
        };
        let config = Config {
            id: options.id,
            election_tick: 10,
            min_election_tick: election_ticks,
            max_election_tick: election_ticks + 1,
            heartbeat_tick: 2,
            applied: snapshot.get_metadata().index,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            check_quorum: options.checks_quorum,
            pre_vote: true,
            ..Config::default()
        };
        let raw = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let (relay, installed) = (None, None);
        Ok(Self { raw, storage, outbox, relay, committed: VecDeque::new(), installed, options })
    }

    /// Advances the node's time by one tick.
    pub fn tick(&mut self) {
        self.raw.tick();
    }

    /// Handles a message. Messages that do not apply now are ignored, as if they had been lost.
    pub fn step(&mut self, message: Message) {
        let _ignored = self.raw.step(message);
    }

    /// Calls an election, unless this node leads. It may lose it.
    pub fn campaign(&mut self) {
        let _ignored = self.raw.campaign();
    }

    /// Proposes a record. It may never be committed.
    pub fn propose(&mut self, change: &Change<'_>) -> Result<(), ProposeError> {
        if !self.is_leader() {
            return Err(ProposeError::NotLeading);
        }
        let mut entry = Vec::new();
        change.encode(&mut entry)?;
        Ok(self.raw.propose(Vec::new(), entry)?)
    }

    /// Proposes the upgrade record to a log of version 0.1.0. First replace the binary of every node. A new log needs
    /// no call: its first leader proposes the record.
    pub fn upgrade(&mut self) -> Result<(), ProposeError> {
        if !self.is_leader() {
            return Err(ProposeError::NotLeading);
        }
        Ok(self.raw.propose(Vec::new(), Outbox::upgrade_record())?)
    }

    /// Makes durable everything that must be before messages are sent, and returns the messages. Call it until it
    /// returns `None`.
    pub async fn persist(&mut self) -> Result<Option<Vec<Message>>, NodeError> {
        self.follow_role()?;
        for context in self.raw.mut_store().fetch().await? {
            self.raw.on_entries_fetched(context);
        }
        if !self.raw.has_ready() {
            return Ok(None);
        }
        let mut ready = self.raw.ready();
        let mut messages = ready.take_messages();
        if !ready.snapshot().is_empty() {
            let snapshot = ready.snapshot().clone();
            self.save_snapshot(disk::INSTALLED, &snapshot).await?;
            self.installed = Some(snapshot.data.to_vec());
            self.committed.clear();
            self.raw.mut_store().install_snapshot(snapshot).await?;
        }
        let store = self.raw.mut_store();
        store.append(ready.entries()).await?;
        if let Some(hard_state) = ready.hs() {
            store.set_hard_state(hard_state.clone()).await?;
        }
        if ready.must_sync() && self.options.durability == Durability::Synced {
            store.sync().await?;
        }
        messages.extend(ready.take_persisted_messages());
        self.committed.extend(ready.take_committed_entries());
        let mut rest = self.raw.advance_append(ready);
        messages.extend(rest.take_messages());
        self.committed.extend(rest.take_committed_entries());
        for message in messages.iter().filter(|message| message.get_msg_type() == MessageType::MsgSnapshot) {
            // If the snapshot is lost, the leader notices it by the follower's rejections.
            self.raw.report_snapshot(message.to, SnapshotStatus::Finish);
        }
        Ok(Some(messages))
    }

    /// Index and bytes of the next committed entry. Raft's own entries are empty.
    pub fn next_committed(&self) -> Option<(Index, &[u8])> {
        self.committed.front().map(|entry| (Index::new(entry.index), &entry.data[..]))
    }

    /// Applies the next committed entry. Returns `None` if there is none. The inner result is the outbox's answer, or
    /// `None` for an entry of Raft itself.
    #[expect(clippy::type_complexity, reason = "the entry, its record and the answer can each be missing")]
    pub fn apply_next(&mut self) -> Result<Option<(Index, Option<Result<Applied, Rejected>>)>, NodeError> {
        if let Some(snapshot) = self.installed.take() {
            self.outbox = Outbox::restore(&snapshot)?;
            self.raw.advance_apply_to(self.outbox.applied().get());
        }
        let Some(entry) = self.committed.pop_front() else { return Ok(None) };
        let index = Index::new(entry.index);
        let answer = if entry.data.is_empty() {
            self.outbox.skip(index)?;
            None
        } else {
            Some(self.outbox.apply_entry(index, &entry.data)?)
        };
        self.raw.advance_apply_to(entry.index);
        self.raw.mut_store().set_applied(entry.index);
        Ok(Some((index, answer)))
    }

    /// Makes a snapshot of the outbox if the log has grown enough, and removes the log before it.
    pub async fn compact(&mut self) -> Result<bool, NodeError> {
        let applied = self.outbox.applied().get();
        if applied < self.snapshot_index() + self.options.snapshot_entries {
            return Ok(false);
        }
        let mut snapshot = Snapshot { data: self.outbox.snapshot().into(), ..Snapshot::default() };
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (applied, self.raw.store().term(applied)?);
        meta.set_conf_state(self.raw.store().initial_state()?.conf_state);
        self.save_snapshot(disk::MADE, &snapshot).await?;
        self.raw.mut_store().compact(snapshot).await?;
        Ok(true)
    }

    /// The relay and its outbox, while this node leads. See [`Relay::poll`].
    pub fn relay(&mut self) -> Option<(&mut Relay, &mut Outbox)> {
        Some((self.relay.as_mut()?, &mut self.outbox))
    }

    /// The outbox that the log feeds.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Whether this node was elected, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Whether this node leads and has applied its own epoch, so that it can serve clients.
    pub fn serves(&self) -> bool {
        self.relay.as_ref().is_some_and(|relay| relay.leads(&self.outbox))
    }

    /// The id of this node.
    pub fn id(&self) -> u64 {
        self.options.id
    }

    /// The current Raft term.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Term and index of the newest entry. The node with the higher pair can win an election.
    pub fn newest(&self) -> (u64, u64) {
        let log = &self.raw.raft.raft_log;
        (log.last_term(), log.last_index())
    }

    /// Index of the snapshot before the log; 0 if there is none.
    pub fn snapshot_index(&self) -> u64 {
        self.raw.store().first_index().map_or(0, |first| first - 1)
    }

    /// Whether the log has never had an entry other than Raft's own.
    fn is_new(&self) -> bool {
        let store = self.raw.store();
        let end = store.last_index().map_or(0, |last| last + 1);
        let entries = store.entries(1, end, None, GetEntriesContext::empty(false));
        entries.is_ok_and(|entries| entries.iter().all(|entry| entry.data.is_empty()))
    }

    /// Makes `snapshot` durable. Entries after it may be committed, but they need not be durable yet.
    async fn save_snapshot(&self, prefix: &str, snapshot: &Snapshot) -> Result<(), DiskError> {
        let hard_state = HardState { commit: snapshot.get_metadata().index, ..self.raw.raft.hard_state() };
        disk::save_snapshot(&self.storage, prefix, snapshot, &hard_state).await
    }

    /// Creates a relay and starts an epoch if this node became the leader. Removes the relay if it no longer leads.
    fn follow_role(&mut self) -> Result<(), NodeError> {
        let term = Term::new(self.raw.raft.term);
        if !self.is_leader() {
            self.relay = None;
        } else if self.relay.as_ref().is_none_or(|relay| relay.term() != term) {
            self.relay = Some(Relay::new(term, self.options.relay)?);
            let start = Change::StartEpoch { term, node: NodeId::new(self.options.id) };
            // Proposals are rejected only if another leader is about to take over.
            if self.is_new() {
                let _lost = self.upgrade();
            }
            let _lost = self.propose(&start);
        }
        Ok(())
    }
}

/// Longer than any test runs.
const NEVER_TICKS: usize = 1 << 30;
