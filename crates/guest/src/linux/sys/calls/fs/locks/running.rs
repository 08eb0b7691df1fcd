//! `ETXTBSY`: no file is run and written at the same time.

use std::fs::File;
use std::sync::Arc;

use crate::linux::kernel::{Contents, MemoryFile, NamedFile, RunningFile};
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::arguments::Flags;
use crate::linux::sys::calls::errno;
use crate::linux::sys::calls::fs::path::Resolved;
use crate::linux::sys::calls::fs::users::check_access;
use crate::linux::wire::{Errno, Stat};

/// Refuses an open that could change a running executable.
pub(crate) fn check_open(path: &Resolved, flags: Flags) -> Result<(), Errno> {
    let is_exclusive = flags.has(libc::O_CREAT) && flags.has(libc::O_EXCL);
    if flags.has(libc::O_ACCMODE | libc::O_TRUNC)
        && !is_exclusive
        && (path.is_in_image() || with_kernel(|kernel| kernel.may_be_running(&path.path)))
        && let Ok((stat, _)) = path.lstat()
        && with_kernel(|kernel| kernel.find_running(stat).is_some())
    {
        return check_access(stat, libc::W_OK).and(Err(libc::ETXTBSY));
    }
    Ok(())
}

/// Describes a file that is about to run, and whose bytes are in `copy`. `None` if no program can change it.
pub(crate) fn prepare(named: &NamedFile, copy: &File, stat: Stat) -> Result<Option<RunningFile>, Errno> {
    if named.path.starts_with(b"/proc/") {
        return Ok(with_kernel(|kernel| kernel.find_running(stat).cloned()));
    }
    if named.path.starts_with(b"/") && matches!(named.contents, Contents::Machine(_)) {
        return Ok(None);
    }
    if with_kernel(|kernel| kernel.is_open_for_writing(stat)) {
        return Err(libc::ETXTBSY);
    }
    // Programs see this status only after the removal.
    let status = Stat { links: stat.links.saturating_sub(1), ..stat }.into();
    Ok(Some(RunningFile {
        path: named.path.clone(),
        is_removed: stat.links == 0,
        has_other_links: stat.links > 1,
        file: Arc::new(MemoryFile { file: copy.try_clone().map_err(errno)?, status }),
    }))
}
