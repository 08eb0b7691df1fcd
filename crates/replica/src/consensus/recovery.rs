//! Connects [`Recovery`](crate::mechanisms::recovery::Recovery) and
//! [`Generations`](crate::mechanisms::generations::Generations) to Raft and to the peers.

use std::time::Duration;

use raft::StateRole;
use raft::eraftpb::Message;
use samestep_provider_traits::{StorageProvider, assert_reachable};
use serde::{Deserialize, Serialize};

use super::Core;
use super::raw_node::LogCheck;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::generations::{Admission, Generation, Process, Table};
use crate::mechanisms::recovery::{LogEnd, RecoveryState};
use crate::options::TIMEOUT;

/// The part of a log that must never get lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promises {
    /// The last entry that is durable and committed.
    pub(crate) commit: u64,
    /// The term, and whether the node has voted in it.
    pub(crate) vote: (u64, bool),
}

/// The durable knowledge of a node that is not replicated, apart from its [`RecoveryState`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalState {
    /// It has no meaning while the node is recovering.
    pub(crate) generation: Generation,
    pub(crate) generations: Table,
    /// Whether all voters have ever had the same exact hash.
    pub(crate) has_agreed: bool,
    /// A majority had the same bytes in another order after this entry.
    pub(crate) reordered_at: Option<u64>,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(crate) fn recovery_state(&self) -> RecoveryState {
        self.recovery.state()
    }

    pub(crate) fn promises(&self) -> Promises {
        let (term, vote) = self.persistence.durable_vote;
        let commit = self.raw.committed().min(self.raw.persisted());
        Promises { commit, vote: (term, vote != raft::INVALID_ID) }
    }

    /// Call [`Self::handle_stored`] once a new value is durable.
    pub(crate) fn local_state(&self) -> LocalState {
        LocalState {
            generation: self.generations.own().unwrap_or_default(),
            generations: self.generations.known().clone(),
            has_agreed: self.checks.comparison.has_agreed(),
            reordered_at: self.checks.reordered_at,
        }
    }

    pub(crate) fn handle_stored(&mut self, local: LocalState) {
        self.generations.handle_stored(local.generations);
        self.is_status_due = true;
    }

    pub(crate) fn process(&self) -> Process {
        Process { incarnation: self.incarnation, generation: self.generations.own() }
    }

    /// Decides whether `process` may act as the member `id`, which may be this node.
    pub(crate) fn judge_process(&mut self, id: u64, process: Process) -> Admission {
        match id == self.options.id {
            true if process.incarnation == self.incarnation => Admission::Accepted,
            true => Admission::Duplicate,
            false => self.generations.judge(id, process, self.ticks),
        }
    }

    /// Whether Raft may count the messages of this process of the peer `id`.
    pub(crate) fn is_current(&self, id: u64, incarnation: u64) -> bool {
        self.generations.is_current(id, incarnation)
    }

    /// Whether this node may belong to a copy of the whole cluster, whose original the peer `id` could not tell from it.
    pub(crate) fn avoids_original_of(&self, id: u64) -> bool {
        self.recovery.is_recovering()
            || (self.generations.own() != Some(Generation::default())
                && self.generations.known().get(id) == Generation::default())
    }

    /// Handles a peer's rejection of the generation in `process`.
    ///
    /// # Errors
    ///
    /// [`Error::Superseded`], unless the node is recovering, and so can claim a higher generation.
    pub(crate) fn handle_superseded(&mut self, process: Process) -> Result<(), Error> {
        if process != self.process() {
            return Ok(());
        }
        if !self.recovery.is_recovering() {
            return Err(Error::Superseded { id: self.options.id });
        }
        self.restart_recovery();
        Ok(())
    }

    /// Learns the generations that a peer knows. Returns `false` if they include a later copy of this healthy node. The
    /// peer may belong to a copy of the whole cluster, so only a peer that this node has dialed can stop it.
    pub(super) fn merge_generations(&mut self, table: &Table) -> bool {
        if self.generations.is_outdated_by(table) {
            if !self.recovery.is_recovering() {
                return false;
            }
            self.restart_recovery();
        }
        let removed = &self.state.members.removed;
        let unsettled = self.state.metadata.unsettled.map(|(_, id)| id);
        for id in self.generations.merge(table, |id| removed.contains(&id) && unsettled != Some(id)) {
            self.raw.discard_responses(id);
            self.recovery.forget(id);
            self.is_status_due = true;
        }
        self.follow_role();
        true
    }

    /// A sole voter has committed each change of membership itself. So if a peer knows other `voters`, this directory is
    /// an old copy that no peer has reached in time. The node then stops for good, and the call returns `true`.
    pub(super) fn check_fork(&mut self, voters: &[u64]) -> bool {
        let members = &self.state.members;
        let is_forked = self.serves()
            && !self.raw.has_pending_conf()
            && members.voters().eq([self.options.id])
            && voters.iter().any(|id| *id != self.options.id && !members.removed.contains(id));
        if is_forked {
            self.recovery.handle_fork();
            self.stop();
        }
        self.recovery.state() == RecoveryState::Forked
    }

    /// Whether this node may vote for a candidate whose log ends at `last`.
    pub(super) fn may_support(&self, last: LogEnd) -> bool {
        !self.recovery.is_recovering() || self.floor().is_some_and(|floor| last >= floor)
    }

    /// Whether the node needs only time to finish its recovery.
    pub(super) fn will_recover(&self) -> bool {
        if self.recovery.state() != RecoveryState::Recovering {
            return false;
        }
        let voters = self.newest_voters();
        !voters.is_empty() && voters.iter().all(|id| self.has_contact(*id))
    }

    pub(super) fn begin_recovery(&mut self) {
        if self.recovery.state() == RecoveryState::Healthy {
            self.restart_recovery();
        }
    }

    pub(super) fn advance_recovery(&mut self) {
        if !self.recovery.is_recovering() {
            return;
        }
        if self.generations.own().is_none() && self.floor().is_some() {
            self.generations.claim(self.incarnation);
            // The original may append entries until the peers have stored the claim.
            self.recovery.restart();
            self.is_status_due = true;
        }
        let Some(floor) = self.floor() else { return };
        if self.recovery.begin_catching_up() {
            let term = self.statuses().map(|status| status.term).max();
            self.raw.abstain_through(term.unwrap_or(0));
        }
        let durable = (self.raw.term_at(self.raw.persisted()), self.raw.persisted());
        if durable >= floor && !self.is_syncing_vote() {
            assert_reachable!("a node catches up after it may have lost entries");
            self.recovery.finish();
            self.is_status_due = true;
        }
    }

    pub(super) fn check_log(&mut self, message: &mut Message) -> Result<(), Error> {
        match self.raw.check_log(message) {
            LogCheck::Consistent => {}
            LogCheck::LostEntries => self.begin_recovery(),
            LogCheck::Conflict(index) => {
                let problem = format!(
                    "the leader lacks the committed entry {index}, so the disks of other nodes were rolled back: \
                     keep this directory, and restore a new cluster from it if you need its commands"
                );
                return Err(Error::storage(&self.options.dir, problem));
            }
        }
        Ok(())
    }

    fn restart_recovery(&mut self) {
        self.recovery.restart();
        self.generations.abandon();
        self.is_status_due = true;
        if self.raw.role() != StateRole::Follower {
            self.step_down();
        }
    }

    fn floor(&self) -> Option<LogEnd> {
        let voters = self.newest_voters();
        // The copy of a sole voter may be older than the other voters, so it waits for their calls.
        let listen_ticks = self.options.ticks_in(LISTEN_TIME).max(4 * TIMEOUT);
        if voters == [self.options.id] && self.ticks < listen_ticks {
            return None;
        }
        self.recovery.floor(self.options.id, &voters)
    }

    /// The membership of a recovering node may be old too.
    fn newest_voters(&self) -> Vec<u64> {
        let newer = self.statuses().filter(|status| status.applied > self.state.applied());
        let newest = newer.max_by_key(|status| status.applied);
        newest.map_or_else(|| self.state.members.voters().collect(), |status| status.voters.clone())
    }
}

/// A peer notices a dead connection, and makes a new one, within this time.
const LISTEN_TIME: Duration = Duration::from_secs(5);
