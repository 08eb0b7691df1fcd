//! The numbers that describe a node.

use crate::members::Member;

/// The state of one node, as far as it knows. Counters begin at the node's start.
#[derive(Clone, Debug)]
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
    /// On the leader, the members that have not answered for an election timeout. Empty on other nodes.
    pub silent: Vec<u64>,
    /// The oldest entry that the node can send to a follower.
    pub first_index: u64,
    /// The last entry that the newest snapshot covers.
    pub snapshot_index: u64,
    /// The last entry that the machine has applied.
    pub applied_index: u64,
    /// The last entry that is committed.
    pub commit_index: u64,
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
    /// The writes and syncs of the log.
    pub log: samestep_wal::Metrics,
}
