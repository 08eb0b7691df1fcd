//! The ids of processes, process groups and sessions. See credentials(7).

#![forbid(unsafe_code)]

use crate::linux::kernel::Process;
use crate::linux::process::with_kernel;
use crate::linux::wire::Errno;

pub(crate) fn getpid() -> Result<u32, Errno> {
    with_process(0, |process| process.id)
}

pub(crate) fn getppid() -> Result<u32, Errno> {
    with_process(0, |process| process.parent)
}

pub(crate) fn getpgrp() -> Result<u32, Errno> {
    getpgid(0)
}

pub(crate) fn getpgid(id: u32) -> Result<u32, Errno> {
    with_process(id, |process| process.group)
}

pub(crate) fn getsid(id: u32) -> Result<u32, Errno> {
    with_process(id, |process| process.session)
}

pub(crate) fn setpgid(id: u32, group: u32) -> Result<(), Errno> {
    let (own, own_session) = with_process(0, |process| (process.id, process.session))?;
    let (id, parent, session) = with_process(id, |process| (process.id, process.parent, process.session))?;
    let group = if group == 0 { id } else { group };
    let exists =
        with_kernel(|kernel| kernel.processes().any(|it| it.group == group && it.session == session));
    if id != own && parent != own {
        return Err(libc::ESRCH);
    }
    if session == id || session != own_session || (group != id && !exists) {
        return Err(libc::EPERM);
    }
    with_process(id, |process| process.group = group)
}

pub(crate) fn setsid() -> Result<u32, Errno> {
    with_kernel(|kernel| {
        let id = kernel.process.id;
        if kernel.processes().any(|process| process.group == id) {
            return Err(libc::EPERM);
        }
        (kernel.process.group, kernel.process.session) = (id, id);
        Ok(id)
    })
}

/// Calls `f` with the process that has this id. 0 is the running one.
fn with_process<R>(id: u32, f: impl FnOnce(&mut Process) -> R) -> Result<R, Errno> {
    with_kernel(|kernel| {
        kernel.find_process(if id == 0 { kernel.process.id } else { id }).map(f).ok_or(libc::ESRCH)
    })
}
