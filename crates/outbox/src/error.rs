//! The errors of an outbox.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_emission::backlog::Refusal;

/// Why a call failed, or a subscription ended.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call was rejected and had no effect. The outbox remains usable.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// An argument or option is out of range. Nothing changed.
    #[error("{what} is {value}, but must be from {min} to {max}")]
    OutOfRange {
        /// The argument or option.
        what: &'static str,
        /// Its value.
        value: u64,
        /// The lowest valid value.
        min: u64,
        /// The highest valid value.
        max: u64,
    },
    /// The disk is full. The call had no effect, and can be retried.
    #[error(
        "the outbox's disk is full: free some space and repeat the call; `backlog_bytes_max` may be too high"
    )]
    NoSpace(#[source] samestep_wal::Error),
    /// The log cannot be opened, read or written. After a failed write, the outcome of the call is unknown, and the
    /// outbox must be opened again.
    #[error("the outbox's log failed")]
    Log(#[source] samestep_wal::Error),
    /// A system call outside the log failed.
    #[error("the outbox cannot {action}")]
    Io {
        /// The operation that failed.
        action: String,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// The stored data cannot be used.
    #[error("{path:?} cannot be used: {problem}")]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// The cause, and the next step.
        problem: String,
    },
    /// A newer call of `subscribe` took over the subscription.
    #[error("another consumer has subscribed under the same name: give each consumer a name of its own")]
    Replaced,
    /// This node cannot reach a quorum of its cluster. The outcome of a change is unknown. Retry the call, on
    /// this node or on another one. An [`Origin`](crate::Origin) makes the retry of a publish idempotent.
    #[error(
        "the node cannot reach a majority of its cluster: repeat the call; a change may have taken effect"
    )]
    Unavailable,
    /// A membership change or a skip was rejected, because it depends on nodes that do not respond or that
    /// belong to another cluster. Nothing changed.
    #[error(
        "the call needs the nodes {nodes:?}, which do not answer for this cluster: start them, or correct the members"
    )]
    Unreachable {
        /// The ids of those nodes.
        nodes: Vec<u64>,
    },
    /// This cluster node stopped after a failure. The outcome of the call is unknown.
    #[error(
        "the node has stopped{}: {}",
        if cause.contains(REPLACE) { "" } else { ", and must be opened again" },
        cause.escape_debug()
    )]
    Stopped {
        /// The failure that stopped the node.
        cause: String,
    },
    /// The outbox is closed.
    #[error("the outbox is closed: open it again to continue")]
    Closed,
    /// The process is a forked child of the one that opened the outbox. The call had no effect.
    #[error("a forked child cannot use its parent's outbox: fork before opening the outbox")]
    Forked,
}

impl Error {
    pub(crate) fn log(error: impl Into<samestep_wal::Error>) -> Self {
        let error = error.into();
        if error.is_no_space() { Self::NoSpace(error) } else { Self::Log(error) }
    }

    pub(crate) fn io(action: impl Into<String>, source: io::Error) -> Self {
        Self::Io { action: action.into(), source: Arc::new(source) }
    }

    /// `action` is a verb.
    pub(crate) fn file(action: &str, path: &Path, source: io::Error) -> Self {
        Self::io(format!("{action} \"{}\"", path.to_string_lossy().escape_debug()), source)
    }

    /// `problem` is a corrupt, missing or mismatched file.
    pub(crate) fn corrupt(path: &Path, problem: impl std::fmt::Display) -> Self {
        Self::Unusable {
            path: path.into(),
            problem: format!(
                "{problem}; restore an embedded outbox from a backup, or in a cluster {REPLACE}"
            ),
        }
    }

    /// `evidence` shows that this node has applied other commands than its cluster.
    pub(crate) fn diverged(evidence: impl std::fmt::Display) -> Self {
        let cause = format!(
            "it has another history than the leader ({evidence}), because some node was rolled back; keep its \
             directory, which may have events that the cluster has lost, and {REPLACE}"
        );
        Self::Stopped { cause }
    }

    pub(crate) fn check_range(what: &'static str, value: u64, min: u64, max: u64) -> Result<(), Self> {
        if (min..=max).contains(&value) { Ok(()) } else { Err(Self::OutOfRange { what, value, min, max }) }
    }

    /// The message, followed by those of the sources.
    pub(crate) fn chain(&self) -> String {
        let errors = std::iter::successors(Some(self as &dyn std::error::Error), |error| error.source());
        errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    }
}

/// The only safe repair of a node.
pub(crate) const REPLACE: &str = "replace this node under a new id";
