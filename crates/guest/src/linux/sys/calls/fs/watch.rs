//! The calls of inotify(7).

use super::path::{Follow, Path};
use super::users::check_access;
use crate::linux::kernel::Files;
use crate::linux::process::{with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Text};
use crate::linux::sys::calls::{COMMON_FLAGS, install};
use crate::linux::wire::{Errno, FileType};

pub(crate) fn inotify_init() -> Result<i32, Errno> {
    inotify_init1(Flags::default())
}

pub(crate) fn inotify_init1(flags: Flags) -> Result<i32, Errno> {
    install(flags.only(COMMON_FLAGS)?, Files::open_inotify)
}

pub(crate) fn inotify_add_watch(fd: Fd, path: Text<'_>, mask: Flags) -> Result<i32, Errno> {
    let mask = mask.0.cast_unsigned();
    if mask & libc::IN_ALL_EVENTS == 0 {
        return Err(libc::EINVAL);
    }
    let (stat, path) = Path::at(Fd::CWD, path)?.stat(Follow::unless(mask & libc::IN_DONT_FOLLOW != 0))?;
    if mask & libc::IN_ONLYDIR != 0 && stat.file_type != FileType::Directory {
        return Err(libc::ENOTDIR);
    }
    check_access(stat, libc::R_OK)?;
    with_kernel(|kernel| {
        fd.file_in(kernel).and_then(|file| kernel.node.files.add_watch(file, path.path, stat.inode, mask))
    })
}

pub(crate) fn inotify_rm_watch(fd: Fd, watch: i32) -> Result<(), Errno> {
    let file = fd.file()?;
    with_files(|files| files.remove_watch(file, watch))
}
