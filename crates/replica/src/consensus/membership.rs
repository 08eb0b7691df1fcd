//! Changes of membership, one node at a time, and the handover of the leadership.

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, EntryType};
use samestep_provider_traits::StorageProvider;

use super::leader::Applied;
use super::state::MemberChange;
use super::{Core, state};
use crate::error::{CallError, Error};
use crate::machine::Machine;
use crate::mechanisms::peers::{Health, is_within};
use crate::members::{MemberRecord, tolerance};
use crate::options::TIMEOUT;
use crate::records::encode;

/// The attempt of a learner to reach the entry that was committed when the attempt began.
pub(super) struct Round {
    number: u64,
    target: u64,
    began_at: u64,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Checks that a node may have this id and address. Returns the member with this id, if there is one.
    pub(crate) fn check_member(&self, id: u64, address: &str) -> Result<Option<MemberRecord>, CallError> {
        self.check_leads()?;
        let members = &self.state.members;
        // Two members may exchange their addresses.
        if let Some(member) = members.current.get(&id) {
            return Ok(Some(member.clone()));
        }
        let problem = match members.current.values().find(|member| member.address == address) {
            Some(MemberRecord { id, address, .. }) => format!("member {id} is at {address}: remove it first"),
            None if members.removed.contains(&id) => format!("member {id} was removed: use a new id"),
            None => return self.check_growth().map(|()| None),
        };
        Err(CallError::Invalid(problem))
    }

    /// Adds a node without a vote, which it gets after it has caught up. Or changes the address of a member, and
    /// retires the address that the member has `configured` for itself.
    pub(crate) fn put_member(
        &mut self,
        id: u64,
        address: &str,
        directory: u128,
        configured: Option<String>,
    ) -> Result<Applied, CallError> {
        let old = self.check_member(id, address)?;
        if old.as_ref().is_some_and(|old| old.directory != directory) {
            return Err(CallError::Busy);
        }
        let is_voter = old.is_some_and(|old| old.is_voter);
        self.propose_member(
            &MemberRecord { id, address: address.to_owned(), is_voter, directory },
            configured,
        )
    }

    /// The leader does not remove itself: the others might never learn that the change is committed.
    pub(crate) fn remove_member(&mut self, id: u64) -> Result<Applied, CallError> {
        self.check_leads()?;
        let members = &self.state.members;
        if members.voters().eq([id]) {
            return Err(CallError::Invalid(format!("member {id} is the only voter: add another one first")));
        }
        if members.removed.contains(&id) {
            return Ok(self.submit_now());
        }
        if !members.current.contains_key(&id) {
            return Err(CallError::Invalid(format!("no member has the id {id}")));
        }
        let (healthy, silent): (Vec<u64>, Vec<u64>) = members
            .voters()
            .filter(|voter| *voter != id)
            .partition(|voter| self.health(*voter) == Health::Healthy);
        if healthy.len() <= silent.len() {
            let is_new = self.is_new_leader();
            return Err(if is_new {
                CallError::Busy
            } else {
                CallError::Invalid(format!(
                    "without member {id}, the cluster would have no majority, because the voters {silent:?} do not \
                     respond or have not caught up: start or remove them first"
                ))
            });
        }
        if id == self.options.id {
            self.leave();
            return Err(self.refusal());
        }
        self.propose_membership(ConfChangeType::RemoveNode, id, Vec::new())
    }

    /// Whether a majority knows of the last change of the member `id`, so that the loss of the leader cannot hide it.
    pub(crate) fn is_settled(&self, id: u64) -> bool {
        self.state.metadata.unsettled.is_none_or(|(_, changed)| changed != id)
    }

    /// Checks that this node's founders cannot begin a second cluster after a loss that this one survives.
    pub(crate) fn check_founders(&self) -> Result<(), Error> {
        let (founders, voters) = (self.options.founders.len(), self.state.members.voters().count());
        if (1..=tolerance(voters)).contains(&founders) {
            return Err(Error::Options(founders_problem(self.options.id, voters)));
        }
        Ok(())
    }

    /// Refuses further commands, and hands over. Returns the ticks that a successor may need.
    pub(crate) fn begin_close(&mut self) -> u64 {
        self.intake().close();
        self.timer.turn_off();
        self.leave();
        self.handover_ticks()
    }

    /// Whether the node has no call in flight, and no successor needs its vote.
    pub(crate) fn may_close(&self) -> bool {
        let needs_successor =
            self.successor().is_some() || (self.leader().is_none() && self.has_voted_lately());
        self.intake().in_flight() == 0 && !needs_successor
    }

    pub(crate) fn handover_ticks(&self) -> u64 {
        2 * TIMEOUT + 4 * self.persistence.sync_ticks
    }

    /// Asks the healthy voter with the longest log to take over.
    pub(super) fn hand_over(&mut self) {
        if let Some(successor) = self.successor().filter(|_| self.raw.transferee().is_none()) {
            self.raw.transfer_leader(successor);
        }
    }

    /// A learner gets its vote after a round of at most an election timeout. Each further round may take one more, because
    /// a distant node always lags. The learner must also have shown that it has the leader's state.
    pub(super) fn promote_learner(&mut self) {
        let (committed, now) = (self.raw.committed(), self.ticks);
        for id in self.state.members.learners().collect::<Vec<_>>() {
            let matched = self.raw.matched(id).unwrap_or(0);
            let is_healthy = self.health(id) == Health::Healthy;
            let Some(leader) = &mut self.leader else { return };
            let round =
                leader.rounds.entry(id).or_insert(Round { number: 1, target: committed, began_at: now });
            if matched < round.target.max(1) || !is_healthy {
                continue;
            }
            let has_kept_up = now - round.began_at <= round.number * TIMEOUT;
            *round = Round { number: round.number + 1, target: committed, began_at: now };
            if has_kept_up && self.agrees_with(id) == Some(true) {
                let member = MemberRecord { is_voter: true, ..self.state.members.current[&id].clone() };
                let _repeated_after_the_next_round = self.propose_member(&member, None);
            }
        }
    }

    /// Passes an applied change to Raft.
    pub(super) fn follow_membership(&mut self, change: &ConfChange) {
        let conf_state = self.raw.apply_conf_change(change);
        debug_assert_eq!(conf_state.voters.len(), self.state.members.voters().count());
        // A new member needs a comparison.
        self.checks.is_due = true;
        // This node was elected after an earlier leader had proposed its removal.
        if self.is_leader() && !conf_state.voters.contains(&self.options.id) {
            self.step_down();
        }
    }

    fn leave(&mut self) {
        self.submit();
        let until = self.ticks + self.handover_ticks();
        self.leader.iter_mut().for_each(|leader| leader.leaves_until = until);
        self.hand_over();
    }

    fn successor(&self) -> Option<u64> {
        let others = self.state.members.voters().filter(|id| self.leader.is_some() && *id != self.options.id);
        // A new leader has no responses yet.
        let is_fit =
            |id: &u64| self.health(*id) == Health::Healthy || (self.is_new_leader() && self.has_contact(*id));
        others.filter(is_fit).max_by_key(|id| self.raw.matched(*id))
    }

    /// Whether an election that has this node's vote may still be running.
    fn has_voted_lately(&self) -> bool {
        ![raft::INVALID_ID, self.options.id].contains(&self.raw.vote()) && self.has_contact(self.raw.vote())
    }

    fn is_new_leader(&self) -> bool {
        is_within(self.leader.as_ref().map(|leader| leader.elected_at), self.ticks, TIMEOUT)
    }

    /// Refuses a further member if the cluster would then survive the loss of all founders that a member still has.
    fn check_growth(&self) -> Result<(), CallError> {
        let count = self.state.members.current.len() + 1;
        if tolerance(count) == tolerance(count - 1) {
            return Ok(());
        }
        for id in self.state.members.current.keys().copied() {
            let own = (id == self.options.id).then_some(self.options.founders.len());
            let problem = match own.or(self.status(id).map(|status| status.founders)) {
                Some(founders) if (1..=tolerance(count)).contains(&founders) => founders_problem(id, count),
                Some(_) => continue,
                None => {
                    format!("member {id} has not responded since this node started: start or remove it first")
                }
            };
            return Err(CallError::Invalid(problem));
        }
        Ok(())
    }

    fn propose_member(
        &mut self,
        member: &MemberRecord,
        retired: Option<String>,
    ) -> Result<Applied, CallError> {
        let kind = if member.is_voter { ConfChangeType::AddNode } else { ConfChangeType::AddLearnerNode };
        self.propose_membership(kind, member.id, encode(&MemberChange { member: member.clone(), retired }))
    }

    fn propose_membership(
        &mut self,
        kind: ConfChangeType,
        id: u64,
        member: Vec<u8>,
    ) -> Result<Applied, CallError> {
        self.check_leads()?;
        if self.raw.has_pending_conf() || !self.serves() {
            return Err(CallError::Busy);
        }
        let mut change = ConfChange { node_id: id, context: member.into(), ..ConfChange::default() };
        change.set_change_type(kind);
        let mut entry = state::entry(change.write_to_bytes().expect("a vector must accept all bytes"));
        entry.set_entry_type(EntryType::EntryConfChange);
        self.push(entry);
        // Raft must know of this change before the next one is checked.
        Ok(self.submit_now())
    }
}

fn founders_problem(id: u64, voters: usize) -> String {
    format!(
        "a cluster of {voters} voters survives the loss of its founders, which would then begin a second cluster: \
         restart node {id} without founders"
    )
}
