//! The nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::ConfState;
use serde::{Deserialize, Serialize};

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id of [`Options::new`](crate::Options::new).
    pub id: u64,
    /// The host and port at which its peers reach it.
    pub address: String,
    /// Whether it votes. A new member votes after it has caught up.
    pub is_voter: bool,
    /// The random identity of its directory. An erased directory gets another one.
    pub(crate) directory: u128,
}

/// The membership after some entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    pub(crate) current: BTreeMap<u64, Member>,
    /// No id is used twice.
    pub(crate) removed: BTreeSet<u64>,
}

impl Members {
    /// The first voters, by their ids, addresses and directories.
    pub fn founders(founders: impl IntoIterator<Item = (u64, String, u128)>) -> Self {
        let member = |(id, address, directory)| (id, Member { id, address, is_voter: true, directory });
        Self { current: founders.into_iter().map(member).collect(), removed: BTreeSet::new() }
    }

    pub(crate) fn ids(&self, are_voters: bool) -> impl Iterator<Item = u64> {
        self.current.values().filter(move |member| member.is_voter == are_voters).map(|member| member.id)
    }

    pub(crate) fn to_conf_state(&self) -> ConfState {
        ConfState::from((self.ids(true), self.ids(false)))
    }
}
