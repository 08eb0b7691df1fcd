//! The error of all calls.

use std::io;
use std::sync::Arc;

use samestep_wal::{DiskError, Index};

/// Why a call failed. Unless a variant says otherwise, nothing was changed, and all logs stay usable.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log was never created, or is removed.
    #[error("log {log} does not exist: create it first")]
    NotFound {
        /// The id of the log.
        log: u64,
    },
    /// The log cannot be created, because it exists.
    #[error("log {log} already exists: use it, or remove it first")]
    Exists {
        /// The id of the log.
        log: u64,
    },
    /// A record requires another index than the next one of its log. The entries before `expected` are durable.
    #[error("a record requires index {found}, but log {log} continues at index {expected}")]
    Index {
        /// The id of the log.
        log: u64,
        /// The index that the next record gets.
        expected: Index,
        /// The index that the record requires.
        found: Index,
    },
    /// A read, a truncation or a restart names an entry that is pruned.
    #[error("the entries of log {log} below {first} are pruned: use index {first} or a later one")]
    Pruned {
        /// The id of the log.
        log: u64,
        /// The first index that is not pruned.
        first: Index,
    },
    /// A read names an entry that is not durable yet.
    #[error("the entry is not written yet: only the entries of log {log} below {next} can be read")]
    NotWritten {
        /// The id of the log.
        log: u64,
        /// The index after the last durable entry.
        next: Index,
    },
    /// The log would continue beyond index 2^62.
    #[error("log {log} would continue beyond index 2^62: use lower indices")]
    OutOfRange {
        /// The id of the log.
        log: u64,
    },
    /// A record, a state record or a batch exceeds its limit.
    #[error("the {what} has {bytes} bytes, more than its limit of {bytes_max}: split it")]
    TooLarge {
        /// "record", "state record" or "batch".
        what: &'static str,
        /// Its size in bytes.
        bytes: u64,
        /// The limit in bytes.
        bytes_max: u64,
    },
    /// This entry is corrupt, and each read of it fails. Truncate it, prune it, or remove its log.
    #[error("entry {index} of log {log} is corrupt: truncate or prune it, or remove the log")]
    Corrupt {
        /// The id of the log.
        log: u64,
        /// The index of the entry.
        index: Index,
    },
    /// The records that describe the logs are missing or invalid, although their checksums match. Another program has
    /// probably changed the write-ahead log. Restore the directory from a backup.
    #[error(
        "the manifests are not valid at record {position}: {reason}; restore the directory from a backup"
    )]
    Manifest {
        /// The index of a record in the write-ahead log.
        position: Index,
        /// The rule of the format that is broken.
        reason: &'static str,
    },
    /// The directory contains a write-ahead log of another program, or of a newer release of this crate.
    #[error("the directory contains no multilog of format 1: check the path, or use a newer release")]
    Format,
    /// The logs were closed through another handle. Open them again to continue.
    #[error("the logs are closed: open them again to continue")]
    Closed,
    /// A task or thread of the logs was cancelled or has panicked. The batch may have taken effect. Open the logs again.
    #[error("a task or thread of the logs has ended, for example with its runtime: open them again")]
    Stopped,
    /// The write-ahead log or the reserve has failed. The wrapped error says whether the call can be repeated.
    #[error(transparent)]
    Wal(#[from] samestep_wal::Error),
}

impl Error {
    /// Whether the disk is full. Prune or remove a log, and repeat the call.
    pub fn is_no_space(&self) -> bool {
        matches!(self, Self::Wal(error) if error.is_no_space())
    }

    /// Whether the logs must be opened again, because the disk or a task has failed.
    pub fn is_poisoned(&self) -> bool {
        matches!(self, Self::Stopped) || matches!(self, Self::Wal(error) if error.is_poisoned())
    }

    pub(crate) fn wal(error: impl Into<samestep_wal::Error>) -> Self {
        Self::Wal(error.into())
    }

    pub(crate) fn disk(op: &'static str, source: io::Error) -> Self {
        Self::wal(DiskError { op, file: None, source: Arc::new(source) })
    }

    pub(crate) fn manifest(position: u64, reason: &'static str) -> Self {
        Self::Manifest { position: Index::new(position), reason }
    }
}
