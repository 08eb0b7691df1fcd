//! The tree below `/dev/shm`. It answers the same requests about entries as the disk.

use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::path::Resolved;
use super::shared::create_memory_file;
use super::users::{self, check_access};
use crate::linux::kernel::MemoryFile;
use crate::linux::kernel::image::SHARED_MEMORY;
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::errno;
use crate::linux::wire::{DiskReply, DiskRequest, Errno, FileType, NewEntry, Stat};

/// Whether a resolved path is below `/dev/shm`.
pub(super) fn has(path: &[u8]) -> bool {
    path.starts_with(SHARED_MEMORY) && !with_kernel(|kernel| kernel.node.is_shared(path))
}

pub(super) fn find(path: &[u8]) -> Result<Arc<MemoryFile>, Errno> {
    with_kernel(|kernel| kernel.node.shared_memory.files.get(path).cloned()).ok_or(libc::ENOENT)
}

/// `EACCES` if `path` is in a directory of this tree that the running process may not search.
pub(super) fn check_search(path: &[u8]) -> Result<(), Errno> {
    find(parent(path)).map_or(Ok(()), |directory| users::check_search(*directory.status()))
}

/// Performs a request, unless it is for the disk. Of two paths, both or neither are in this tree.
pub(super) fn answer(request: &DiskRequest) -> Option<Result<DiskReply, Errno>> {
    let is_same = |one, other| find(one).is_ok_and(|one| find(other).is_ok_and(|it| Arc::ptr_eq(&one, &it)));
    let result = match request {
        DiskRequest::Create { path, entry } if has(path) => create_entry(path, entry),
        DiskRequest::Unlink { path } if has(path) => remove(path, false),
        DiskRequest::RemoveDirectory { path } if has(path) => remove(path, true),
        DiskRequest::Rename { from: one, to: other, replaces: true }
        | DiskRequest::Exchange { one, other }
            if is_same(one, other) =>
        {
            return Some(check_search(one).and_then(|()| check_search(other)).map(|()| DiskReply::Unchanged));
        }
        DiskRequest::Rename { from, to, replaces } if has(from) => rename(from, to, *replaces),
        DiskRequest::Exchange { one, other } if has(one) => exchange(one, other),
        _ => return None,
    };
    Some(result.map(|()| DiskReply::Done))
}

pub(super) fn create(path: &[u8], file_type: FileType, mode: u32) -> Result<Arc<MemoryFile>, Errno> {
    let memory = new_file(check_creation(path)?, file_type, mode)?;
    insert(path, Arc::clone(&memory));
    Ok(memory)
}

/// Creates a file of `O_TMPFILE` in the directory of `label`.
pub(super) fn create_unnamed(label: &[u8], mode: u32) -> Result<Arc<MemoryFile>, Errno> {
    let memory = new_file(check_parent(label)?, FileType::Regular, mode)?;
    memory.status().links = 0;
    Ok(memory)
}

fn new_file(directory: Stat, file_type: FileType, mode: u32) -> Result<Arc<MemoryFile>, Errno> {
    let memory = create_memory_file(mode)?;
    let mut status = Stat { file_type, ..*memory.status() };
    if directory.mode & libc::S_ISGID != 0
        && let (Some(own), Some(inherited)) = (&mut status.owner, directory.owner)
    {
        own.group = inherited.group;
        status.mode |= if file_type == FileType::Directory { libc::S_ISGID } else { 0 };
    }
    *memory.status() = status;
    Ok(memory)
}

fn create_entry(path: &[u8], entry: &NewEntry) -> Result<(), Errno> {
    match entry {
        NewEntry::Directory { mode } => create(path, FileType::Directory, *mode).map(drop),
        NewEntry::Fifo { mode } => create(path, FileType::Fifo, *mode).map(drop),
        NewEntry::Socket { mode } => create(path, FileType::Socket, *mode).map(drop),
        NewEntry::Symlink { target } => {
            create(path, FileType::Symlink, 0o777)?.file.write_all_at(target, 0).map_err(errno)
        }
        NewEntry::OpenFile { .. } => Err(libc::EXDEV),
        NewEntry::HardLink { original } => link(path, find(original)?),
    }
}

pub(super) fn link(path: &[u8], memory: Arc<MemoryFile>) -> Result<(), Errno> {
    check_creation(path)?;
    if is_directory(&memory) {
        return Err(libc::EPERM);
    }
    memory.status().links += 1;
    insert(path, memory);
    Ok(())
}

fn insert(path: &[u8], memory: Arc<MemoryFile>) {
    with_kernel(|kernel| kernel.node.shared_memory.files.insert(path.to_vec(), memory));
    note_change(path);
}

/// Updates the times of an entry's file and of its directory.
fn note_change(path: &[u8]) {
    let now = with_kernel(|kernel| kernel.clocks().coarse_wall());
    if let Ok(file) = find(path) {
        file.status().changed = now;
    }
    if let Ok(directory) = find(parent(path)) {
        let mut status = directory.status();
        status.modified = now;
        status.changed = now;
    }
}

fn remove(path: &[u8], expects_directory: bool) -> Result<(), Errno> {
    check_search(path)?;
    let memory = find(path)?;
    check_parent(path)?;
    match (expects_directory, is_directory(&memory)) {
        (true, false) => Err(libc::ENOTDIR),
        (false, true) => Err(libc::EISDIR),
        _ => with_kernel(|kernel| kernel.node.shared_memory.remove(path)).inspect(|()| note_change(path)),
    }
}

fn rename(from: &[u8], to: &[u8], replaces: bool) -> Result<(), Errno> {
    check_search(from).and_then(|()| check_search(to))?;
    let moved = find(from)?;
    match find(to) {
        Ok(_) if !replaces => return Err(libc::EEXIST),
        Ok(_) => check_move(from, to).and_then(|()| remove(to, is_directory(&moved)))?,
        Err(_) => check_move(from, to)?,
    }
    swap(from, to);
    Ok(())
}

fn exchange(one: &[u8], other: &[u8]) -> Result<(), Errno> {
    check_search(one).and_then(|()| check_search(other))?;
    find(other)?;
    check_move(one, other)?;
    check_move(other, one)?;
    swap(one, other);
    Ok(())
}

fn swap(one: &[u8], other: &[u8]) {
    with_kernel(|kernel| kernel.node.shared_memory.exchange(one, other));
    note_change(one);
    note_change(other);
}

fn check_move(from: &[u8], to: &[u8]) -> Result<(), Errno> {
    let moved = find(from)?;
    if is_below(to, from) {
        return Err(libc::EINVAL);
    }
    check_parent(from)?;
    check_parent(to)?;
    // The move changes the entry `..` of a directory.
    if is_directory(&moved) && parent(from) != parent(to) {
        check_access(*moved.status(), libc::W_OK)?;
    }
    Ok(())
}

/// Like [`check_parent`], for a new entry.
fn check_creation(path: &[u8]) -> Result<Stat, Errno> {
    check_search(path)?;
    if find(path).is_ok() { Err(libc::EEXIST) } else { check_parent(path) }
}

/// The status of the directory of `path`, if the running process may change its entries.
fn check_parent(path: &[u8]) -> Result<Stat, Errno> {
    let (stat, _) = Resolved::of_open_file(parent(path).to_vec()).lstat()?;
    check_access(stat, libc::W_OK | libc::X_OK).map(|()| stat)
}

fn is_directory(memory: &MemoryFile) -> bool {
    memory.status().file_type == FileType::Directory
}

pub(super) fn is_below(path: &[u8], directory: &[u8]) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.starts_with(b"/"))
}

fn parent(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
}
