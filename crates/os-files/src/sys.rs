//! The calls of Linux.

use std::ffi::{c_int, c_short};
use std::os::fd::{AsFd, AsRawFd};

/// Whether no other open file description or mapping, of any process, has `file` open. Returns `false` if the kernel
/// does not say so: for a file of another user, or on a file system that is not known to be local. On overlayfs and FUSE,
/// a lease misses the readers of the file below.
pub fn is_exclusive(file: &impl AsFd) -> bool {
    // SAFETY: these commands take a number, and the descriptor is borrowed.
    let control =
        |command, number: c_int| unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, number) == 0 };
    // The kernel grants a write lease only on such a file. If a program opens the file during the lease, this process
    // gets a signal. The default one would end the process, and `SIGURG` is ignored.
    is_local(file)
        && control(F_SETSIG, libc::SIGURG)
        && control(libc::F_SETLEASE, libc::F_WRLCK)
        && control(libc::F_SETLEASE, libc::F_UNLCK)
}

/// Whether the file system of `file` is known to make a direct write with `O_DSYNC` durable. A FUSE server can ignore
/// the flag, also below overlayfs.
pub fn honours_dsync(file: &impl AsFd) -> bool {
    is_local(file)
}

/// Whether the file system of `file` is known to store its files itself, without a server or a layer below it.
fn is_local(file: &impl AsFd) -> bool {
    /// ext4, XFS, btrfs, F2FS, ZFS and tmpfs, by the numbers of statfs(2).
    const KNOWN: [i128; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0x0102_1994];
    rustix::fs::fstatfs(file).is_ok_and(|stat| KNOWN.contains(&stat.f_type.into()))
}

/// Whether another open file description has a lock on the byte of [`set_range_lock`].
pub(crate) fn is_range_locked(file: &impl AsFd) -> bool {
    range_control(file, libc::F_OFD_GETLK, libc::F_WRLCK).is_some_and(|found| found != libc::F_UNLCK)
}

/// Takes or releases a shared lock of the open file description, on one byte beyond any content. Returns whether that
/// has succeeded.
pub(crate) fn set_range_lock(file: &impl AsFd, is_locked: bool) -> bool {
    range_control(file, libc::F_OFD_SETLK, if is_locked { libc::F_RDLCK } else { libc::F_UNLCK }).is_some()
}

/// Returns the type of the lock after the call.
fn range_control(file: &impl AsFd, command: c_int, kind: c_int) -> Option<c_int> {
    // SAFETY: the structure consists of numbers.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    range.l_type = c_short::try_from(kind).ok()?;
    range.l_start = i32::MAX.into();
    range.l_len = 1;
    // SAFETY: the commands take this structure, which outlives the call.
    let result = unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, &raw mut range) };
    (result == 0).then(|| range.l_type.into())
}

const F_SETSIG: c_int = 10;
