//! The core of a node. Events enter by `handle_*`, and work leaves by `poll_*`. The futures of the log are such work:
//! the core creates them, and its driver awaits them.

mod calls;
pub(crate) mod invariants;
mod membership;
mod persistence;
mod reads;
mod round_trip;
mod snapshots;
pub(crate) mod state;
mod watchers;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};
use raft::{Config, RawNode, SnapshotStatus, StateRole, Storage};
use samestep_emission::{Change, NodeId, Outbox, Relay, Term};
use samestep_provider_traits::{RandomProvider, SeededRandom, StorageProvider};
use samestep_wal::{LocalWal, RaftRsStore};

use self::calls::Calls;
use self::invariants::{Fact, Invariants};
use self::persistence::{Flush, commit_old_memberships};
use self::reads::Reads;
use self::snapshots::Snapshots;
use self::state::State;
use self::watchers::Watchers;
use crate::error::{CallError, Error};
use crate::machine::{Events, Machine};
use crate::metrics::Metrics;
use crate::options::{ELECTION_TICKS, Options};

pub(crate) type Store<S> = RaftRsStore<LocalWal<S>>;

/// One node, without a clock, a network or tasks.
pub struct Core<M: Machine, S: StorageProvider> {
    raw: RawNode<Store<S>>,
    options: Options,
    random: SeededRandom,
    invariants: Option<Invariants>,
    ticks: u64,
    /// The current election timeout, in ticks.
    election_ticks: usize,
    /// The last term whose leader this node has known.
    led_term: u64,
    /// The tick of each peer's last message.
    heard_at: BTreeMap<u64, u64>,
    /// The hard state of the last `Ready`.
    hard_state: HardState,
    /// The newest term that the log has synced.
    durable_term: u64,
    /// The flush that the driver performs, and the one that collects the later changes.
    flushing: Option<Flush<M::Reply>>,
    next_flush: Option<Flush<M::Reply>>,
    is_fetching: bool,
    outgoing: Vec<Message>,
    committed: VecDeque<Entry>,
    pub(crate) state: State<M>,
    events: Events,
    calls: Calls<M::Reply>,
    reads: Reads,
    snapshots: Snapshots,
    /// Exists while this node leads.
    watchers: Option<Watchers>,
    is_stopped: bool,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// `state` is that of the store's snapshot, whose file has `snapshot_bytes`.
    pub(crate) fn new(
        options: &Options,
        mut store: Store<S>,
        (state, snapshot_bytes): (State<M>, u64),
        random: SeededRandom,
    ) -> raft::Result<Self> {
        commit_old_memberships(&mut store, state.applied())?;
        let config = Config {
            id: options.id,
            election_tick: ELECTION_TICKS.into(),
            heartbeat_tick: 2,
            applied: state.applied(),
            // Together, these fit into the queue of a link.
            max_size_per_msg: 128 << 10,
            max_inflight_msgs: 48,
            max_committed_size_per_ready: 1 << 20,
            check_quorum: true,
            pre_vote: true,
            // The next append, heartbeat or read index carries the commit index.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let raw = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?;
        Ok(Self {
            options: options.clone(),
            invariants: None,
            ticks: 0,
            election_ticks: ELECTION_TICKS.into(),
            led_term: raw.raft.term,
            heard_at: BTreeMap::new(),
            hard_state: raw.raft.hard_state(),
            durable_term: raw.raft.term,
            flushing: None,
            next_flush: None,
            is_fetching: false,
            outgoing: Vec::new(),
            committed: VecDeque::new(),
            events: Events::default(),
            calls: Calls::default(),
            reads: Reads::new(random.next_u64()),
            snapshots: Snapshots::new(state.applied(), snapshot_bytes),
            watchers: None,
            is_stopped: false,
            raw,
            random,
            state,
        })
    }

    /// Reports the node's later actions to `invariants`.
    pub fn check(&mut self, invariants: Invariants) {
        self.invariants = Some(invariants);
    }

    /// Advances the time by a tenth of the election timeout.
    pub fn handle_tick(&mut self) {
        self.ticks += 1;
        let election = usize::from(ELECTION_TICKS);
        // raft-rs would draw the timeout from the operating system.
        if self.raw.raft.election_elapsed == 0 {
            self.election_ticks = self.random.random_range(election..2 * election);
        }
        self.raw.raft.set_randomized_election_timeout(self.election_ticks);
        if self.is_leader() {
            self.raw.tick();
            self.promote_learner();
            if self.is_disk_stalled() {
                self.hand_over();
            }
        } else if self.is_restoring() || self.flushing.is_some() || self.next_flush.is_some() {
            // raft-rs needs a durable log for a campaign. The lease of the old leader ends nevertheless.
            self.raw.raft.election_elapsed += 1;
        } else if self.state.members.ids(true).eq([self.options.id]) {
            let _may_be_too_early = self.raw.campaign();
        } else if self.raw.raft.state != StateRole::Candidate || self.ticks.is_multiple_of(self.patience()) {
            self.raw.tick();
        }
        if self.leader().is_some() {
            self.led_term = self.raw.raft.term;
        }
        self.follow_role();
        self.expire_calls();
        self.expire_reads();
    }

    /// Handles the message of a peer. For a snapshot, the file must be durable.
    ///
    /// # Errors
    ///
    /// [`Error::LostDirectory`] if the leader knows of entries that this node has acknowledged, and lacks.
    pub fn handle_message(&mut self, message: Message) -> Result<(), Error> {
        use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot, MsgTimeoutNow};

        let (kind, raft) = (message.get_msg_type(), &self.raw.raft);
        if kind == MsgHeartbeat && message.term >= raft.term && message.commit > raft.raft_log.last_index() {
            return Err(Error::LostDirectory { id: self.options.id });
        }
        self.heard_at.insert(message.from, self.ticks);
        // Raft repeats these messages. Until then, they take no memory.
        let must_wait = self.is_restoring() && matches!(kind, MsgAppend | MsgSnapshot | MsgTimeoutNow);
        if !must_wait && (self.is_leader() || !self.is_disk_stalled()) {
            let _obsolete = self.raw.step(message);
            self.follow_role();
        }
        Ok(())
    }

    /// Handles a message that could not be sent to `peer`.
    pub fn handle_unreachable(&mut self, peer: u64) {
        self.raw.report_unreachable(peer);
    }

    /// Handles the end of the transfer that a `MsgSnapshot` for `peer` has begun.
    pub fn handle_snapshot_sent(&mut self, peer: u64, has_arrived: bool) {
        self.raw.report_snapshot(
            peer,
            if has_arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure },
        );
    }

    /// Takes the messages that may leave now.
    pub fn poll_messages(&mut self) -> Vec<Message> {
        for message in self.outgoing.iter().filter(|message| !message.reject) {
            let candidate = match message.get_msg_type() {
                MessageType::MsgRequestVote => message.from,
                MessageType::MsgRequestVoteResponse => message.to,
                _ => continue,
            };
            self.report(Fact::Votes { term: message.term, candidate });
        }
        std::mem::take(&mut self.outgoing)
    }

    /// Applies the next committed entry, and answers its call. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// [`Error::Unsupported`] or [`Error::Machine`].
    pub fn apply_next(&mut self) -> Result<bool, Error> {
        let Some(entry) = self.next_committed().is_some().then(|| self.committed.pop_front()).flatten()
        else {
            self.answer_reads();
            return Ok(false);
        };
        if entry.get_entry_type() == EntryType::EntryNormal {
            let reply = self.state.apply(&entry, &mut self.events)?;
            // The first entries of a test already show a wrong snapshot, long before the log relies on one.
            if reply.is_some() && (entry.index < 32 || entry.index.is_power_of_two()) {
                round_trip::check(&self.state.machine, entry.index)?;
            }
            if let Some(caller) = self.take_caller(&entry) {
                let _may_have_left = caller.send(Ok(reply));
            }
        } else {
            self.apply_membership(&entry)?;
        }
        let Entry { index, term, data, .. } = &entry;
        self.report(Fact::Applied { index: *index, term: *term, data, outbox: &self.state.outbox });
        self.raw.advance_apply_to(*index);
        self.raw.mut_store().set_applied(*index);
        self.snapshots.count_applied(&entry);
        Ok(true)
    }

    /// The index of the entry that [`Self::apply_next`] applies, and its change of the outbox if it is one.
    pub fn next_committed(&self) -> Option<(u64, Option<Change<'_>>)> {
        let entry = self.committed.front().filter(|_| !self.is_restoring())?;
        Some((entry.index, state::outbox_change(entry)))
    }

    /// Whether this node was elected, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Whether this node leads, and has applied all entries of earlier leaders.
    pub fn serves(&self) -> bool {
        self.watchers.as_ref().is_some_and(|watchers| watchers.relay.leads(&self.state.outbox))
    }

    /// The watches and their pending events.
    pub fn outbox(&self) -> &Outbox {
        &self.state.outbox
    }

    /// The leader's relay and its outbox, for a test that delivers the events itself.
    pub fn relay(&mut self) -> Option<(&mut Relay, &mut Outbox)> {
        Some((&mut self.watchers.as_mut()?.relay, &mut self.state.outbox))
    }

    /// Raft itself, for a test that starts an election or keeps a deposed leader.
    pub fn raft(&mut self) -> &mut RawNode<Store<S>> {
        &mut self.raw
    }

    /// The state of this node.
    pub fn metrics(&self) -> Metrics {
        let raft = &self.raw.raft;
        Metrics {
            id: self.options.id,
            term: raft.term,
            leader: self.leader(),
            members: self.state.members.current.values().cloned().collect(),
            silent: self
                .state
                .members
                .current
                .keys()
                .copied()
                .filter(|id| self.is_leader() && !self.answers(*id))
                .collect(),
            first_index: self.raw.store().first_index().unwrap_or_default(),
            snapshot_index: self.snapshots.index,
            applied_index: self.state.applied(),
            commit_index: raft.raft_log.committed,
            calls: self.calls.len() + self.reads.len(),
            snapshots_made: self.snapshots.made,
            snapshots_installed: self.snapshots.installed,
            watches: self.state.outbox.subscriptions().len(),
            pending_event_bytes: self.state.outbox.pending_bytes(),
            log: self.raw.store().log().metrics(),
        }
    }

    /// Ends all calls and watch connections, and refuses later ones.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.watchers = None;
        self.refuse_unsubmitted();
        self.calls = Calls::default();
        self.reads = Reads::new(0);
        self.flushing = None;
        self.next_flush = None;
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|leader| *leader != raft::INVALID_ID && !self.is_stopped)
    }

    /// The error that names the node to ask instead.
    pub(crate) fn refusal(&self) -> CallError {
        let leader = self.raw.raft.lead_transferee.or(self.leader()).filter(|id| *id != self.options.id);
        let member = leader.and_then(|id| self.state.members.current.get(&id));
        CallError::Refused { leader: member.map(|member| member.address.clone()) }
    }

    /// Starts an epoch of the outbox if this node has won an election. Ends the work of a leader if it has lost one.
    fn follow_role(&mut self) {
        let term = self.is_leader().then_some(Term::new(self.raw.raft.term));
        if term == self.watchers.as_ref().map(|watchers| watchers.relay.term()) {
            return;
        }
        self.watchers = term.map(|term| Watchers::new(term, &self.options, self.ticks));
        self.refuse_unsubmitted();
        let Some(term) = term else { return };
        self.calls = Calls::default();
        self.report(Fact::Leads { term: term.get() });
        // Each command of this term follows these entries. An entry of an earlier leader may still set other limits.
        let start = Change::StartEpoch { term, node: NodeId::new(self.options.id) };
        let entries = [Change::Configure(self.options.outbox_limits()), start];
        let is_appended = self.append(entries.iter().map(state::outbox_entry).collect());
        assert!(is_appended, "a new leader must accept proposals");
    }

    /// A candidate waits twice as long after each election without a leader, because the voters' syncs may be slow.
    fn patience(&self) -> u64 {
        1 << (self.raw.raft.term - self.led_term).saturating_sub(2).min(4)
    }

    fn report(&self, fact: Fact<'_>) {
        if let Some(invariants) = &self.invariants {
            invariants.check(self.options.id, fact);
        }
    }

    fn log_error(&self, error: raft::Error) -> Error {
        Error::log(self.options.dir.join(LOG), error)
    }
}

impl<M: Machine, S: StorageProvider> fmt::Debug for Core<M, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("id", &self.options.id).finish_non_exhaustive()
    }
}

/// The log's directory in that of the node.
pub(crate) const LOG: &str = "log";
/// The time after which a call without a leader ends: each election has had its chance.
const CALL_TICKS: u64 = 3 * ELECTION_TICKS as u64;
/// Maximum number of commands in flight, and of reads.
const CALLS_MAX: usize = 1 << 16;
