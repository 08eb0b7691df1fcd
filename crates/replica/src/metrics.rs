//! The numbers that describe a node.

use std::time::Duration;

use serde::Serialize;

use crate::members::Member;

/// The state of one node, as far as it knows. Counters begin at the node's start.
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
    /// On the leader, the members that have not answered for an election timeout, or that lack entries and have taken none
    /// for 60 election timeouts. Empty on other nodes.
    pub silent: Vec<u64>,
    /// The progress of each member, by id.
    pub progress: Vec<Progress>,
    /// The version of the cluster, which [`Events::version`](crate::Events::version) returns.
    pub version: u32,
    /// Whether the node may have lost entries, and has not caught up yet.
    pub is_in_doubt: bool,
    /// Whether the log has waited for the disk for at least four election timeouts.
    pub is_disk_stalled: bool,
    /// If the cluster has begun with [`Options::restore_from`](crate::Options::restore_from), the last entry of the old
    /// cluster that it has got.
    pub restored_index: Option<u64>,
    /// The oldest entry that the node can send to a follower.
    pub first_index: u64,
    /// The last entry that the newest snapshot covers.
    pub snapshot_index: u64,
    /// The last entry that the machine has applied.
    pub applied_index: u64,
    /// The last entry that is committed.
    pub commit_index: u64,
    /// The last entry of the node's log.
    pub last_index: u64,
    /// Number of commands and reads in flight.
    pub calls: usize,
    /// Number of snapshots that the node has made.
    pub snapshots_made: u64,
    /// Number of snapshots that the node has got from a leader.
    pub snapshots_installed: u64,
    /// Number of watches in the cluster, connected or not.
    pub watches: usize,
    /// Bytes of the events that a watch has not acknowledged.
    pub pending_event_bytes: u64,
    /// The writes and syncs of the log. They are not serialized.
    #[serde(skip)]
    pub log: samestep_wal::Metrics,
}

/// The state of a member, as far as one node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Progress {
    /// The id of the member.
    pub id: u64,
    /// On the leader, the last entry that the member has confirmed. On other nodes, the last one that it has reported.
    pub matched_index: u64,
    /// The time since the member's last answer to this node, in tenths of the election timeout. `None` if it has never
    /// answered.
    pub last_answer: Option<Duration>,
    /// The member's [`Machine::VERSION`](crate::Machine::VERSION), once it has reported it.
    pub version: Option<u32>,
    /// Whether the member may have lost entries, and has not caught up yet.
    pub is_in_doubt: bool,
}
