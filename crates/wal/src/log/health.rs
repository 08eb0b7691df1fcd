//! Whether a log accepts changes: it may be poisoned by a disk failure, or read-only.

use std::io;

use samestep_provider_traits::assert_reachable;

use crate::error::Failure;
use crate::log::Log;
use crate::log::pending::{MetaFile, PendingOps};
use crate::op::DiskError;

/// Only a usable log accepts changes and returns operations. The other states are final.
#[derive(Debug)]
pub(super) enum Health {
    Usable,
    Poisoned(DiskError),
    ReadOnly(DiskError),
}

impl Health {
    pub(super) fn is_usable(&self) -> bool {
        matches!(self, Self::Usable)
    }

    pub(super) fn error(&self) -> Option<&DiskError> {
        match self {
            Self::Usable => None,
            Self::Poisoned(cause) | Self::ReadOnly(cause) => Some(cause),
        }
    }

    /// Returns the error for a change to a poisoned or read-only log.
    #[inline]
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.error().map_or(Ok(()), |cause| Err(self.failure(cause)))
    }

    #[cold]
    fn failure(&self, cause: &DiskError) -> Failure {
        let failure = if matches!(self, Self::ReadOnly(_)) { Failure::Refused } else { Failure::Poisoned };
        failure(cause.clone())
    }
}

impl Log {
    /// Keeps the log as recovery found it, drops all pending operations, and refuses every change.
    pub(crate) fn freeze(&mut self) {
        let request = self.rotator.cancel_request();
        if let Some(in_place) = self.rotator.take_in_place() {
            // Entries that a recovery would move stay where they are. They are not proven durable there.
            self.active = in_place.active;
            self.active.durable = in_place.tail_start;
            let moved = request.and_then(|request| request.first_index);
            self.active.durable_next = moved.unwrap_or(self.active.durable_next);
        }
        self.metrics.recoveries = 0;
        self.pending_ops = PendingOps::new(MetaFile::new(0, false, None));
        let reason = "the log was opened for reading only: use `open` to change it";
        let source = io::Error::new(io::ErrorKind::ReadOnlyFilesystem, reason).into();
        self.health = Health::ReadOnly(DiskError { op: "write", file: None, source });
    }

    /// Whether the log is read-only.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.health, Health::ReadOnly(_))
    }

    /// Poisons the log, unless it is poisoned already. Records that were not written are lost, and are removed. If
    /// calls wait for durability, all unsynced records fail with the log and become invisible.
    pub(crate) fn poison_with(&mut self, cause: DiskError) {
        if !self.health.is_usable() {
            return;
        }
        assert_reachable!("a disk error poisons the log");
        self.health = Health::Poisoned(cause);
        if !self.options.commit.is_durable_on_return() {
            if self.has_unwritten() {
                self.roll_back();
            }
            return;
        }
        self.drop_unsynced();
    }
}
