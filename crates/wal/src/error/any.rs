//! The error into which all others convert.

use super::{
    AppendError, Damage, Failure, FollowError, OpenError, PruneError, ReadError, RestartError, SnapshotError,
    StageError, SyncError, TruncateError,
};
use crate::op::DiskError;
use crate::options::OptionsError;

/// Any error of this crate. Each operation has its own error type, and `?` converts all of them into this one. The
/// message and the source are those of the wrapped error.
///
/// ```
/// use samestep_wal::{Error, Index, Wal};
///
/// fn replace(wal: &Wal, from: Index, payload: &[u8]) -> Result<(), Error> {
///     wal.truncate_suffix(from)?;
///     wal.append(payload)?;
///     Ok(wal.sync()?)
/// }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Opening failed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// An append or `put_state` failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A sync, flush, rotation, close or ticket failed.
    #[error(transparent)]
    Sync(#[from] SyncError),
    /// A truncation failed.
    #[error(transparent)]
    Truncate(#[from] TruncateError),
    /// A prune failed.
    #[error(transparent)]
    Prune(#[from] PruneError),
    /// A restart failed.
    #[error(transparent)]
    Restart(#[from] RestartError),
    /// A snapshot mark was not stored.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A read failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A follower returned no entry.
    #[error(transparent)]
    Follow(#[from] FollowError),
    /// An option is out of range.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A segment is corrupt.
    #[error(transparent)]
    Corrupt(#[from] Damage),
    /// A call of the core failed. Only the tests of this crate get it.
    #[doc(hidden)]
    #[error(transparent)]
    Failure(#[from] Failure),
    /// The core did not stage a record. Only the tests of this crate get it.
    #[doc(hidden)]
    #[error(transparent)]
    Stage(#[from] StageError),
}

/// A pattern for the variant of this name in each error of an open log.
macro_rules! any {
    ($variant:ident) => {
        Self::Append(AppendError::$variant(_))
            | Self::Sync(SyncError::$variant(_))
            | Self::Truncate(TruncateError::$variant(_))
            | Self::Prune(PruneError::$variant(_))
            | Self::Restart(RestartError::$variant(_))
            | Self::Snapshot(SnapshotError::$variant(_))
            | Self::Read(ReadError::$variant(_))
            | Self::Follow(FollowError::Read(ReadError::$variant(_)))
            | Self::Failure(Failure::$variant(_))
            | Self::Stage(StageError::Append(AppendError::$variant(_)))
    };
}

impl Error {
    /// Whether the disk is full. The call can be retried after space is freed.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Open(error) => matches!(error, OpenError::NoSpace(_)),
            Self::Disk(error) => error.is_no_space(),
            _ => matches!(self, any!(NoSpace)),
        }
    }

    /// Whether the disk failed, so that the log must be opened again.
    pub fn is_poisoned(&self) -> bool {
        matches!(self, any!(Poisoned))
    }
}
