//! The permission checks that the disk does not make itself.

use super::path::Resolved;
use crate::linux::kernel::Capability;
use crate::linux::process::with_kernel;
use crate::linux::wire::{Errno, Stat, User};

/// The user of a request to the disk. `None` if the node has only one.
pub(super) fn user() -> Option<User> {
    with_kernel(|kernel| kernel.node.identity.has_users.then(|| kernel.process.credentials.for_files()))
}

pub(super) fn has_users() -> bool {
    with_kernel(|kernel| kernel.node.identity.has_users)
}

/// `EACCES` unless the running process has the permissions `wanted`, which are those of access(2).
pub(crate) fn check_access(stat: Stat, wanted: i32) -> Result<(), Errno> {
    with_kernel(|kernel| kernel.check_access_of(&kernel.process.credentials.for_files(), stat, wanted))
}

/// In a sticky directory, only its owner and the entry's may remove or rename an entry.
pub(super) fn check_sticky(path: &Resolved) -> Result<(), Errno> {
    if !has_users() || with_kernel(|kernel| kernel.process.credentials.has(Capability::Fowner)) {
        return Ok(());
    }
    let mut parent = path.clone();
    parent.pop();
    let is_foreign = |stat: Stat| !with_kernel(|kernel| kernel.owns(stat));
    let is_refused = parent.lstat().is_ok_and(|(stat, _)| stat.mode & libc::S_ISVTX != 0 && is_foreign(stat))
        && path.lstat().is_ok_and(|(stat, _)| is_foreign(stat));
    if is_refused { Err(libc::EPERM) } else { Ok(()) }
}
