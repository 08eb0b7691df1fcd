//! The first frame in each direction of a connection.

use openraft::LogId;
use serde::{Deserialize, Serialize};

use super::cluster_identity::{ClusterId, ClusterIdentity};

/// A node's description of itself. Earlier releases ignore the optional fields, and do not send them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hello {
    pub(crate) id: u64,
    /// The identity of the node's Raft log.
    pub(crate) log: [u8; 16],
    /// The node's cluster, under the key that the protocol gives it. Never `Named`, which earlier releases cannot decode.
    lineage: ClusterIdentity,
    /// The identity of a founded cluster.
    name: Option<ClusterId>,
    /// Random, and new at each start. It distinguishes a node from a running copy of its directory.
    pub(crate) process: Option<u64>,
    pub(crate) seat: Option<Seat>,
    /// The SHA-256 of the founders, until the node knows a later membership.
    pub(crate) founders: Option<[u8; 32]>,
}

/// A node's address in its own newest membership.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Seat {
    pub(crate) address: String,
    /// The entry of that membership.
    pub(crate) membership: Option<LogId<u64>>,
}

impl Hello {
    pub(crate) fn new(id: u64, log: [u8; 16], cluster: ClusterIdentity) -> Self {
        if let ClusterIdentity::Named(name) = cluster {
            return Self { id, log, name: Some(name), ..Self::default() };
        }
        Self { id, log, lineage: cluster, ..Self::default() }
    }

    pub(crate) fn cluster(&self) -> ClusterIdentity {
        self.name.map_or(self.lineage, ClusterIdentity::Named)
    }
}
