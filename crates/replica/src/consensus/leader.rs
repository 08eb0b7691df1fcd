//! The state and the duties that only a leader has. One of them is to put the cluster's time into the log.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_channel::oneshot;
use raft::eraftpb::Entry;
use samestep_emission::{Change, NodeId, Term};
use samestep_provider_traits::{StorageProvider, assert_reachable};

use super::Core;
use super::invariants::Fact;
use super::membership::Round;
use super::state::{self, Note};
use super::watchers::Watchers;
use crate::error::CallError;
use crate::machine::Machine;
use crate::mechanisms::clock::Reading;
use crate::options::TIMEOUT;

pub(super) struct Leader {
    pub(super) term: u64,
    pub(super) elected_at: u64,
    /// The entries that Raft gets together, after the current flush.
    pub(super) inbox: Vec<Entry>,
    /// The number of the next batch of each origin.
    pub(super) next_batches: BTreeMap<u64, u64>,
    /// By the index that they wait for.
    waiters: VecDeque<(u64, oneshot::Sender<()>)>,
    pub(super) watchers: Watchers,
    /// The round of each learner.
    pub(super) rounds: BTreeMap<u64, Round>,
    /// The values of the last notes.
    time_ms: u64,
    version: u32,
    settled: u64,
    /// The leader tries to hand over until this tick.
    pub(super) leaves_until: u64,
}

/// Becomes ready when this node has applied an entry. It is cancelled if the node has lost its leadership before.
pub(crate) type Applied = oneshot::Receiver<()>;

impl Leader {
    pub(super) fn handle_applied(&mut self, index: u64) {
        let due = self.waiters.partition_point(|(awaited, _)| *awaited <= index);
        for (_, waiter) in self.waiters.drain(..due) {
            let _may_have_left = waiter.send(());
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Proposes a change of the outbox, with the next flush.
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] if this node does not lead.
    pub fn propose_change(&mut self, change: &Change<'_>) -> Result<(), CallError> {
        self.check_leads()?;
        self.push(state::outbox_entry(change));
        Ok(())
    }

    /// Sets the time since 1970, and that of a monotonic clock.
    pub(crate) fn set_clock(&mut self, wall: Duration, uptime: Duration) {
        self.clock.set(wall, uptime);
    }

    /// Returns each member whose wall clock is wrong, and its lead in seconds.
    pub(crate) fn poll_skewed_clocks(&mut self) -> Vec<(u64, i64)> {
        let members = &self.state.members;
        self.clock.poll_skewed(&members.voters().collect::<Vec<_>>(), members.current.keys().copied())
    }

    pub(super) fn handle_reading(&mut self, from: u64, reading: Option<Reading>, is_leader: bool) {
        self.clock.handle_reading(from, reading, is_leader);
        self.step_clock();
    }

    /// Lets a leader's time step forward to that of the log and of a majority.
    pub(super) fn step_clock(&mut self) {
        if self.leader.is_some() {
            self.clock.keep_up_with(self.state.metadata.time_ms);
            self.clock.lead(&self.state.members.voters().collect::<Vec<_>>());
        }
    }

    /// Proposes the time if the machine's deadline has passed, and returns whether it has.
    pub(super) fn propose_due_time(&mut self) -> bool {
        let now = self.clock.now_ms();
        let is_due = self.state.is_due(now);
        if let Some(leader) = self.leader.as_mut().filter(|leader| is_due && now > leader.time_ms) {
            leader.time_ms = now;
            leader.inbox.push(state::note_entry(Note::Time(now)));
        }
        is_due
    }

    /// Passes the inbox to Raft immediately, and returns a signal for its last entry.
    pub(crate) fn submit_now(&mut self) -> Applied {
        self.submit();
        let (waiter, applied) = oneshot::channel();
        if let Some(leader) = self.leader.as_mut().filter(|leader| leader.inbox.is_empty()) {
            leader.waiters.push_back((self.raw.last_index(), waiter));
            // If the call has added no entry, an idle node may never apply another one.
            leader.handle_applied(self.state.applied());
        }
        applied
    }

    /// Proposes the notes and changes that are due. Call it at each tick.
    pub(crate) fn sweep(&mut self) {
        if !self.serves() || self.check_leads().is_err() {
            return;
        }
        self.sweep_watches();
        if self.is_check_due() {
            self.push(state::note_entry(Note::Check));
        }
        let versions = self.state.members.current.keys().map(|id| self.version_of(*id).unwrap_or(0));
        let version = versions.min().unwrap_or(0);
        let Some(leader) = &mut self.leader else { return };
        if version > leader.version.max(self.state.metadata.version) && !self.raw.has_pending_conf() {
            leader.version = version;
            leader.inbox.push(state::note_entry(Note::Version(version)));
        }
        // A note that is on its way will expire the same deadline.
        if leader.time_ms <= self.state.metadata.time_ms {
            self.propose_due_time();
        }
    }

    pub(crate) fn check_leads(&self) -> Result<(), CallError> {
        let leads = self.leader.is_some() && self.raw.transferee().is_none();
        if leads { Ok(()) } else { Err(self.refusal()) }
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.leader.as_mut().expect("only a leader must propose").inbox.push(entry);
    }

    /// Passes the inbox to Raft as one proposal. During a handover, the inbox waits.
    pub(super) fn submit(&mut self) {
        let now = self.clock.now_ms();
        let is_ready = |leader: &&mut Leader| !leader.inbox.is_empty() && self.raw.transferee().is_none();
        let Some(leader) = self.leader.as_mut().filter(is_ready) else { return };
        let mut entries = std::mem::take(&mut leader.inbox);
        if now > leader.time_ms && entries.iter().any(|entry| state::batch_id(entry).is_some()) {
            leader.time_ms = now;
            entries.insert(0, state::note_entry(Note::Time(now)));
        }
        self.raw.propose_all(entries);
    }

    /// Proposes the note that follows a change of membership.
    pub(super) fn settle(&mut self) {
        if let (Some((index, _)), Some(leader)) = (self.state.metadata.unsettled, &mut self.leader)
            && leader.settled < index
        {
            leader.settled = index;
            leader.inbox.push(state::note_entry(Note::Settled(index)));
        }
    }

    pub(super) fn tick_leader(&mut self) {
        let Some(leader) = &self.leader else { return };
        let is_leaving = self.ticks <= leader.leaves_until;
        let is_active = |id: u64| {
            let responded_at = self.peers.responded_at(id).unwrap_or(0);
            id == self.options.id || self.ticks < responded_at.max(leader.elected_at) + 2 * TIMEOUT
        };
        if self.raw.checks_quorum() && !self.state.members.has_majority(is_active) {
            assert_reachable!("a leader steps down without a quorum");
            return self.step_down();
        }
        self.raw.tick_leader(is_active);
        self.peers.handle_progress(self.ticks, self.raw.committed(), |id| self.raw.matched(id).unwrap_or(0));
        self.promote_learner();
        if is_leaving || self.is_disk_stalled() {
            self.hand_over();
        }
    }

    pub(super) fn step_down(&mut self) {
        self.raw.step_down();
        self.follow_role();
    }

    /// Starts an epoch of the outbox if this node has won an election. Ends the work of a leader if it has lost one.
    pub(super) fn follow_role(&mut self) {
        let term = (self.is_leader() && !self.is_stopped).then_some(self.raw.term());
        if term == self.leader.as_ref().map(|leader| leader.term) {
            return;
        }
        self.leader = None;
        let Some(term) = term else { return };
        self.report(Fact::Leads { term });
        self.peers.handle_elected(self.ticks);
        self.checks.is_due = true;
        // Each command of this term follows these entries. An entry of an earlier leader may still set other limits.
        let start = Change::StartEpoch { term: Term::new(term), node: NodeId::new(self.options.id) };
        self.leader = Some(Leader {
            term,
            elected_at: self.ticks,
            inbox: [Change::Configure(self.options.outbox_limits()), start]
                .iter()
                .map(state::outbox_entry)
                .collect(),
            next_batches: BTreeMap::new(),
            waiters: VecDeque::new(),
            watchers: Watchers::new(&self.options, self.ticks),
            rounds: BTreeMap::new(),
            time_ms: 0,
            version: 0,
            settled: 0,
            leaves_until: 0,
        });
        self.step_clock();
        self.submit();
        // The appends may wait behind older data, on their own connection.
        self.raw.ping();
    }
}
