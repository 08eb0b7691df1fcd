//! The nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::ConfState;
use serde::{Deserialize, Serialize};

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The id that was passed to [`Options::new`](crate::Options::new).
    pub id: u64,
    /// The host and port at which its peers reach it.
    pub address: String,
    /// Whether the member is a voter. A new member becomes a voter after it has caught up.
    pub is_voter: bool,
}

/// A member as the log stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberRecord {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) is_voter: bool,
    /// The random identity of its directory. An erased directory gets another one.
    pub(crate) directory: u128,
}

/// The membership after some entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    pub(crate) current: BTreeMap<u64, MemberRecord>,
    /// No id is used twice.
    pub(crate) removed: BTreeSet<u64>,
}

impl Members {
    /// The first voters, by their ids, addresses and directories.
    pub fn founders(founders: impl IntoIterator<Item = (u64, String, u128)>) -> Self {
        let member = |(id, address, directory)| (id, MemberRecord { id, address, is_voter: true, directory });
        Self { current: founders.into_iter().map(member).collect(), removed: BTreeSet::new() }
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = u64> {
        self.current.values().filter(|member| member.is_voter).map(|member| member.id)
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = u64> {
        self.current.values().filter(|member| !member.is_voter).map(|member| member.id)
    }

    /// Whether `holds` for a majority of the voters.
    pub(crate) fn has_majority(&self, holds: impl Fn(u64) -> bool) -> bool {
        self.voters().filter(|id| holds(*id)).count() >= majority(self.voters().count())
    }

    pub(crate) fn to_conf_state(&self) -> ConfState {
        ConfState::from((self.voters(), self.learners()))
    }

    pub(crate) fn to_list(&self) -> Vec<Member> {
        let member = |member: &MemberRecord| Member {
            id: member.id,
            address: member.address.clone(),
            is_voter: member.is_voter,
        };
        self.current.values().map(member).collect()
    }
}

pub(crate) fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The number of failures that a cluster of `voters` survives.
pub(crate) fn tolerance(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}
