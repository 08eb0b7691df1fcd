//! Changes of membership, one node at a time, and the handover of the leadership.

use futures_channel::oneshot;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use samestep_provider_traits::StorageProvider;

use super::Core;
use crate::error::{CallError, Error};
use crate::machine::Machine;
use crate::members::Member;
use crate::options::ELECTION_TICKS;
use crate::records::encode;

type Proposed<R> = Result<oneshot::Receiver<Result<Option<R>, CallError>>, CallError>;

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Checks that a node may have this id and address. Returns whether it is a member already.
    pub(crate) fn check_new_member(&self, id: u64, address: &str) -> Result<bool, CallError> {
        self.check_leads()?;
        let members = &self.state.members;
        let problem =
            match members.current.values().find(|member| member.id == id || member.address == address) {
                Some(member) if member.id == id && member.address == address => return Ok(true),
                Some(Member { id, address, .. }) => format!("member {id} is at {address}: remove it first"),
                None if members.removed.contains(&id) => format!("member {id} was removed: use a new id"),
                None => return Ok(false),
            };
        Err(CallError::Invalid(problem))
    }

    /// Adds a node without a vote. It gets one after it has caught up.
    pub(crate) fn add_member(&mut self, member: &Member) -> Proposed<M::Reply> {
        if self.check_new_member(member.id, &member.address)? {
            return Err(CallError::Busy);
        }
        self.propose_membership(ConfChangeType::AddLearnerNode, member.id, encode(member))
    }

    /// The leader does not remove itself: the others might never learn that the change is committed.
    pub(crate) fn remove_member(&mut self, id: u64) -> Proposed<M::Reply> {
        self.check_leads()?;
        let members = &self.state.members;
        if members.ids(true).eq([id]) {
            return Err(CallError::Invalid(format!("member {id} is the only voter: add another one first")));
        }
        if !members.current.contains_key(&id) && !members.removed.contains(&id) {
            return Err(if self.serves() {
                CallError::Invalid(format!("no member has the id {id}"))
            } else {
                CallError::Busy
            });
        }
        let (answering, silent): (Vec<u64>, Vec<u64>) =
            members.ids(true).filter(|voter| *voter != id).partition(|voter| self.answers(*voter));
        if answering.len() <= silent.len() {
            return Err(CallError::Invalid(format!(
                "without member {id}, the cluster would have no majority, because the voters {silent:?} do not answer: \
                 start or remove them first"
            )));
        }
        if id == self.options.id {
            self.hand_over();
            return Err(self.refusal());
        }
        self.propose_membership(ConfChangeType::RemoveNode, id, Vec::new())
    }

    /// Whether the node `id` has sent a message within an election timeout. Followers send theirs only to the leader.
    pub(crate) fn answers(&self, id: u64) -> bool {
        id == self.options.id
            || self.heard_at.get(&id).is_some_and(|at| self.ticks <= at + u64::from(ELECTION_TICKS))
    }

    /// Asks the voter with the longest log to take over. Returns whether there is one.
    pub(crate) fn hand_over(&mut self) -> bool {
        let others = self.state.members.ids(true).filter(|id| *id != self.options.id);
        let progress = |id: &u64| self.raw.raft.prs().get(*id).map(|peer| (self.answers(*id), peer.matched));
        let Some(successor) = others.max_by_key(progress).filter(|_| self.is_leader()) else { return false };
        if self.raw.raft.lead_transferee.is_none() {
            self.submit();
            self.raw.transfer_leader(successor);
        }
        true
    }

    pub(super) fn promote_learner(&mut self) {
        let raft = &self.raw.raft;
        let has_caught_up = |id: &u64| {
            let peer = raft.prs().get(*id).filter(|peer| peer.recent_active && peer.matched > 0);
            peer.is_some_and(|peer| peer.matched + LAG_ENTRIES_MAX >= raft.raft_log.committed)
        };
        let learner = self.state.members.ids(false).find(has_caught_up);
        if let Some(id) = learner {
            let member = Member { is_voter: true, ..self.state.members.current[&id].clone() };
            let _repeated_at_the_next_tick =
                self.propose_membership(ConfChangeType::AddNode, id, encode(&member));
        }
    }

    pub(super) fn apply_membership(&mut self, entry: &Entry) -> Result<(), Error> {
        let change = ConfChange::parse_from_bytes(&entry.data).ok();
        let change = change.filter(|_| entry.get_entry_type() == EntryType::EntryConfChange);
        let change = change.ok_or(Error::Unsupported { index: entry.index })?;
        self.state.apply_membership(entry.index, &change)?;
        let conf_state =
            self.raw.apply_conf_change(&change).expect("a leader must propose only valid changes");
        debug_assert_eq!(conf_state.voters.len(), self.state.members.ids(true).count());
        // This node was elected after an earlier leader had proposed its removal.
        if self.is_leader() && !conf_state.voters.contains(&self.options.id) {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
            self.follow_role();
        }
        // A removed node may stop after the reply. So a restart of this one must not need its vote.
        let hard_state = self.hard_state.clone();
        self.raw.mut_store().set_hard_state(hard_state).map_err(|error| self.log_error(error))?;
        let caller = self.take_caller(entry);
        self.next_flush().callers.extend(caller);
        Ok(())
    }

    fn propose_membership(&mut self, kind: ConfChangeType, id: u64, member: Vec<u8>) -> Proposed<M::Reply> {
        self.check_leads()?;
        if self.raw.raft.has_pending_conf() {
            return Err(CallError::Busy);
        }
        let mut change = ConfChange { node_id: id, context: member.into(), ..ConfChange::default() };
        change.set_change_type(kind);
        let data = change.write_to_bytes().expect("a vector must accept all bytes");
        let mut entry = Entry { data: data.into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        let outcome = self.enqueue(entry);
        // Raft must know of this change before the next one is checked.
        self.submit();
        outcome
    }
}

/// A new member gets its vote if it lacks at most this many entries.
const LAG_ENTRIES_MAX: u64 = 1024;
