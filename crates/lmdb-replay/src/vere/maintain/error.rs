//! Errors of commands that change a pier.

use std::io;
use std::path::PathBuf;

use crate::vere::pier::PierError;
use crate::vere::versions::version_text;
use samestep_lmdb_log::WriteError;

/// Why a command did not change a pier, or changed only a part of it. Completed steps are durable. To finish the
/// command, run it again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MaintainError {
    /// The command did not start, because it would lose data, or because a condition is not met.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The pier cannot be opened.
    #[error(transparent)]
    Pier(#[from] PierError),
    /// LMDB failed to write.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A new copy is corrupt or incomplete. The copy was not put in place.
    #[error("{}: the new copy is not used, because it is corrupt or incomplete: {why}", path.display())]
    BadCopy {
        /// The file or directory.
        path: PathBuf,
        /// The text of the problem.
        why: String,
    },
    /// An operation on a file or directory failed.
    #[error("{} cannot be read or changed", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// Why a command did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// There is a log already. Logs are never replaced.
    #[error("{} already exists, and a log is never replaced: choose another directory", path.display())]
    Exists {
        /// The directory.
        path: PathBuf,
    },
    /// The log is flat, that is, one data file stores all events. The command needs epochs.
    #[error("the log has no epochs yet: run `migrate` first")]
    NotEpochs,
    /// The log contains no epoch.
    #[error("the log has no epoch: look for directories such as 0i0 in backups of .urb/log")]
    NoEpoch,
    /// A file or directory has a problem, which is not always corruption: `why` describes it. `verify` lists all
    /// problems.
    #[error("{} has a problem: {why}; run `verify` to list all problems", path.display())]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// The text of the problem.
        why: String,
    },
    /// There is no complete live snapshot to start an epoch from.
    #[error(
        "there is no complete snapshot in .urb/chk to start the new epoch from: start the ship, stop it, and try again"
    )]
    NoSnapshot,
    /// Vere was interrupted while it saved the live snapshot.
    #[error("the live snapshot was not saved completely: start the ship, stop it, and try again")]
    SnapshotPatch,
    /// The last event of the live snapshot is not the last event of the log.
    #[error(
        "the live snapshot includes events up to {snapshot}, but the log ends with event {last}: {}",
        if snapshot > last { LOG_IS_BEHIND } else { "start the ship, stop it, and try again" }
    )]
    SnapshotStale {
        /// The last event that the snapshot includes.
        snapshot: u64,
        /// The log's last event.
        last: u64,
    },
    /// The last event of the live snapshot is unknown, because the layout of its files is unknown.
    #[error(
        "the last event of the live snapshot is unknown: if it is event {last}, pass `--snapshot-at {last}`"
    )]
    SnapshotUnknown {
        /// The log's last event.
        last: u64,
    },
    /// The oldest epoch to keep lacks a complete snapshot of the state before its first event.
    #[error(
        "epoch {epoch} has no complete snapshot of the state after event {epoch}, so no replay could start there: keep more epochs (`--keep`)"
    )]
    StartNeeded {
        /// The number of the epoch.
        epoch: u64,
    },
    /// The oldest epoch to keep contains a snapshot, but the last event that the snapshot includes is
    /// unknown.
    #[error(
        "the last event of the snapshot in epoch {epoch} is unknown, and there is no rock of event {epoch}: run `rock save -n {epoch}` first, or chop with the release of Vere that wrote the epoch"
    )]
    StartUnknown {
        /// The number of the epoch.
        epoch: u64,
    },
    /// The number of epochs to keep is 0.
    #[error("the log needs an epoch, but the number of epochs to keep is 0: keep at least 1")]
    KeepNone,
    /// No data file records the identity of the ship in its table META.
    #[error("the identity of the ship is unknown: {why}")]
    NoIdentity {
        /// The text of the problem.
        why: String,
    },
    /// A directory occupies a path that the command needs, and is not left over from an interrupted command.
    #[error("{} already exists, and is not left over from an interrupted command: move it away", path.display())]
    InTheWay {
        /// The directory.
        path: PathBuf,
    },
    /// A newer release of Vere wrote the log or an epoch.
    #[error("{}: {what} version {} is newer than {known}, the newest that this release supports: use a newer release", path.display(), version_text(*found))]
    UnknownVersion {
        /// The file with the version.
        path: PathBuf,
        /// The kind of version: `disk`, `epoch` or `LMDB data`.
        what: &'static str,
        /// The version that was found.
        found: u64,
        /// The newest version that this release knows.
        known: u8,
    },
    /// LMDB wrote a data file on a host with another word size or byte order.
    #[error("{}: LMDB wrote the file on a {platform} host, which this release does not support: `verify` prints the command that converts it", path.display())]
    OtherPlatform {
        /// The data file.
        path: PathBuf,
        /// The word size and the byte order, such as `32-bit little-endian`.
        platform: &'static str,
    },
    /// An event cannot be appended, because Vere would not write it.
    #[error("event {number} cannot be appended, because it has {what}")]
    BadEvent {
        /// The number of the event.
        number: u64,
        /// The problem with the event.
        what: &'static str,
    },
    /// The destination of a copy is inside the log, the snapshot or the rocks of its source.
    #[error("{} would be inside {}, which is a part of the source: choose another directory", path.display(), dir.display())]
    InsideSource {
        /// The directory that the command would create.
        path: PathBuf,
        /// The directory of the source.
        dir: PathBuf,
    },
}

const LOG_IS_BEHIND: &str =
    "the newest epoch or its last events are missing; restore them before the ship starts, and run `verify`";
