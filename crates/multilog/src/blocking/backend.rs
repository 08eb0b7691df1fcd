//! A `Wal`, and a reserve in the same directory.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use samestep_wal::{Entry, Index, NewRecord, ReadError, StateRecord, Wal};

use crate::driver::{Backend, RESERVE_NAME};
use crate::error::Error;
use crate::format::MARKER_SLOT;

#[derive(Debug)]
pub(crate) struct Files {
    pub(super) wal: Wal,
    directory: File,
}

impl Files {
    pub(super) fn new(wal: Wal, dir: &Path) -> Result<Self, Error> {
        Ok(Self {
            wal,
            directory: File::open(dir).map_err(|error| Error::disk("open the directory", error))?,
        })
    }

    /// The size of the disk, or 0 if it is unknown.
    pub(super) fn total_bytes(&self) -> u64 {
        rustix::fs::fstatvfs(&self.directory).map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize))
    }

    fn open_reserve(&self, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        Ok(rustix::fs::openat(&self.directory, RESERVE_NAME, flags, Mode::RUSR | Mode::WUSR)?.into())
    }
}

impl Backend for Files {
    const CALLERS_WRITE: bool = true;

    fn check_owner(&self) -> Result<(), Error> {
        if self.wal.is_inherited() { self.wal.flush().map_err(Error::wal) } else { Ok(()) }
    }

    fn positions(&self) -> Range<u64> {
        let next = self.wal.next_index();
        self.wal.first_index().unwrap_or(next).get()..next.get()
    }

    fn disk_bytes(&self) -> u64 {
        self.wal.disk_bytes()
    }

    fn marker(&self) -> Option<StateRecord> {
        self.wal.state(MARKER_SLOT)
    }

    async fn put_marker(&self, marker: StateRecord) -> Result<(), Error> {
        self.wal.put_state(MARKER_SLOT, &marker).map_err(Error::wal)
    }

    async fn append(&self, records: &[NewRecord<'_>]) -> Result<(), Error> {
        self.wal.append_batch(records).map(drop).map_err(Error::wal)
    }

    async fn read(&self, position: Index) -> Result<Entry, ReadError> {
        self.wal.read(position)
    }

    async fn aux(&self, position: Index) -> Result<u64, ReadError> {
        self.wal.aux(position)
    }

    async fn entries(&self, positions: Range<Index>) -> Result<Vec<Entry>, ReadError> {
        self.wal.entries(positions, u64::MAX)
    }

    async fn prune_through(&self, position: Index) -> Result<(), Error> {
        self.wal.prune_through(position).map_err(Error::wal)
    }

    async fn rotate(&self) -> Result<(), Error> {
        self.wal.rotate().map_err(Error::wal)
    }

    async fn close(&self) -> Result<(), Error> {
        self.wal.clone().close().map_err(Error::wal)
    }

    async fn reserve_bytes(&self) -> u64 {
        let found = self.open_reserve(OFlags::empty()).and_then(|file| file.metadata());
        found.map_or(0, |found| found.len().min(found.blocks().saturating_mul(512)))
    }

    async fn allocate_reserve(&self, bytes: u64) -> io::Result<()> {
        let file = self.open_reserve(OFlags::CREATE)?;
        match allocate(&file, bytes) {
            // A seccomp filter may deny the call.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied) =>
            {
                let zeros = vec![0; 1 << 16];
                (file.metadata()?.len()..bytes)
                    .step_by(zeros.len())
                    .try_for_each(|at| file.write_all_at(&zeros, at))?;
            }
            allocated => allocated?,
        }
        // Without its directory entry, a power cut only costs the reserve, until the next write allocates it again.
        file.sync_data()
    }

    async fn truncate_reserve(&self, bytes: u64) -> io::Result<()> {
        let file = self.open_reserve(OFlags::empty())?;
        file.set_len(bytes)?;
        // A journaling file system reuses the blocks only once their release is durable.
        file.sync_data()
    }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    let flags = rustix::fs::FallocateFlags::empty();
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fallocate(file, flags, 0, bytes))?)
}

#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
