//! The numbers that describe a node.

use std::time::Duration;

use serde::Serialize;

use crate::members::Member;

/// The metrics of one node, and its view of the cluster. Counters start at zero when the node starts.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Metrics {
    /// The id of this node.
    pub id: u64,
    /// Raft's term. It grows with each election.
    pub term: u64,
    /// The id of the leader, if the node knows one.
    pub leader: Option<u64>,
    /// All members, by id. Empty until the node has joined its cluster, and while it restores a snapshot.
    pub members: Vec<Member>,
    /// On the leader, the members that have not responded for an election timeout, or that lag and have
    /// accepted no entry for 60 election timeouts. Empty on other nodes.
    pub silent: Vec<u64>,
    /// The progress of each member, by id.
    pub progress: Vec<Progress>,
    /// The version of the cluster, which [`Events::version`](crate::Events::version) returns.
    pub version: u32,
    /// Whether the node is recovering: it may have lost entries, and has not caught up yet.
    pub is_in_doubt: bool,
    /// Whether the log has waited for the disk for at least four election timeouts.
    pub is_disk_stalled: bool,
    /// The last index restored from the old cluster, if this cluster was bootstrapped with
    /// [`Options::restore_from`](crate::Options::restore_from).
    pub restored_index: Option<u64>,
    /// Index of the oldest entry that the node can send to a Raft follower.
    pub first_index: u64,
    /// Index of the last entry that the newest snapshot covers.
    pub snapshot_index: u64,
    /// Index of the last entry that the machine has applied.
    pub applied_index: u64,
    /// Index of the last committed entry.
    pub commit_index: u64,
    /// Index of the last entry in the node's log.
    pub last_index: u64,
    /// Number of commands and reads in flight.
    pub calls: usize,
    /// Number of snapshots that the node has taken.
    pub snapshots_made: u64,
    /// Number of snapshots that the node has received from a leader.
    pub snapshots_installed: u64,
    /// Number of watches in the cluster, connected or not.
    pub watches: usize,
    /// Bytes of the events that a watch has not acknowledged.
    pub pending_event_bytes: u64,
    /// The metrics of the log's writes and syncs. This field is skipped when the struct is serialized.
    #[serde(skip)]
    pub log: samestep_wal::Metrics,
}

/// The replication progress of a member, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Progress {
    /// The id of the member.
    pub id: u64,
    /// On the leader, the index of the last entry that the member has acknowledged. On other nodes, the last
    /// index that the member has reported.
    pub matched_index: u64,
    /// The time since the member's last response to this node, with a resolution of a tenth of the election
    /// timeout. `None` if the member has never responded.
    pub last_answer: Option<Duration>,
    /// The member's [`Machine::VERSION`](crate::Machine::VERSION), once it has reported it.
    pub version: Option<u32>,
    /// Whether the member is recovering: it may have lost entries, and has not caught up yet.
    pub is_in_doubt: bool,
}
