//! Turns LMDB's failures on a full disk into `ENOSPC` or `EDQUOT`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// Allocates the blocks of LMDB's lock file. LMDB would leave it sparse and map it, which is SIGBUS on a full disk.
///
/// Closing the file releases this process's record locks on it, so its environment must not be open in this process.
/// No existing byte changes, because another process may use the file.
pub(super) fn allocate_lock_file(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let open = || File::options().append(true).open(path);
    if found.len() == 0 {
        // Unlike `fallocate`, this works on every file system.
        return open()?.write_all(&[0; LOCK_FILE_BYTES]);
    }
    if found.blocks().saturating_mul(512) >= found.len() {
        return Ok(());
    }
    match fallocate(open()?, FallocateFlags::empty(), 0, found.len()).map_err(io::Error::from) {
        Err(error) if is_full(&error) => Err(error),
        // The file system may not support the call.
        _ => Ok(()),
    }
}

/// LMDB reports a short write as `EIO`. If the disk of `data_file` is full, returns that error instead.
pub(super) fn explain_short_write(data_file: &Path, error: io::Error) -> io::Error {
    if Errno::from_io_error(&error) != Some(Errno::IO) {
        return error;
    }
    probe(data_file).err().filter(is_full).unwrap_or(error)
}

/// Writes to an unlinked file beside `data_file`. Unlike `statvfs`, this also detects an exhausted quota.
fn probe(data_file: &Path) -> io::Result<()> {
    let path = fs::canonicalize(data_file)?.with_extension("mdb.tmp");
    let mut file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    file.write_all(&vec![0; PROBE_BYTES])
}

/// Whether the disk or the quota has no blocks or no inodes left.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The size of LMDB's header and its default 126 reader slots on x86-64 Linux. LMDB accepts any size.
const LOCK_FILE_BYTES: usize = 8192;
/// The largest page size of any host.
const PROBE_BYTES: usize = 0x1_0000;
