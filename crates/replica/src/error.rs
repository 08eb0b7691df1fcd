//! The errors of a node, of its calls, and of a watch.

use std::path::{Path, PathBuf};
use std::sync::Arc;

type Cause = Arc<dyn std::error::Error + Send + Sync>;

/// The reason why a node failed to start, or has stopped. A stopped node rejects all calls.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option is out of range, or contradicts the directory or the other founders.
    #[error("{0}")]
    Options(String),
    /// The node cannot listen for its peers.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address that was passed to [`Options::new`](crate::Options::new).
        address: String,
        /// The error of the network.
        source: Cause,
    },
    /// The disk is full or has failed, or a file is corrupt. No acknowledged command is lost. If the cause is
    /// temporary, reopen the node. Otherwise, replace the node.
    #[error(
        "cannot use {} (if the disk is full, free some space and start the node again; if a file is corrupt or \
         missing, remove this member, and add a node with a new id and an empty directory)",
        path.display()
    )]
    Storage {
        /// The file or directory, relative to the providers' root.
        path: PathBuf,
        /// The error of the disk, or the kind of corruption.
        source: Cause,
    },
    /// The node's directory was erased. The node must not vote under its old id, so replace it.
    #[error(
        "the directory of node {id} was erased, so the node must not vote: remove member {id}, and add \
         this node with a new id and an empty directory"
    )]
    LostDirectory {
        /// The id of this node.
        id: u64,
    },
    /// A copy of this directory has joined the cluster as the same member, for example after a move.
    #[error(
        "a later copy of this directory has replaced node {id}: leave this node stopped; only if that copy is lost or \
         unwanted, stop it, delete the file `mark` in this directory, and start this node again"
    )]
    Superseded {
        /// The id of this node.
        id: u64,
    },
    /// This directory is a copy, and its original still responds to the cluster.
    #[error(
        "this directory is a copy of node {id}, whose original still runs: to move the member, stop the original first"
    )]
    Duplicate {
        /// The id of this node.
        id: u64,
    },
    /// [`Replica::remove_member`](crate::Replica::remove_member) has removed this node.
    #[error(
        "node {id} was removed from its cluster: to add it again, give it a new id and an empty directory"
    )]
    Removed {
        /// The id of this node.
        id: u64,
    },
    /// The [`Machine`](crate::Machine) failed to restore its own snapshot correctly.
    #[error("the state machine failed on the snapshot at entry {index}")]
    Machine {
        /// The last entry that the snapshot covers.
        index: u64,
        /// The machine's error.
        source: Cause,
    },
    /// This node's state differs from the majority's, or no majority agrees on a state. A node that has
    /// diverged from a majority cannot be reopened. If only the order of its bytes differed, it reopens once the
    /// machine declares [`HAS_UNORDERED_BYTES`](crate::Machine::HAS_UNORDERED_BYTES).
    #[error(
        "the state of node {id} differs from that of its peers at entry {index}: if `snapshot` writes its bytes in no \
         fixed order, add `{DECLARATION}` to the machine, and start the node again; otherwise make `apply` \
         deterministic, let `snapshot` return the whole state, and raise `Machine::VERSION` with each change of either; \
         then replace this node, or restore the cluster if all nodes have stopped"
    )]
    Diverged {
        /// The id of this node.
        id: u64,
        /// The entry after which the states were compared.
        index: u64,
    },
    /// All members have run a later [`Machine::VERSION`](crate::Machine::VERSION) than this node's.
    #[error(
        "the cluster needs version {needed} of the state machine, but this node has {version}: upgrade it"
    )]
    Outdated {
        /// The version of this node's machine.
        version: u32,
        /// The version of the cluster.
        needed: u32,
    },
    /// The log contains an entry that only a later release can apply.
    #[error("entry {index} needs a later release of samestep-replica: upgrade this node")]
    Unsupported {
        /// The index of the entry.
        index: u64,
    },
    /// A task of the node has panicked, for example in [`Machine::apply`](crate::Machine::apply), or was cancelled.
    #[error("a task of the node has panicked or was cancelled")]
    Panicked,
    /// [`Replica::close`](crate::Replica::close) was called.
    #[error("the node is closed")]
    Closed,
}

impl Error {
    pub(crate) fn storage(
        path: impl Into<PathBuf>,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Storage { path: path.into(), source: source.into().into() }
    }

    pub(crate) fn machine(index: u64, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Machine { index, source: source.into().into() }
    }

    /// The error of a machine that does not reproduce the order of its bytes.
    pub(crate) fn unordered(index: u64) -> Self {
        let problem = format!(
            "a machine that has restored the snapshot writes the same bytes in another order: if `snapshot` writes a \
             `HashMap`, add `{DECLARATION}` to the machine, and start the node again"
        );
        Self::machine(index, problem)
    }

    /// The error of a sole voter that has missed the growth of its cluster.
    pub(crate) fn forked(dir: &Path) -> Self {
        let problem = "it is a copy from the time when this node was the only voter, and has served without the later \
                       voters: remove this member from their cluster, and add a node with a new id";
        Self::storage(dir, problem)
    }

    /// The cause of a failed backup or restore, to which the advice for a node's own files does not apply.
    pub(crate) fn causes(&self) -> String {
        let first: &dyn std::error::Error = match self {
            Self::Storage { source, .. } => source,
            other => other,
        };
        let causes = std::iter::successors(Some(first), |error| (*error).source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    }

    /// An error of the store for Raft, without the wrappers of raft-rs, which hide its causes.
    pub(crate) fn log(path: impl Into<PathBuf>, error: raft::Error) -> Self {
        match error {
            raft::Error::Store(raft::StorageError::Other(source)) => Self::storage(path, source),
            other => Self::storage(path, other),
        }
    }
}

/// The reason why a call failed. After [`Self::Unknown`], the call may have taken effect. After any other
/// variant, it has had no effect, and never will.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// This node cannot reach a leader. Retry soon, or call another node.
    #[error("this node cannot serve the call: {}", advice(.leader.as_deref()))]
    Refused {
        /// The leader's peer address, if this node knows a leader.
        leader: Option<String>,
    },
    /// The outcome is unknown: the node sent the call to a leader, and then stopped, lost its quorum, or
    /// installed a snapshot. A retry may apply a command twice.
    #[error("the node stopped or lost contact with its cluster during the call, which may have taken effect")]
    Unknown,
    /// The node has stopped permanently. [`Replica::stopped`](crate::Replica::stopped) returns the reason.
    #[error("the node has stopped: call another node")]
    Stopped,
    /// The node is applying backpressure: 65,536 calls or 64 MiB of commands are in flight, or another
    /// membership change is in progress. Retry soon.
    #[error("the node has too many calls in flight: try again soon")]
    Busy,
    /// The call cannot succeed until this cause is fixed.
    #[error("{0}")]
    Invalid(String),
}

fn advice(leader: Option<&str>) -> String {
    leader.map_or_else(
        || "it knows no leader, so try again soon".into(),
        |at| format!("it has no contact with the leader at {at}, so try again soon"),
    )
}

/// The reason why a [`Watch`](crate::Watch) or a [`Follower`](crate::Follower) returned no event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// No leader has responded for five seconds. Nothing is lost: call again to continue.
    #[error("no leader has answered for 5 s; the last attempt failed at {cause}")]
    NoLeader {
        /// The address and the error of the last attempt.
        cause: String,
    },
    /// Events were dropped, because the watcher fell too far behind, or an event was too large. Read the state again.
    /// The next call continues after the lost events.
    #[error("the watch has lost {events} events: read the state again, and continue")]
    Lost {
        /// The number of lost events.
        events: u64,
    },
    /// The watch has expired or was cancelled, or its token is not from this cluster and topic. Start a new one.
    #[error("the watch has expired, or its token is not from this cluster and topic: start a new watch")]
    Gone,
    /// A follower has fallen more than [`Options::watch_bytes_max`](crate::Options::watch_bytes_max) behind,
    /// or its node has installed a snapshot. The subscription has ended, so call `follow` again.
    #[error("the follower has fallen too far behind, and has missed events: follow again")]
    Lagged,
    /// The node of a follower has stopped, or the runtime of a watch has ended.
    #[error("the node or the runtime has stopped")]
    Stopped,
}

/// The line with which a machine declares that its bytes have no fixed order.
pub(crate) const DECLARATION: &str = "const HAS_UNORDERED_BYTES: bool = true;";
