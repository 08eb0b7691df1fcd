//! The core of a node. Events enter by `handle_*`, and work leaves by `poll_*`. The futures of the log are such work:
//! the core creates them, and its driver awaits them.

mod apply;
mod calls;
mod checks;
mod election;
pub(crate) mod invariants;
mod leader;
mod membership;
mod persistence;
mod raw_node;
mod reads;
pub(crate) mod recovery;
mod replication;
mod snapshots;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod watchers;

use std::collections::BTreeMap;
use std::fmt;

use raft::eraftpb::{Message, MessageType};
use raft::{StateRole, Storage};
use samestep_emission::Outbox;
use samestep_provider_traits::{RandomProvider, SeededRandom, StorageProvider};
use samestep_wal::{LocalWal, RaftRsStore};

use self::apply::Committed;
use self::calls::Calls;
use self::checks::Checks;
use self::invariants::{Fact, Invariants};
use self::leader::Leader;
use self::persistence::{Persistence, raise_commit};
use self::raw_node::RawNode;
use self::reads::Reads;
use self::recovery::LocalState;
use self::snapshots::Snapshots;
use self::state::State;
use self::status::Remote;
use crate::error::{CallError, Error, WatchError};
use crate::follow::Feed;
use crate::machine::Machine;
use crate::mechanisms::clock::Clock;
use crate::mechanisms::election::ElectionTimer;
use crate::mechanisms::generations::Generations;
use crate::mechanisms::peers::{Health, Peers};
use crate::mechanisms::recovery::{Recovery, RecoveryState};
use crate::metrics::Metrics;
use crate::options::{Options, TIMEOUT};

pub(crate) type Store<S> = RaftRsStore<LocalWal<S>>;

/// One node, without a clock, a network or tasks.
pub struct Core<M: Machine, S: StorageProvider> {
    raw: RawNode<Store<S>>,
    options: Options,
    invariants: Option<Invariants>,
    /// A random number for this start of the node. It is not 0.
    incarnation: u64,
    ticks: u64,
    clock: Clock,
    timer: ElectionTimer,
    recovery: Recovery,
    generations: Generations,
    peers: Peers,
    remotes: BTreeMap<u64, Remote>,
    is_status_due: bool,
    persistence: Persistence,
    outgoing: Vec<Message>,
    committed: Committed<M::Reply>,
    pub(crate) state: State<M>,
    feed: Feed,
    calls: Calls<M::Reply>,
    reads: Reads,
    snapshots: Snapshots,
    checks: Checks,
    /// Exists while this node leads.
    leader: Option<Leader>,
    warnings: Vec<Warning>,
    is_stopped: bool,
}

/// A mistake of the machine that does not stop the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Warning {
    UnorderedBytes,
    /// Many calls of `expire` have changed nothing.
    StalledExpiry,
    /// The calls of `expire` have reached their limit.
    LongExpiry,
}

/// The content of a directory.
pub(crate) struct Recovered<M, S: StorageProvider> {
    pub(crate) store: Store<S>,
    /// The state of the store's snapshot, whose file has `snapshot_bytes`.
    pub(crate) state: State<M>,
    pub(crate) snapshot_bytes: u64,
    /// An entry of the store that is known to be committed.
    pub(crate) commit: u64,
    pub(crate) recovery: RecoveryState,
    pub(crate) local: LocalState,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(crate) fn new(
        options: &Options,
        recovered: Recovered<M, S>,
        random: SeededRandom,
    ) -> raft::Result<Self> {
        let Recovered { mut store, state, snapshot_bytes, commit, recovery, local } = recovered;
        raise_commit(&mut store, state.applied(), commit)?;
        let raw = RawNode::new(options.id, state.applied(), store)?;
        let generation = (recovery == RecoveryState::Healthy).then_some(local.generation);
        Ok(Self {
            options: options.clone(),
            invariants: None,
            incarnation: random.fork(&format!("start at {}", raw.last_index())).next_u64() | 1,
            ticks: 0,
            clock: Clock::new(options.id, 2 * options.election_timeout),
            recovery: Recovery::new(recovery),
            generations: Generations::new(options.id, generation, local.generations),
            peers: Peers::new(options.id),
            remotes: BTreeMap::new(),
            is_status_due: true,
            persistence: Persistence::new(raw.hard_state()),
            outgoing: Vec::new(),
            committed: Committed::default(),
            feed: Feed::new(options.watch_bytes_max),
            calls: Calls::new(),
            reads: Reads::default(),
            snapshots: Snapshots::new(state.applied(), snapshot_bytes, random.random_range(0..16)),
            checks: Checks::new::<M>(snapshot_bytes, raw.last_index(), local.has_agreed),
            leader: None,
            warnings: Vec::new(),
            is_stopped: false,
            timer: ElectionTimer::new(random, raw.term()),
            raw,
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
        self.step_clock();
        self.watch_disk();
        self.advance_recovery();
        if self.is_leader() {
            self.tick_leader();
        } else {
            self.tick_election();
        }
        self.follow_role();
        self.tick_calls();
        self.expire_reads();
        self.is_status_due |= self.ticks.is_multiple_of(TIMEOUT / 2);
    }

    /// Handles the message of a peer. For a snapshot, the file must be durable.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the leader contradicts a committed entry.
    pub fn handle_message(&mut self, mut message: Message) -> Result<(), Error> {
        use MessageType as Kind;

        self.check_log(&mut message)?;
        if !self.takes_part() {
            return Ok(());
        }
        match message.get_msg_type() {
            Kind::MsgPropose => self.handle_forwarded(message),
            Kind::MsgAppendResponse | Kind::MsgHeartbeatResponse => self.handle_response(message),
            Kind::MsgRequestPreVote | Kind::MsgRequestVote => self.handle_vote_request(message),
            // Raft repeats these messages. Until then, they take no memory.
            Kind::MsgAppend | Kind::MsgSnapshot if self.is_restoring() || self.committed.is_full() => {}
            Kind::MsgReadIndex => self.handle_read_request(message),
            Kind::MsgTimeoutNow if !self.may_campaign() => {}
            _ => self.raw.step(message),
        }
        self.follow_role();
        Ok(())
    }

    /// Takes the messages that may leave now.
    pub fn poll_messages(&mut self) -> Vec<Message> {
        let mut messages = std::mem::take(&mut self.outgoing);
        for message in messages.iter().filter(|message| !message.reject) {
            let candidate = match message.get_msg_type() {
                MessageType::MsgRequestVote => message.from,
                MessageType::MsgRequestVoteResponse => message.to,
                _ => continue,
            };
            self.report(Fact::Votes { term: message.term, candidate });
        }
        self.limit_appends(&mut messages);
        messages
    }

    /// Whether this node was elected, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raw.role() == StateRole::Leader
    }

    /// Whether this node leads, and has applied all entries of earlier leaders.
    pub fn serves(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.term == self.state.outbox.leader_epoch().term.get())
    }

    /// The watches and their pending events.
    pub fn outbox(&self) -> &Outbox {
        &self.state.outbox
    }

    /// The outbox, for a test that delivers the events itself.
    pub fn outbox_mut(&mut self) -> &mut Outbox {
        &mut self.state.outbox
    }

    /// Sets whether a leader without a quorum steps down, for a test that keeps a deposed leader.
    pub fn set_check_quorum(&mut self, checks_quorum: bool) {
        self.raw.set_check_quorum(checks_quorum);
    }

    /// Asks the member `id` to take over, for a test.
    pub fn transfer_leader(&mut self, id: u64) {
        self.raw.transfer_leader(id);
    }

    /// The state of this node.
    pub fn metrics(&self) -> Metrics {
        let ids = || self.state.members.current.keys().copied();
        Metrics {
            id: self.options.id,
            term: self.raw.term(),
            leader: self.leader(),
            members: self.state.members.to_list(),
            silent: ids().filter(|id| self.health(*id) <= Health::Stuck).collect(),
            progress: ids().map(|id| self.progress(id)).collect(),
            version: self.state.metadata.version,
            is_in_doubt: self.recovery.is_recovering(),
            is_disk_stalled: self.is_disk_stalled(),
            restored_index: self.state.metadata.restored_index,
            first_index: self.raw.store().first_index().unwrap_or_default(),
            snapshot_index: self.snapshots.index,
            applied_index: self.state.applied(),
            commit_index: self.raw.committed(),
            last_index: self.raw.last_index(),
            calls: self.intake().in_flight() + self.reads.len(),
            snapshots_made: self.snapshots.made,
            snapshots_installed: self.snapshots.installed,
            watches: self.state.outbox.subscriptions().len(),
            pending_event_bytes: self.state.outbox.pending_bytes(),
            log: self.raw.store().log().metrics(),
        }
    }

    /// Ends all calls, followers and watch connections, and refuses later ones.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.leader = None;
        self.intake().close();
        self.end_calls(&CallError::Stopped);
        self.reads = Reads::default();
        self.snapshots.backups.clear();
        self.feed.fail(&WatchError::Stopped);
    }

    pub(crate) fn poll_warnings(&mut self) -> Vec<Warning> {
        std::mem::take(&mut self.warnings)
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.raw.leader().filter(|_| !self.is_stopped)
    }

    /// The address of the leader, unless this node leads.
    pub(crate) fn leader_address(&self) -> Option<String> {
        let leader = self.raw.transferee().or(self.leader()).filter(|id| *id != self.options.id);
        Some(self.state.members.current.get(&leader?)?.address.clone())
    }

    /// The error of a call that has had no effect.
    pub(crate) fn refusal(&self) -> CallError {
        if self.is_stopped {
            CallError::Stopped
        } else {
            CallError::Refused { leader: self.leader_address() }
        }
    }

    /// A follower with a stalled disk ignores its peers, so that their entries take no memory.
    fn takes_part(&self) -> bool {
        !matches!(self.recovery.state(), RecoveryState::Recovering | RecoveryState::Forked)
            && (self.is_leader() || !self.is_disk_stalled())
    }

    fn warn(&mut self, warning: Warning) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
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
