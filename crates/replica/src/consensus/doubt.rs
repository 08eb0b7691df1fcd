//! Keeps a node that may have lost entries or votes from deciding an election.
//!
//! Such a node takes no part until so many other voters have answered that one of them was in each majority that it has
//! forgotten. It adopts their highest term, and gives no vote in that term. It then takes entries, but supports no
//! candidate whose log ends before one of theirs. The doubt ends once its own log has reached that *floor*.

use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::{StorageProvider, assert_reachable};
use serde::{Deserialize, Serialize};

use super::Core;
use super::peers::Peer;
use crate::error::Error;
use crate::machine::Machine;
use crate::members::tolerance;

/// The verdict on a node's directory, which outlives a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    #[default]
    Sound,
    /// The node may have lost entries or votes.
    InDoubt,
    /// The node is in doubt, and has adopted the term of its peers.
    CatchingUp,
    /// A majority has had another state after this entry.
    Diverged(u64),
}

/// The part of a log that must never get lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promises {
    /// The last entry that is durable and committed.
    pub(crate) commit: u64,
    /// The term, and whether the node has voted in it.
    pub(crate) vote: (u64, bool),
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(crate) fn standing(&self) -> Standing {
        self.standing
    }

    pub(crate) fn promises(&self) -> Promises {
        let (log, (term, vote)) = (&self.raw.raft.raft_log, self.persistence.durable_vote);
        Promises { commit: log.committed.min(log.persisted), vote: (term, vote != raft::INVALID_ID) }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(self.standing, Standing::InDoubt | Standing::CatchingUp)
    }

    pub(super) fn knows_its_past(&self) -> bool {
        self.standing != Standing::InDoubt
    }

    /// Whether this node may vote for a candidate whose log ends at `last`.
    pub(super) fn may_support(&self, last: (u64, u64)) -> bool {
        !self.is_in_doubt() || self.floor().is_some_and(|floor| last >= floor)
    }

    pub(super) fn begin_doubt(&mut self) {
        if self.standing == Standing::Sound {
            self.standing = Standing::InDoubt;
            self.is_status_due = true;
            if self.raw.raft.state != raft::StateRole::Follower {
                self.step_down();
            }
        }
    }

    pub(super) fn resolve_doubt(&mut self) {
        let Some(floor) = self.is_in_doubt().then(|| self.floor()).flatten() else { return };
        if self.standing == Standing::InDoubt {
            let terms = self.peers.values().filter_map(|peer| Some(peer.status.as_ref()?.term));
            let (term, raft) = (terms.max().unwrap_or(0), &mut self.raw.raft);
            if term > raft.term {
                raft.become_follower(term, raft::INVALID_ID);
            }
            if raft.vote == raft::INVALID_ID && raft.term > 0 {
                raft.vote = self.options.id;
            }
            self.standing = Standing::CatchingUp;
        }
        let log = &self.raw.raft.raft_log;
        let durable = (log.term(log.persisted).unwrap_or(0), log.persisted);
        if durable >= floor && !self.is_syncing_vote() {
            assert_reachable!("a node catches up after it may have lost entries");
            self.standing = Standing::Sound;
            self.is_status_due = true;
        }
    }

    /// Checks a leader's message against this node's log, which raft-rs would trust to have lost nothing.
    pub(super) fn compare_with_leader(&mut self, message: &mut Message) -> Result<(), Error> {
        let log = &self.raw.raft.raft_log;
        // It is 0 for an entry that the log lacks.
        let term_at = |index| log.term(index).unwrap_or(0);
        match message.get_msg_type() {
            _ if message.term < self.raw.raft.term => {}
            // Only an entry of the leader's own term proves that the log is the leader's up to there.
            MessageType::MsgHeartbeat if term_at(message.commit) != message.term => {
                let commit = std::mem::take(&mut message.commit);
                if commit > log.last_index() {
                    self.begin_doubt();
                }
            }
            MessageType::MsgAppend => {
                let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
                let known = [(message.index, message.log_term)].into_iter().chain(entries);
                let mut committed = known.take_while(|(index, _)| *index <= log.committed);
                if let Some((index, _)) =
                    committed.find(|(index, term)| ![0, *term].contains(&term_at(*index)))
                {
                    let problem = format!(
                        "the leader lacks the committed entry {index}, so the disks of other nodes were rolled back: \
                         keep this directory, and restore a new cluster from it if you need its commands"
                    );
                    return Err(Error::storage(&self.options.dir, problem));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The end of a log that has each committed entry that this node has lost. `None` until enough voters have answered.
    fn floor(&self) -> Option<(u64, u64)> {
        // This node's membership may be old too.
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        let newest =
            statuses.filter(|status| status.applied > self.state.applied()).max_by_key(|peer| peer.applied);
        let voters =
            newest.map_or_else(|| self.state.members.voters().collect(), |status| status.voters.clone());
        let others = voters.iter().filter(|id| **id != self.options.id);
        let answers: Vec<&Peer> =
            others.clone().filter_map(|id| self.peers.get(id)).filter(|peer| peer.has_answered()).collect();
        let sound = answers.iter().filter(|peer| peer.floor.is_some()).count();
        let is_enough = answers.len() == others.count() || sound > tolerance(voters.len());
        let ends =
            answers.iter().filter_map(|peer| peer.floor.or(peer.status.as_ref().map(|status| status.last)));
        (is_enough && !voters.is_empty()).then(|| ends.max().unwrap_or_default())
    }
}
