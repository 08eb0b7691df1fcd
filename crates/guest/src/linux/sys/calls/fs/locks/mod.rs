//! Locks on files: flock(2), and those of fcntl(2).

pub(crate) mod running;

use std::ops::Range;

use super::contents;
use crate::linux::kernel::{FileId, Files, Lock, LockOwner};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Ptr};
use crate::linux::sys::calls::waiting::{holding, until_released};
use crate::linux::wire::Errno;

pub(crate) fn flock(fd: Fd, operation: Flags) -> Result<(), Errno> {
    let file = fd.file_for_io()?;
    let is_exclusive = match operation.0 & !libc::LOCK_NB {
        libc::LOCK_UN => return with_files(|files| files.flock(file, None)),
        _ if access_mode(file) == libc::O_ACCMODE => return Err(libc::EBADF),
        libc::LOCK_EX => true,
        libc::LOCK_SH => false,
        _ => return Err(libc::EINVAL),
    };
    holding(file, || take(!operation.has(libc::LOCK_NB), |files| files.flock(file, Some(is_exclusive))))
}

/// The commands of fcntl(2) for locks on ranges.
pub(crate) fn control(file: FileId, command: i32, argument: Ptr<libc::flock>) -> Result<(), Errno> {
    let mut wanted = argument.read()?;
    let access = access_mode(file);
    let owner = match command {
        libc::F_GETLK | libc::F_SETLK | libc::F_SETLKW => {
            LockOwner::Process(with_kernel(|kernel| kernel.process.id))
        }
        _ if wanted.l_pid == 0 => LockOwner::File(file),
        _ => return Err(libc::EINVAL),
    };
    let asks = matches!(command, libc::F_GETLK | libc::F_OFD_GETLK);
    holding(file, || {
        let range = range(file, &wanted)?;
        let is_exclusive = match i32::from(wanted.l_type) {
            libc::F_RDLCK if matches!(access, libc::O_RDONLY | libc::O_RDWR) || asks => false,
            libc::F_WRLCK if matches!(access, libc::O_WRONLY | libc::O_RDWR) || asks => true,
            libc::F_RDLCK | libc::F_WRLCK => return Err(libc::EBADF),
            libc::F_UNLCK if !asks => {
                with_files(|files| files.release_range(file, owner, &range));
                return Ok(());
            }
            _ => return Err(libc::EINVAL),
        };
        let lock = Lock { owner, range, is_exclusive };
        if !asks {
            let waits = matches!(command, libc::F_SETLKW | libc::F_OFD_SETLKW);
            return take(waits, |files| files.lock_range(file, lock.clone()));
        }
        match with_files(|files| files.conflicting_lock(file, &lock)) {
            Some(held) => describe(&held, &mut wanted),
            None => wanted.l_type = libc::F_UNLCK as i16,
        }
        argument.write(wanted)
    })
}

fn access_mode(file: FileId) -> i32 {
    with_files(|files| files.status_flags(file)) & libc::O_ACCMODE
}

/// Takes a lock: at once, or after others have released theirs.
fn take(waits: bool, take: impl FnMut(&mut Files) -> Result<(), Errno>) -> Result<(), Errno> {
    let result = if waits { until_released(take) } else { with_files(take) };
    process::maybe_preempt();
    result
}

/// The bytes that a `struct flock` names.
fn range(file: FileId, wanted: &libc::flock) -> Result<Range<u64>, Errno> {
    let base = match i32::from(wanted.l_whence) {
        libc::SEEK_SET => 0,
        libc::SEEK_CUR => contents::seek(file, 0, libc::SEEK_CUR)?,
        libc::SEEK_END => contents::stat(file)?.length,
        _ => return Err(libc::EINVAL),
    };
    let start = base.cast_signed().checked_add(wanted.l_start).ok_or(libc::EOVERFLOW)?;
    let (first, end) = match wanted.l_len {
        // To the end of the file, however long it becomes.
        0 => (start, None),
        length @ 1.. => (start, Some(start.checked_add(length).ok_or(libc::EOVERFLOW)?)),
        length => (start.checked_add(length).ok_or(libc::EINVAL)?, Some(start)),
    };
    let first = u64::try_from(first).map_err(|_| libc::EINVAL)?;
    Ok(first..end.map_or(u64::MAX, i64::cast_unsigned))
}

fn describe(held: &Lock, shown: &mut libc::flock) {
    shown.l_type = if held.is_exclusive { libc::F_WRLCK } else { libc::F_RDLCK } as i16;
    shown.l_whence = libc::SEEK_SET as i16;
    shown.l_start = held.range.start.cast_signed();
    shown.l_len =
        if held.range.end == u64::MAX { 0 } else { (held.range.end - held.range.start).cast_signed() };
    shown.l_pid = if let LockOwner::Process(id) = held.owner { id.cast_signed() } else { -1 };
}
