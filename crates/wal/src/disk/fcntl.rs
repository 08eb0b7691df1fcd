//! Asks Linux whether other programs use a file. Other systems answer none of the questions.

use std::fs::File;

/// Whether no other open file description or mapping, of any process, has `file` open. Returns `false` if that is
/// unknown: for a file of another user, or on a file system that is not [local](is_local).
#[cfg(target_os = "linux")]
pub(super) fn is_exclusive(file: &File) -> bool {
    use std::ffi::c_int;
    use std::os::fd::AsRawFd;

    const F_SETSIG: c_int = 10;
    // SAFETY: these commands take a number, and the descriptor is borrowed.
    let control = |command, number: c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, number) == 0 };
    // The kernel grants a write lease only on such a file. If a program opens the file during the lease, this process
    // gets a signal. The default one would end the process, and `SIGURG` is ignored.
    is_local(file)
        && control(F_SETSIG, libc::SIGURG)
        && control(libc::F_SETLEASE, libc::F_WRLCK)
        && control(libc::F_SETLEASE, libc::F_UNLCK)
}

/// Whether the file system of `file` is known to store its files itself. Only such a one is trusted with `O_DSYNC` and
/// leases. A FUSE server can ignore the flag. On FUSE and overlayfs, a lease misses the readers of the file below.
#[cfg(target_os = "linux")]
pub(super) fn is_local(file: &File) -> bool {
    /// ext4, XFS, btrfs, F2FS, ZFS and tmpfs, by the numbers of statfs(2).
    const KNOWN: [i128; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0x0102_1994];
    rustix::fs::fstatfs(file).is_ok_and(|stat| KNOWN.contains(&stat.f_type.into()))
}

/// Whether a former holder of the lock on `file` may still have writes in flight. Until they have ended, the storage
/// providers keep a *fence*: a lock of an open file description on byte 2^31 - 1.
#[cfg(target_os = "linux")]
pub(super) fn is_fenced(file: &File) -> bool {
    use std::os::fd::AsRawFd;

    // SAFETY: the structure consists of numbers.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    range.l_type = libc::F_WRLCK.try_into().expect("the type of a lock must fit its field");
    range.l_start = i32::MAX.into();
    range.l_len = 1;
    // SAFETY: the command takes this structure, which outlives the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_GETLK, &raw mut range) };
    result == 0 && i32::from(range.l_type) != libc::F_UNLCK
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_exclusive(_: &File) -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_local(_: &File) -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_fenced(_: &File) -> bool {
    false
}
