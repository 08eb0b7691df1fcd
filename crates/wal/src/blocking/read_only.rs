//! Opens a log for reading only, even while another process appends to it.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::blocking::Wal;
use crate::blocking::background::WalInner;
use crate::disk::Disk;
use crate::disk::read_only::ReadOnlyDisk;
use crate::error::OpenError;
use crate::format::BLOCK_BYTES;
use crate::log::Log;
use crate::op::{FileName, Op};
use crate::options::{Options, TailModel};
use crate::recovery::Opening;
use crate::recovery::report::RecoveryReport;

impl Wal<ReadOnlyDisk> {
    /// Opens the log in `dir` for reading, for example a backup, a log on a read-only mount, or another user's log.
    /// Opening needs only read permission and changes nothing: no data, no lock, no time stamp.
    ///
    /// The handle shows the log as `Wal::open` would recover it now. The report lists the changes that `Wal::open`
    /// would make, but this call makes none of them. Calls that write fail with the variant `Refused` of their error,
    /// and [`Wal::close`] changes nothing.
    ///
    /// Another process may have the log open. The handle does not see its later appends, and cannot read entries that
    /// the other process prunes. To copy such a log, `samestep-wal export` is safer, because it copies only records
    /// that are proven durable.
    ///
    /// ```
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// # let dir = directory.path().join("log");
    /// # samestep_wal::Wal::open_or_create(&dir)?.0.append(b"set a 1")?;
    /// use samestep_wal::{Index, Wal};
    ///
    /// let (backup, _) = Wal::open_read_only(&dir)?;
    /// assert_eq!(backup.read(Index::new(1))?.payload, b"set a 1".as_slice());
    /// assert!(backup.append(b"set a 2").is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. Returns [`OpenError::Locked`] if another process changes the log faster than it can be
    /// read.
    pub fn open_read_only(dir: impl Into<PathBuf>) -> Result<(Self, RecoveryReport), OpenError> {
        let mut disk = ReadOnlyDisk::new(dir);
        match dry_open(&mut disk, TailModel::Sector) {
            Opened::Succeeds(opened) => Ok(Self::of_look(*opened, disk)),
            Opened::IsRefused(error) => Err(error),
            Opened::IsUnknown => Err(OpenError::Locked),
        }
    }
}

impl<D: Disk> Wal<D> {
    /// Opens the log on `disk` for reading, like [`Wal::open_read_only`]. The log must not change while it is open. The
    /// call only lists, opens, reads and closes files.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open_read_only_on(mut disk: D) -> Result<(Self, RecoveryReport), OpenError> {
        let opened = dry_open_once(&mut disk, TailModel::Sector)?;
        Ok(Self::of_look(opened, disk))
    }

    fn of_look((mut log, report): (Log, RecoveryReport), disk: D) -> (Self, RecoveryReport) {
        log.freeze();
        (Self::from_inner(Arc::new(WalInner::new(log, disk))), report)
    }
}

/// The directory of a log that other processes may change at the same time.
pub(crate) trait Source: Disk {
    /// Whether some process has the log open now.
    fn is_in_use(&mut self) -> io::Result<bool>;
}

impl Source for ReadOnlyDisk {
    fn is_in_use(&mut self) -> io::Result<bool> {
        crate::disk::directory::is_in_use(self.dir())
    }
}

/// The result of a dry run of recovery.
#[derive(Debug)]
pub(crate) enum Opened {
    Succeeds(Box<(Log, RecoveryReport)>),
    IsRefused(OpenError),
    /// The log changed during every attempt, and the attempts failed with different errors.
    IsUnknown,
}

/// Runs recovery up to its decisions, without performing them. If the log changes at the same time, an error
/// is returned only if every attempt fails with it.
pub(crate) fn dry_open(source: &mut impl Source, tail: TailModel) -> Opened {
    let mut refusals = BTreeMap::new();
    for _ in 0..PASSES_MAX {
        // If the lock cannot be queried, assume that the log is in use.
        let before = (source.is_in_use().unwrap_or(true), bounds(source));
        let error = match dry_open_once(source, tail) {
            Ok(opened) => return Opened::Succeeds(Box::new(opened)),
            Err(error) => error,
        };
        if !before.0 && before == (source.is_in_use().unwrap_or(true), bounds(source)) {
            return Opened::IsRefused(error);
        }
        refusals.insert(error.to_string(), error);
    }
    match refusals.pop_first() {
        Some((_, error)) if refusals.is_empty() => Opened::IsRefused(error),
        _ => Opened::IsUnknown,
    }
}

fn dry_open_once(disk: &mut impl Disk, tail: TailModel) -> Result<(Log, RecoveryReport), OpenError> {
    let mut opening = Opening::new(Options { tail, ..Options::default() })?;
    while let Some(mut op) = opening.poll_op() {
        let outcome = match op {
            Op::Lock | Op::SyncParent | Op::SyncDir | Op::SyncData { .. } => Ok(0),
            _ => disk.perform(&mut op),
        };
        opening.handle_completion(op, outcome)?;
    }
    opening.finish()
}

/// The content of `wal.meta`. Opening, rotating and closing rewrite it before they trim or remove anything. So a
/// changed value reveals a log that was opened and closed between two calls of `is_in_use`.
pub(crate) fn bounds(source: &mut impl Disk) -> Option<Vec<u8>> {
    let file = FileName::Meta;
    source.perform(&mut Op::Open { file }).ok()?;
    let mut op = Op::ReadAt { file, offset: 0, buf: vec![0; 2 * BLOCK_BYTES] };
    let outcome = source.perform(&mut op);
    // The file was only read, so a failed close loses nothing.
    let _closed = source.perform(&mut Op::Close { file });
    match (outcome, op) {
        (Ok(_), Op::ReadAt { buf, .. }) => Some(buf),
        _ => None,
    }
}

/// Number of attempts to read a log that changes.
pub(crate) const PASSES_MAX: u32 = 8;
