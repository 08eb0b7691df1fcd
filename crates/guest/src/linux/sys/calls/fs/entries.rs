//! Calls that make, move and remove directory entries.

use std::sync::atomic::{AtomicU32, Ordering};

use super::path::{Follow, Path, Resolved, resolve_all};
use super::users::{check_sticky, may_link};
use super::{ask, contents, open, tmpfs};
use crate::linux::kernel::{Contents, FileId};
use crate::linux::process::{with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Mode, Ptr, Text};
use crate::linux::sys::calls::waiting::holding;
use crate::linux::wire::{DiskRequest, Errno, FileType, NewEntry, Stat};

pub(crate) fn mkdir(path: Text<'_>, mode: Mode) -> Result<(), Errno> {
    mkdirat(Fd::CWD, path, mode)
}

pub(crate) fn mkdirat(directory: Fd, path: Text<'_>, mode: Mode) -> Result<(), Errno> {
    create(&Path::at(directory, path)?, &NewEntry::Directory { mode: masked(mode) })
}

pub(crate) fn mknod(path: Text<'_>, mode: Mode) -> Result<(), Errno> {
    mknodat(Fd::CWD, path, mode)
}

pub(crate) fn mknodat(directory: Fd, path: Text<'_>, mode: Mode) -> Result<(), Errno> {
    let path = Path::at(directory, path)?;
    match mode.0 & libc::S_IFMT {
        libc::S_IFIFO => create(&path, &NewEntry::Fifo { mode: masked(mode) }),
        libc::S_IFSOCK => create(&path, &NewEntry::Socket { mode: masked(mode) }),
        0 | libc::S_IFREG => {
            let file = open::open_file(&path, Flags(libc::O_CREAT | libc::O_EXCL | libc::O_WRONLY), mode)?;
            with_files(|files| files.release(file));
            Ok(())
        }
        _ => Err(libc::EPERM),
    }
}

pub(crate) fn link(original: Text<'_>, path: Text<'_>) -> Result<(), Errno> {
    linkat(Fd::CWD, original, Fd::CWD, path, Flags::default())
}

pub(crate) fn linkat(
    from: Fd,
    original: Text<'_>,
    directory: Fd,
    path: Text<'_>,
    flags: Flags,
) -> Result<(), Errno> {
    let follows = flags.only(libc::AT_SYMLINK_FOLLOW | libc::AT_EMPTY_PATH)?.has(libc::AT_SYMLINK_FOLLOW);
    let original = original.read()?;
    if original.is_empty() && flags.has(libc::AT_EMPTY_PATH) {
        let file = from.file()?;
        return holding(file, || link_open_file(file, &Path::at(directory, path)?));
    }
    let (stat, original) = Path::new(from, original)?.stat(Follow::unless(!follows))?;
    if let Some(file) = original.descriptor().filter(|_| follows) {
        return holding(file, || link_open_file(file, &Path::at(directory, path)?));
    }
    let original = original.changeable().map_err(|_| libc::EXDEV)?;
    let path = Path::at(directory, path)?;
    if !may_link(stat) {
        return Err(if path.stat(Follow::No).is_ok() { libc::EEXIST } else { libc::EPERM });
    }
    // Links to directories are not permitted.
    let refusal = |errno| {
        if errno == libc::EACCES && stat.file_type == FileType::Directory { libc::EPERM } else { errno }
    };
    create(&path, &NewEntry::HardLink { original }).map_err(refusal)?;
    with_kernel(|kernel| kernel.note_link(stat));
    with_files(|files| files.notify_file(stat, libc::IN_ATTRIB));
    Ok(())
}

/// Of the files without a name, only one of `O_TMPFILE` can get one, and only once.
fn link_open_file(file: FileId, path: &Path) -> Result<(), Errno> {
    let (named, stat) = (contents::snapshot(file).map_err(|_| libc::EXDEV)?, contents::stat(file)?);
    if stat.links == 0 && named.flags & open::UNNAMED == 0 {
        return Err(libc::ENOENT);
    }
    if !may_link(stat) {
        return Err(libc::EPERM);
    }
    match named.contents {
        Contents::Disk(file) => create(path, &NewEntry::OpenFile { file }),
        Contents::Memory(memory) if tmpfs::has(&named.path) => path.resolve(Follow::No, |new| {
            check_same_mount(&named.path, &new.path).and_then(|()| tmpfs::link(&new.path, memory.clone()))
        }),
        _ => Err(libc::EXDEV),
    }?;
    with_kernel(|kernel| kernel.note_link(stat));
    with_files(|files| files.named(file).map(|file| file.flags &= !open::UNNAMED))
}

pub(crate) fn symlink(target: Text<'_>, path: Text<'_>) -> Result<(), Errno> {
    symlinkat(target, Fd::CWD, path)
}

pub(crate) fn symlinkat(target: Text<'_>, directory: Fd, path: Text<'_>) -> Result<(), Errno> {
    let target = Some(target.read()?).filter(|target| !target.is_empty()).ok_or(libc::ENOENT)?;
    create(&Path::at(directory, path)?, &NewEntry::Symlink { target })
}

pub(crate) fn readlink(path: Text<'_>, buffer: Ptr<u8>, capacity: usize) -> Result<usize, Errno> {
    readlinkat(Fd::CWD, path, buffer, capacity)
}

pub(crate) fn readlinkat(
    directory: Fd,
    path: Text<'_>,
    buffer: Ptr<u8>,
    capacity: usize,
) -> Result<usize, Errno> {
    let path = Path::at(directory, path)?;
    buffer.write_bytes(&path.resolve(Follow::unless(!path.names_directory()), Resolved::read_link)?, capacity)
}

pub(crate) fn unlink(path: Text<'_>) -> Result<(), Errno> {
    unlinkat(Fd::CWD, path, Flags::default())
}

pub(crate) fn rmdir(path: Text<'_>) -> Result<(), Errno> {
    unlinkat(Fd::CWD, path, Flags(libc::AT_REMOVEDIR))
}

pub(crate) fn unlinkat(directory: Fd, path: Text<'_>, flags: Flags) -> Result<(), Errno> {
    let is_directory = flags.only(libc::AT_REMOVEDIR)?.has(libc::AT_REMOVEDIR);
    let path = Path::at(directory, path)?;
    match path.text.rsplit(|byte| *byte == b'/').find(|name| !name.is_empty()) {
        Some(b".") if is_directory => return Err(libc::EINVAL),
        Some(b"..") if is_directory => return Err(libc::ENOTEMPTY),
        _ => {}
    }
    path.resolve(Follow::No, |resolved| {
        check_sticky(resolved)?;
        let (path, watched) = (resolved.changeable()?, stat_if_watching(resolved));
        if is_directory {
            let users = with_kernel(|kernel| kernel.users_of_directory(&path));
            ask(DiskRequest::RemoveDirectory { path })?;
            with_kernel(|kernel| kernel.remove_directory(&users));
        } else {
            ask(DiskRequest::Unlink { path })?;
            with_kernel(|kernel| kernel.note_unlink(&resolved.path));
        }
        if let Some(stat) = watched {
            with_files(|files| {
                files.notify_unlinked(stat);
                files.notify(&resolved.path, stat, libc::IN_DELETE, 0);
            });
        }
        Ok(())
    })
}

pub(crate) fn rename(from: Text<'_>, to: Text<'_>) -> Result<(), Errno> {
    renameat(Fd::CWD, from, Fd::CWD, to)
}

pub(crate) fn renameat(
    from_directory: Fd,
    from: Text<'_>,
    to_directory: Fd,
    to: Text<'_>,
) -> Result<(), Errno> {
    renameat2(from_directory, from, to_directory, to, Flags::default())
}

pub(crate) fn renameat2(
    from_directory: Fd,
    from: Text<'_>,
    to_directory: Fd,
    to: Text<'_>,
    flags: Flags,
) -> Result<(), Errno> {
    let (replaces, exchanges) = match flags.0.cast_unsigned() {
        0 => (true, false),
        libc::RENAME_NOREPLACE => (false, false),
        libc::RENAME_EXCHANGE => (true, true),
        _ => return Err(libc::EINVAL),
    };
    let (from, to) = (Path::at(from_directory, from)?, Path::at(to_directory, to)?);
    resolve_all([(&from, Follow::No), (&to, Follow::No)], |paths| {
        paths.iter().try_for_each(check_sticky)?;
        check_same_mount(&paths[0].path, &paths[1].path)?;
        let [moved, other] = paths.each_ref().map(stat_if_watching);
        let (from, to) = (paths[0].changeable()?, paths[1].changeable()?);
        let renames = [(&from[..], &to[..]), (&to, &from)];
        if exchanges {
            ask(DiskRequest::Exchange { one: from.clone(), other: to.clone() })?;
        } else {
            let users = with_kernel(|kernel| kernel.users_of_directory(&to));
            ask(DiskRequest::Rename { from: from.clone(), to: to.clone(), replaces })?;
            if from != to {
                with_kernel(|kernel| kernel.note_unlink(&to));
                with_kernel(|kernel| kernel.remove_directory(&users));
            }
        }
        let renames = &renames[..=usize::from(exchanges)];
        for ((from, to), stat) in renames.iter().zip([moved, other]) {
            if let Some(stat) = stat {
                notify_move(from, to, stat);
            }
        }
        with_kernel(|kernel| {
            if let Some(replaced) = other.filter(|_| !exchanges) {
                kernel.node.files.notify_unlinked(replaced);
            }
            kernel.rename_paths(renames);
        });
        Ok(())
    })
}

pub(crate) fn create(path: &Path, entry: &NewEntry) -> Result<(), Errno> {
    path.resolve(Follow::No, |resolved| {
        if let NewEntry::HardLink { original } = entry {
            check_same_mount(original, &resolved.path)?;
        }
        let path = resolved
            .changeable()
            .map_err(|errno| if resolved.lstat().is_ok() { libc::EEXIST } else { errno })?;
        ask(DiskRequest::Create { path, entry: entry.clone() })?;
        if let Some(stat) = stat_if_watching(resolved) {
            with_files(|files| files.notify(&resolved.path, stat, libc::IN_CREATE, 0));
        }
        Ok(())
    })
}

/// The permissions of a new file.
pub(crate) fn masked(mode: Mode) -> u32 {
    mode.0 & 0o7777 & !with_kernel(|kernel| kernel.process.umask)
}

fn check_same_mount(one: &[u8], other: &[u8]) -> Result<(), Errno> {
    if tmpfs::has(one) == tmpfs::has(other) { Ok(()) } else { Err(libc::EXDEV) }
}

fn stat_if_watching(path: &Resolved) -> Option<Stat> {
    with_files(|files| files.is_watching()).then(|| path.lstat().ok())?.map(|(stat, _)| stat)
}

fn notify_move(from: &[u8], to: &[u8], stat: Stat) {
    static COOKIE: AtomicU32 = AtomicU32::new(1);
    let cookie = COOKIE.fetch_add(1, Ordering::Relaxed);
    with_files(|files| {
        files.notify(from, stat, libc::IN_MOVED_FROM, cookie);
        files.notify(to, stat, libc::IN_MOVED_TO, cookie);
        files.notify_file(stat, libc::IN_MOVE_SELF);
    });
}
