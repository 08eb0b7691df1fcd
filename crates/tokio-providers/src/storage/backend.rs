//! The blocking calls of an open file, on any thread.

use std::fmt;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{PoisonError, RwLock};

use rustix::fs::{Mode, OFlags, RawMode};
use samestep_provider_traits::{Access, Alignment, Creation, Metadata, OpenOptions};

use super::root::{Root, metadata_of};

/// An open file. Tests use one whose calls fail on demand.
pub(super) trait Backend: fmt::Debug + Send + Sync + 'static {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize>;
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    fn sync(&self, extent: SyncExtent) -> io::Result<()>;
    fn allocate(&self, length: u64) -> io::Result<()>;
    fn set_len(&self, length: u64) -> io::Result<()>;
    fn metadata(&self) -> io::Result<Metadata>;

    /// Whether closing the file may take long.
    fn may_close_block(&self) -> bool {
        true
    }

    fn link_count(&self) -> Option<u64> {
        None
    }

    fn is_exclusive(&self) -> bool {
        false
    }
}

/// The extent of a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncExtent {
    /// The bytes, and the length needed to read them.
    Data,
    /// All metadata too.
    All,
}

/// A file of the operating system.
#[derive(Debug)]
pub(super) struct Disk {
    file: fs::File,
    is_append: bool,
    is_remote: bool,
    /// Locked for reading by all writes, and for writing by [`Self::fill_to`], which must not overwrite what others
    /// append meanwhile.
    growth: RwLock<()>,
}

impl Disk {
    /// Opens the file at `path`. Returns it with the alignment that its I/O needs.
    pub(super) fn open(root: &Root, path: &Path, options: OpenOptions) -> io::Result<(Self, Alignment)> {
        let mut flags = match options.access() {
            Access::Read => OFlags::RDONLY,
            Access::ReadWrite => OFlags::RDWR,
        };
        flags |= match options.creation() {
            Creation::Never => OFlags::empty(),
            Creation::IfMissing => OFlags::CREATE,
            Creation::New => OFlags::CREATE | OFlags::EXCL,
            Creation::Empty => OFlags::CREATE | OFlags::TRUNC,
        };
        if options.is_append() {
            if options.is_direct() {
                let message = "appending and direct I/O cannot be combined: choose one in the `OpenOptions`";
                return Err(io::Error::new(io::ErrorKind::Unsupported, message));
            }
            flags |= OFlags::APPEND;
        }
        #[allow(
            clippy::cast_possible_truncation,
            reason = "on macOS the type has 16 bits, and a mode has 12"
        )]
        let mode = Mode::from_raw_mode(options.mode_bits() as RawMode);
        let (file, alignment) = if options.is_direct() {
            let direct = direct_flag()?;
            root.open_direct(path, flags, |flags| {
                let file = match root.open_with_mode(path, flags | direct, mode) {
                    // File systems without direct I/O return this error. A malformed path does too, but then also
                    // without the flag.
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(no_direct_io()),
                    outcome => outcome,
                }?;
                let alignment = direct_alignment(&file)?;
                Ok((file, alignment))
            })?
        } else {
            (root.open_with_mode(path, flags, mode)?, Alignment::NONE)
        };
        if file.metadata()?.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok((
            Self {
                is_remote: is_remote(&file),
                file,
                is_append: options.is_append(),
                growth: RwLock::new(()),
            },
            alignment,
        ))
    }

    /// Writes zeros from the end up to `length`, for platforms and file systems that cannot reserve space otherwise.
    fn fill_to(&self, length: u64) -> io::Result<()> {
        let _no_others_write = self.growth.write().unwrap_or_else(PoisonError::into_inner);
        let zeros = vec![0; FILL_BYTES];
        let mut end = self.file.metadata()?.len();
        while end < length {
            let count = usize::try_from(length - end).map_or(FILL_BYTES, |rest| rest.min(FILL_BYTES));
            end += retry(|| self.file.write_at(&zeros[..count], end))? as u64;
        }
        Ok(())
    }
}

impl Backend for Disk {
    fn is_exclusive(&self) -> bool {
        // The question for the type of a remote file system would wait for its server.
        !self.is_remote && samestep_os_files::is_exclusive(&self.file)
    }

    /// The last close of a removed file frees its blocks, and a network file system flushes at each close.
    fn may_close_block(&self) -> bool {
        self.is_remote || rustix::fs::fstat(&self.file).map_or(true, |stat| stat.st_nlink == 0)
    }

    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        retry(|| self.file.read_at(bytes, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let _end_may_move = self.growth.read().unwrap_or_else(PoisonError::into_inner);
        if self.is_append {
            // Some platforms use the offset even in append mode.
            return retry(|| (&self.file).write(bytes));
        }
        retry(|| self.file.write_at(bytes, offset))
    }

    fn sync(&self, extent: SyncExtent) -> io::Result<()> {
        match extent {
            SyncExtent::Data => self.file.sync_data(),
            SyncExtent::All => self.file.sync_all(),
        }
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if length == 0 {
            return Ok(());
        }
        match reserve(&self.file, length) {
            // A seccomp filter may deny the call. If the file is immutable, the zeros are refused, too.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied) =>
            {
                self.fill_to(length)
            }
            outcome => outcome.map_err(exact),
        }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let _end_may_move = self.growth.read().unwrap_or_else(PoisonError::into_inner);
        self.file.set_len(length).map_err(exact)
    }

    fn metadata(&self) -> io::Result<Metadata> {
        Ok(metadata_of(&rustix::fs::fstat(&self.file)?))
    }

    /// This asks for nothing else. After a query of the file's times, Linux updates them at the next write, which slows the
    /// next sync by a third.
    fn link_count(&self) -> Option<u64> {
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{AtFlags, StatxFlags, statx};
            if let Ok(stat) =
                statx(&self.file, c"", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::NLINK)
            {
                return Some(stat.stx_nlink.into());
            }
        }
        self.file.metadata().ok().map(|metadata| metadata.nlink())
    }
}

/// Reserves space on the device for the first `length` bytes, if the file system can do so without writing them.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn reserve(file: &fs::File, length: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};

    Ok(rustix::io::retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, length))?)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn reserve(_: &fs::File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Calls `call` again as long as signals interrupt it.
fn retry(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            outcome => return outcome.map_err(exact),
        }
    }
}

/// Maps an error to the kind that the traits name: an exceeded quota counts as a full disk.
fn exact(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::QuotaExceeded => io::Error::new(io::ErrorKind::StorageFull, error),
        _ => error,
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
#[expect(clippy::unnecessary_wraps, reason = "this function fails on other platforms")]
fn direct_flag() -> io::Result<OFlags> {
    Ok(OFlags::DIRECT)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn direct_flag() -> io::Result<OFlags> {
    Err(no_direct_io())
}

fn no_direct_io() -> io::Error {
    let message = "the file system has no direct I/O: open the file without `OpenOptions::direct`";
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// The alignment that the file system reports for direct I/O on `file` (Linux 6.1 and later). Otherwise 4096 bytes,
/// which all common disks accept.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn direct_alignment(file: &fs::File) -> io::Result<Alignment> {
    use rustix::fs::{AtFlags, StatxFlags};
    use rustix::io::Errno;

    let found = match rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN) {
        Ok(found) => found,
        // Linux before 4.11, or a sandbox that blocks the call.
        Err(Errno::NOSYS | Errno::PERM) => return Ok(PAGE),
        Err(errno) => return Err(errno.into()),
    };
    if found.stx_mask & StatxFlags::DIOALIGN.bits() == 0 {
        return Ok(PAGE);
    }
    match (found.stx_dio_mem_align, found.stx_dio_offset_align) {
        // The file system accepted the flag but does not support direct I/O on this file.
        (_, 0) => Err(no_direct_io()),
        (memory, offset) if memory.is_power_of_two() && offset.is_power_of_two() => {
            Ok(Alignment { memory_bytes: memory as usize, offset_bytes: offset.into() })
        }
        _ => Ok(PAGE),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn direct_alignment(_: &fs::File) -> io::Result<Alignment> {
    Err(no_direct_io())
}

#[cfg(any(target_os = "linux", target_os = "android"))]
const PAGE: Alignment = Alignment { memory_bytes: 4096, offset_bytes: 4096 };

/// Bytes per write when space is reserved by writing zeros.
const FILL_BYTES: usize = 256 * 1024;

/// Whether a file is on NFS, SMB, Ceph, 9P or FUSE. The numbers are those of statfs(2).
#[cfg(target_os = "linux")]
fn is_remote(file: &fs::File) -> bool {
    const TYPES: [i128; 6] = [0x6969, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400, 0x0102_1997, 0x6573_5546];
    rustix::fs::fstatfs(file).map_or(true, |stat| TYPES.contains(&stat.f_type.into()))
}

/// Other systems execute a file that is still open, so they lose nothing by a close on another thread.
#[cfg(not(target_os = "linux"))]
fn is_remote(_: &fs::File) -> bool {
    true
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use samestep_provider_traits::OpenOptions;

    use std::path::Path;

    use super::{Disk, FILL_BYTES, Root};

    #[test]
    fn zero_fill_writes_only_past_the_end() {
        let root = tempfile::tempdir().unwrap();
        let dir = Root::new(root.path().to_owned());
        let (disk, _) = Disk::open(&dir, Path::new("f"), OpenOptions::read_write().create_new()).unwrap();
        disk.file.write_all_at(b"kept", 0).unwrap();
        let length = 2 * FILL_BYTES + 1;
        for requested in [length, 3, 0] {
            disk.fill_to(requested as u64).unwrap();
            let read = std::fs::read(root.path().join("f")).unwrap();
            assert_eq!((&read[..4], read.len()), (&b"kept"[..], length));
            assert!(read[4..].iter().all(|byte| *byte == 0));
        }
    }
}
