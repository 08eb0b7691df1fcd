//! Descriptors of processes. See pidfd_open(2).

#![forbid(unsafe_code)]

use crate::linux::process::{with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Ptr};
use crate::linux::sys::calls::fs::contents;
use crate::linux::sys::calls::{install, signals, unsupported};
use crate::linux::sys::machine::personality;
use crate::linux::wire::Errno;

pub(crate) fn pidfd_open(id: i32, flags: Flags) -> Result<i32, Errno> {
    if !personality().has_processes {
        return Err(libc::ENOSYS);
    }
    let flags = flags.only(libc::O_NONBLOCK)?;
    let id = u32::try_from(id).ok().filter(|id| *id > 0).ok_or(libc::EINVAL)?;
    let has_ended =
        with_kernel(|kernel| kernel.find_process(id).map(|it| it.is_zombie)).ok_or(libc::ESRCH)?;
    install(Flags(flags.0 | libc::O_CLOEXEC), |files| files.open_process(id, has_ended))
}

pub(crate) fn pidfd_send_signal(fd: Fd, signal: i32, info: Ptr<u8>, flags: Flags) -> Result<(), Errno> {
    flags.only(0)?;
    if info.optional().is_some() {
        return Err(unsupported("pidfd_send_signal with a siginfo_t".into(), libc::EINVAL));
    }
    // Ids are never used again.
    signals::kill(
        process_of(fd).or_else(|errno| process_of_directory(fd).ok_or(errno))?.cast_signed(),
        signal,
    )
}

/// The process of a descriptor of `/proc/PID`.
fn process_of_directory(fd: Fd) -> Option<u32> {
    let path = fd.file().and_then(contents::snapshot).ok()?.path;
    str::from_utf8(path.strip_prefix(b"/proc/")?).ok()?.parse().ok()
}

pub(super) fn process_of(fd: Fd) -> Result<u32, Errno> {
    let file = fd.file()?;
    with_files(|files| files.process_of(file)).ok_or(libc::EBADF)
}
