//! Drivers that perform operations on files: over `std`, over a storage provider, and read-only.

mod blocks;
pub(crate) mod directory;
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "only `fcntl` has leases and fences"))]
mod fcntl;
#[expect(unsafe_code, reason = "only the kernel and the C library know when the process forks or exits")]
pub(crate) mod fork_mark;
mod huge_page;
mod links;
#[expect(unsafe_code, reason = "only the caller can ensure that mapped files do not change")]
pub(crate) mod mmap;
pub(crate) mod owner;
pub(crate) mod provider;
pub(crate) mod read_only;
mod recent_files;
mod shared_files;
pub(crate) mod std_fs;
#[cfg(test)]
#[path = "../../tests/support/mod.rs"]
pub(crate) mod test_support;

use std::io;

use bytes::Bytes;

use crate::id::SegmentId;
use crate::op::Op;

/// A driver that performs the disk operations of one log, one at a time.
///
/// [`StdDisk`](crate::StdDisk) uses the file system. Tests implement this trait with a model of a disk.
pub trait Disk {
    /// Performs `op`, and returns when it is complete. Each variant of [`Op`] documents the returned number, and how
    /// its buffer is filled.
    ///
    /// # Errors
    ///
    /// Returns the operating system's error. The kind must be exact: `NotFound` for a missing file,
    /// `WouldBlock` for a lock that is held, `TimedOut` if the writes of its former holder do not complete,
    /// and `StorageFull` or `QuotaExceeded` if there is no space. Retry a call that fails with `EINTR`
    /// instead of reporting it.
    fn perform(&mut self, op: &mut Op) -> io::Result<u64>;

    /// Returns another handle to the same directory, without open files and without the lock. The new handle is used to
    /// read, to remove pruned files, and to preallocate the next segment.
    fn reader(&self) -> Self
    where
        Self: Sized;

    /// The content of a sealed segment (any except the newest), if this disk holds it in memory. Readers then use it
    /// instead of reading the file.
    fn in_memory(&self, _segment: SegmentId) -> Option<Bytes> {
        None
    }

    /// The size of the device in bytes, or `None` if it is unknown, which is the default. A segment takes at most an eighth
    /// of it. The log calls this once per open, after [`Op::Lock`].
    fn total_bytes(&mut self) -> Option<u64> {
        None
    }

    /// Whether this disk performs the hidden variants of [`Op`], which the log needs for direct I/O and for
    /// recycling files.
    #[doc(hidden)]
    fn has_block_ops(&self) -> bool {
        false
    }
}

/// Filters the outcome of an fsync of a directory. Some file systems do not support it, and fsync(2) reports that as
/// `EINVAL` or `EROFS`. If a file system became read-only after an error, the next write to it still fails.
pub(crate) fn ignore_unsupported_fsync(outcome: io::Result<()>) -> io::Result<()> {
    match outcome.as_ref().map_err(io::Error::kind) {
        Err(io::ErrorKind::InvalidInput | io::ErrorKind::ReadOnlyFilesystem) => Ok(()),
        _ => outcome,
    }
}
