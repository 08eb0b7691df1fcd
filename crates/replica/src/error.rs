//! The errors of a node, of its calls, and of a watch.

use std::path::PathBuf;
use std::sync::Arc;

type Cause = Arc<dyn std::error::Error + Send + Sync>;

/// The reason why a node did not start, or has stopped. Its calls are then refused.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option is out of range, or contradicts the directory or the other founders.
    #[error("{0}")]
    Options(String),
    /// The node cannot listen for its peers.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address of [`Options::new`](crate::Options::new).
        address: String,
        /// The error of the network.
        source: Cause,
    },
    /// The disk is full or has failed, or a file is corrupt. No confirmed command is lost. If the cause is temporary,
    /// open the node again. Otherwise, replace the node.
    #[error("cannot use {}", path.display())]
    Storage {
        /// The file or directory, relative to the providers' root.
        path: PathBuf,
        /// The error of the disk, or the kind of corruption.
        source: Cause,
    },
    /// The node's directory was erased, or is an old copy. The node must not vote under its id, so replace it.
    #[error(
        "the directory of node {id} was erased or is an old copy, so the node must not vote: remove member {id}, and add \
         this node with a new id and an empty directory"
    )]
    LostDirectory {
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
    /// The [`Machine`](crate::Machine) does not restore its snapshot, or has made a part that is too large.
    #[error("the state machine failed on the snapshot at entry {index}")]
    Machine {
        /// The last entry that the snapshot covers.
        index: u64,
        /// The machine's error.
        source: Cause,
    },
    /// The log has an entry of a later release.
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

    /// An error of the store for Raft, without the wrappers of raft-rs, which hide its causes.
    pub(crate) fn log(path: impl Into<PathBuf>, error: raft::Error) -> Self {
        match error {
            raft::Error::Store(raft::StorageError::Other(source)) => Self::storage(path, source),
            other => Self::storage(path, other),
        }
    }
}

/// A call has no result. After [`Self::Unknown`], it may have taken effect. After any other variant, it never will.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// This node does not lead, reaches no leader, or has stopped. Call the leader, or try again soon.
    #[error("this node cannot serve the call: {}", advice(.leader.as_deref()))]
    Refused {
        /// The leader's address for its peers, if this node knows a leader.
        leader: Option<String>,
    },
    /// The node has lost its leadership or has stopped, while the call was in its log. A retry may apply a command twice.
    #[error("the node lost its leadership or stopped during the call, which may have taken effect")]
    Unknown,
    /// 65,536 calls or 64 MiB of commands are in flight, or so is another change of membership. Try again soon.
    #[error("the node has too many calls in flight: try again soon")]
    Busy,
    /// The call cannot succeed until this cause is fixed.
    #[error("{0}")]
    Invalid(String),
}

fn advice(leader: Option<&str>) -> String {
    leader.map_or_else(
        || "it knows no leader, so try again soon".into(),
        |at| format!("ask the leader at {at}"),
    )
}

/// A [`Watch`](crate::Watch) has no next event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// No leader has answered for five seconds. Nothing is lost: call again to continue.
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
}
