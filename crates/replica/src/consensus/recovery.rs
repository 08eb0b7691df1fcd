//! Connects [`Recovery`](crate::mechanisms::recovery::Recovery) to Raft and to the statuses of the peers.

use raft::StateRole;
use raft::eraftpb::Message;
use samestep_provider_traits::{StorageProvider, assert_reachable};
use serde::{Deserialize, Serialize};

use super::Core;
use super::raw_node::LogCheck;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::recovery::{LogEnd, RecoveryState};

/// The part of a log that must never get lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promises {
    /// The last entry that is durable and committed.
    pub(crate) commit: u64,
    /// The term, and whether the node has voted in it.
    pub(crate) vote: (u64, bool),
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

    /// Whether this node may vote for a candidate whose log ends at `last`.
    pub(super) fn may_support(&self, last: LogEnd) -> bool {
        !self.recovery.is_recovering() || self.floor().is_some_and(|floor| last >= floor)
    }

    pub(super) fn begin_recovery(&mut self) {
        if self.recovery.begin() {
            self.is_status_due = true;
            if self.raw.role() != StateRole::Follower {
                self.step_down();
            }
        }
    }

    pub(super) fn advance_recovery(&mut self) {
        if !self.recovery.is_recovering() {
            return;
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

    fn floor(&self) -> Option<LogEnd> {
        self.recovery.floor(self.options.id, &self.newest_voters())
    }

    /// The membership of a recovering node may be old too.
    fn newest_voters(&self) -> Vec<u64> {
        let newer = self.statuses().filter(|status| status.applied > self.state.applied());
        let newest = newer.max_by_key(|status| status.applied);
        newest.map_or_else(|| self.state.members.voters().collect(), |status| status.voters.clone())
    }
}
