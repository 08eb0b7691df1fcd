//! Errors, one enum per operation. Each variant says whether the call can be retried, which data is lost, and whether
//! the log is still usable.

use samestep_replay_traits::Index;

use crate::id::{LogId, SegmentId};
use crate::op::{DiskError, FileName};
use crate::options::OptionsError;

mod any;
mod corruption;

pub use any::Error;
pub use corruption::{Damage, DamageKind};

/// Why a log could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An option is out of range. Nothing was changed.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// There is no log, and neither [`Options::log_id`](crate::Options#structfield.log_id) nor
    /// [`new_log_id`](crate::Options#structfield.new_log_id) is set to create one. Nothing was written.
    #[error("there is no log in the directory: check the path, or create a log with `Wal::open_or_create`")]
    NotFound,
    /// The log is open in another process, or through another handle in this one. Try again when it is closed.
    #[error("the log is already open, in another process or through another handle: close it there first")]
    Locked,
    /// The log's previous owner exited without closing it, and one of its writes did not complete within 10
    /// s. Nothing was written. Try again when the disk responds.
    #[error("a write of the log's former owner has not ended within 10 s: check the disk, and try again")]
    LockTimeout,
    /// A file does not belong to the log that [`Options::log_id`](crate::Options::log_id) names, or the
    /// directory contains files of two logs. Nothing was written.
    #[error("{file} belongs to log {found}, not to {expected}: open another directory, or restore the file")]
    WrongLog {
        /// The file with the other identity.
        file: FileName,
        /// The expected identity.
        expected: LogId,
        /// The identity in the file.
        found: LogId,
    },
    /// The log has a newer format version. Nothing was written. Open it with a newer version of this crate.
    #[error(
        "segment {segment} needs format version {min_reader}, which this release cannot read: use a newer release"
    )]
    Version {
        /// The segment with the newer format version.
        segment: SegmentId,
        /// The lowest format version that a program must support to read the segment.
        min_reader: u16,
    },
    /// Records that were durable are corrupt or missing. Nothing was written. Further attempts fail in the same way.
    /// Restore the file, or drop the corrupt part with `samestep-wal repair`.
    #[error(transparent)]
    Corrupt(#[from] Damage),
    /// The last record is either a torn write, or was durable and corrupted later. One flipped bit would
    /// explain the defect, but the record also contains a disk sector of zeros, as a torn write does. Nothing
    /// was written.
    ///
    /// To drop the record, open the log with [`TailModel::Evidence`](crate::TailModel::Evidence). Its bytes stay in the
    /// old segment.
    #[error(
        "segment {segment} ends with {bytes} bytes, from byte {offset} on, that are either a torn write or a corrupt \
         record: restore the file, or drop these bytes by opening the log with `TailModel::Evidence`"
    )]
    AmbiguousTail {
        /// The newest segment.
        segment: SegmentId,
        /// The end of the last valid record, as an offset in the segment's file.
        offset: u64,
        /// The number of bytes from the end of the last valid record to the last byte that is not zero.
        bytes: u64,
    },
    /// The disk is full, and opening has to write. Nothing is lost. Free some space and open the log again.
    #[error("the disk is full, and opening has to write: free some space, and open the log again")]
    NoSpace(#[source] DiskError),
    /// A disk operation failed, for example because this user may not write to the directory. The log may be intact.
    /// Remove the cause and open the log again.
    #[error("a disk operation failed while the log was opened: remove the cause, and open the log again")]
    Disk(#[source] DiskError),
}

/// Why a call of the core failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The disk is full. Staged changes that were not yet written are rolled back. The log is usable. Free some space
    /// and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused an operation before it changed anything, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier, so its later results cannot be trusted. Durable records are safe. Open the log
    /// again to continue.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

impl Failure {
    /// Whether the log is still usable, so that the operation can be tried again.
    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self, Self::NoSpace(_) | Self::Refused(_))
    }
}

/// Why a record was not added to the buffer.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StageError {
    /// Operations are pending. Perform them until there are none, then repeat the call.
    #[error("the log has pending operations: perform all operations of `poll_op`, then repeat the call")]
    Full,
    /// The record is invalid, or the log accepts no records any more.
    #[error(transparent)]
    Append(AppendError),
}

/// Why records were not appended, or a state record was not stored.
///
/// After an error, readers do not see the call's records.
///
/// The next open may still find them after [`Self::Poisoned`], and also after [`Self::NoSpace`] if the process died
/// before its next successful write. It then finds all of them, never only a part.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The record was created with [`with_index`](crate::NewRecord::with_index), but that is not the next index of the
    /// log. Nothing was changed, and the log is usable.
    ///
    /// A call that is durable on return fails this way only once the entries before `expected` are durable.
    /// So after a timeout, a retry reveals the outcome of the first attempt. If several callers append, the
    /// entry at `found` may belong to another caller: read it before you treat the first attempt as
    /// successful.
    #[error("the record requires index {found}, but the log continues at index {expected}: {}", index_advice(*.expected, *.found))]
    Index {
        /// The index that the next record gets.
        expected: Index,
        /// The index that the record requires.
        found: Index,
    },
    /// The record, batch or state record is too large. Nothing was changed, and the log is usable.
    #[error(
        "the record, batch or state has {bytes} bytes, more than its limit of {bytes_max}: split it, or raise the limit if `Options` has one"
    )]
    TooLarge {
        /// The size of the record or batch, in bytes. For a batch, this includes headers and padding.
        bytes: u64,
        /// The limit, in bytes: `record_bytes_max` or `batch_bytes_max` of [`Options`](crate::Options), or 64 KiB for a
        /// state record.
        bytes_max: u64,
    },
    /// The batch has no records, so there is no index to return. Nothing was changed, and the log is usable.
    #[error("the batch is empty: append at least one record")]
    EmptyBatch,
    /// All indices up to 2^62 - 1 are used. The log can still be read and pruned.
    #[error("the log has used its last index, 2^62 - 1: continue in a new log")]
    Exhausted,
    /// The disk is full. Earlier changes stay in the log: see [the guide](crate::guide::durability#a-full-disk). Free
    /// some space, for example by pruning, and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier, or [stayed full](crate::guide::durability#blocking-calls) while a change could
    /// not be removed. Durable records are safe. Open the log again to continue.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

fn index_advice(expected: Index, found: Index) -> String {
    if found < expected {
        format!("read entry {found} to see whether it is this record")
    } else {
        format!("append the record for {expected} first")
    }
}

/// Why `sync`, `flush`, `rotate` or `close` failed, or why a record did not become durable.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// The disk is full. Acknowledged changes stay in the log, and every sync fails until they are written. The records
    /// of tickets may be removed: see [the guide](crate::guide::durability#tickets).
    ///
    /// The log is usable: free some space and repeat the call. After `close`, the unwritten changes are lost: open the
    /// log again.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier. Durable records are safe. Open the log again to continue.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
    /// A truncation or a restart has removed the ticket's record, or a record of its batch. Its index may now belong to
    /// another record. The log is usable.
    #[error(
        "the record was removed by a truncation from entry {from} on: append it again if it is still needed"
    )]
    Truncated {
        /// The index at which the log was truncated or restarted.
        from: Index,
    },
}

/// Why the newest entries were not truncated.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TruncateError {
    /// The log cannot be truncated from this index on, because the entry there is already pruned. Nothing was changed,
    /// and the log is usable.
    #[error("entries below {first} are already pruned: truncate the log from entry {first} or a later one")]
    Pruned {
        /// The lowest index from which the log can be truncated.
        first: Index,
    },
    /// The disk is full. Readers may no longer see the entries, but the next open may find them again. Free some
    /// space and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier, and the entries may or may not be truncated. Open the log again to continue:
    /// [`Wal::next_index`](crate::Wal::next_index) then shows where the log ends.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

/// Why the oldest entries were not pruned, or not completely.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PruneError {
    /// The disk is full, so the removal or earlier changes are not durable. Readers may no longer see the entries, or
    /// the oldest of them, but the next open may find them again. Free some space or prune more, and repeat the call.
    #[error("the disk is full: free some space, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier. Durable entries after the pruned ones are safe. Open the log again to continue.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

/// Why a log was not restarted at an index. The restart is atomic: it either took effect or changed nothing.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestartError {
    /// The index is below the first index of the log, so the entry there is already pruned. Nothing was changed, and
    /// the log is usable.
    #[error("entries below {first} are already pruned: restart the log at index {first} or later")]
    Pruned {
        /// The lowest index at which the log can be restarted.
        first: Index,
    },
    /// The index is too high. Nothing was changed, and the log is usable.
    #[error("the index for the restart is too high: restart the log at index {max} or lower")]
    OutOfRange {
        /// The highest index at which a log can be restarted.
        max: Index,
    },
    /// The disk is full. Free some space, for example by pruning, and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. The log is
    /// usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier, and the log may or may not be restarted. Open it again to continue:
    /// [`Wal::next_index`](crate::Wal::next_index) then shows at which index it continues.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

/// Why an entry could not be read.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The entry is pruned, perhaps during the read, and cannot be read any more. The log is usable.
    #[error("entries below {first} are pruned: read from entry {first} on")]
    Pruned {
        /// The lowest index that can be read.
        first: Index,
    },
    /// The log has no entry with this index yet. The log is usable.
    #[error("the entry is not written yet: only entries below {next} can be read")]
    NotWritten {
        /// The index that the next record gets.
        next: Index,
    },
    /// The entry cannot be read, because its segment is corrupt. Further attempts fail in the same way. A reader or
    /// follower returns no entries after this error: create a new one that starts after the corruption. Other entries
    /// of the segment may be unreadable, too. Other segments are not affected, and the log accepts new records.
    #[error(transparent)]
    Corrupt(#[from] Damage),
    /// The disk is full, and the newest records can be neither written nor read from memory: they wait for a new
    /// segment, or another call is writing them. Nothing was changed. Free some space and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the entry can be read again. A reader or follower repeats its error, so
    /// create a new one for this.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The read failed. The entry may be intact, so try to read it again. A reader or follower repeats its error, so
    /// create a new one for this.
    #[error("the entry could not be read, but may be intact: read it again")]
    Disk(#[source] DiskError),
    /// The disk failed earlier, and records that were still in memory cannot be read any more. Open the log again to
    /// continue.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

/// Why a follower returned no entry.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// A truncation removed entries that the follower has already returned. Undo their effects, from entry `from` on.
    /// One error covers all truncations since the last call. The next call returns the current entry at `from`.
    ///
    /// `from` can be lower than necessary. The follower then repeats entries that were never removed. This happens if a
    /// truncation failed for lack of space, or if there were more than a thousand since the last call.
    #[error("entries from {from} on were truncated after the follower returned them: undo their effects")]
    Truncated {
        /// The index of the first entry to undo. The follower continues there.
        from: Index,
    },
    /// The next entry was pruned before the follower returned it. Every later call returns this error, too. Load the
    /// state of a snapshot, and start a new follower at `first`.
    #[error("entries below {first} are pruned: load a snapshot, and start a new follower at entry {first}")]
    Pruned {
        /// The lowest index that can be read.
        first: Index,
    },
    /// The entry could not be read. Every later call returns this error, too.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Why a snapshot mark was not stored. The previous mark stays, except perhaps after [`Self::Poisoned`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The snapshot's last entry is not in the log: it is pruned or not appended yet. Nothing was changed, and the log
    /// is usable.
    #[error(
        "entry {index} is not in the log, which begins at {first} and ends before {next}: choose an entry of the log"
    )]
    NotInLog {
        /// The index that the caller passed.
        index: Index,
        /// The first index that is not pruned.
        first: Index,
        /// The index that the next record gets.
        next: Index,
    },
    /// The payload exceeds its limit. Nothing was changed, and the log is usable.
    #[error("the snapshot mark has {bytes} bytes, more than its limit of {bytes_max}: shorten the payload")]
    TooLarge {
        /// The size of the payload, in bytes.
        bytes: u64,
        /// The largest allowed payload, in bytes.
        bytes_max: u64,
    },
    /// The disk is full. Free some space and repeat the call.
    #[error("the disk is full: free some space, for example by pruning, and repeat the call")]
    NoSpace(#[source] DiskError),
    /// The system refused to create, open or remove a file, for example because too many files are open. Nothing
    /// durable is lost. The log is usable, and the call can be repeated.
    #[error(
        "the call was refused, but the log is still usable: fix the cause, such as file permissions, and repeat the call"
    )]
    Refused(#[source] DiskError),
    /// The disk failed, now or earlier, and the new snapshot mark may or may not be stored. Open the log
    /// again to continue: [`Wal::snapshot`](crate::Wal::snapshot) then returns the stored mark.
    #[error("{}", .0.poison_message())]
    Poisoned(#[source] DiskError),
    /// The log was closed through another handle. Nothing was changed. Open the log again to continue.
    #[error("the log is closed: open it again to continue")]
    Closed,
}

/// Implements the conversions that all enums with `NoSpace` and `Poisoned` share.
macro_rules! from_failure {
    ($($error:ident),*) => {$(
        impl From<Failure> for $error {
            fn from(failure: Failure) -> Self {
                match failure {
                    Failure::NoSpace(cause) => Self::NoSpace(cause),
                    Failure::Refused(cause) => Self::Refused(cause),
                    Failure::Poisoned(cause) => Self::Poisoned(cause),
                    Failure::Closed => Self::Closed,
                }
            }
        }
    )*};
}

from_failure!(AppendError, SyncError, TruncateError, PruneError, ReadError, RestartError, SnapshotError);

impl From<Failure> for OpenError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NoSpace(cause) => Self::NoSpace(cause),
            Failure::Refused(cause) | Failure::Poisoned(cause) => Self::Disk(cause),
            Failure::Closed => unreachable!("a log must not be closed while it is opened"),
        }
    }
}
