//! Calls about memory. The machine performs them; files are mapped through their [page cache](PageCaches).

use std::io::Error;
use std::ops::Range;
use std::os::fd::AsRawFd;

use super::arguments::{Fd, Flags, Ptr};
use super::fs::contents;
use super::waiting::holding;
use super::{errno, refuse};
use crate::linux::kernel::{Contents, Device, FileId, Kernel, Mapping};
use crate::linux::process::{PAGE_BYTES, PageCaches, with_files, with_kernel, with_page_caches};
use crate::linux::wire::{Errno, Handle};

pub(super) fn brk(end: Ptr<u8>) -> Result<u64, Errno> {
    // SAFETY: the program made this call for itself.
    unsafe { pass_on(libc::SYS_brk, &[end.address()]) }
}

pub(super) fn mmap(
    address: Ptr<u8>,
    length: u64,
    protection: Flags,
    flags: Flags,
    fd: Fd,
    offset: u64,
) -> Result<u64, Errno> {
    let map = |flags: i32, descriptor: i32, file: Option<FileId>| {
        let numbers = [protection.0, flags, descriptor].map(|number| number.cast_unsigned().into());
        let arguments = [address.address(), length, numbers[0], numbers[1], numbers[2], offset];
        // SAFETY: the program made this call for itself.
        let start = unsafe { pass_on(libc::SYS_mmap, &arguments) }?;
        let (memory, is_shared) = (pages(start, length), flags & libc::MAP_TYPE != libc::MAP_PRIVATE);
        replace(&memory.clone(), file.map(|file| Mapping { memory, file, is_shared }));
        Ok(start)
    };
    if flags.has(libc::MAP_ANONYMOUS) {
        return map(flags.0, -1, None);
    }
    let file = fd.file()?;
    if with_files(|files| files.device(file)) == Some(Device::Zero) {
        return map(flags.0 | libc::MAP_ANONYMOUS, -1, None);
    }
    let named = with_files(|files| files.named(file).map(|file| (file.contents.clone(), file.can_read())));
    match named.map_err(|_| libc::ENODEV)? {
        (Contents::Machine(machine), _) => map(flags.0, machine.as_raw_fd(), None),
        (Contents::Disk(_), _) if length == 0 || !offset.is_multiple_of(PAGE_BYTES) => Err(libc::EINVAL),
        (Contents::Disk(_), false) => Err(libc::EACCES),
        (Contents::Disk(handle), true) => holding(file, || {
            let changes_file =
                flags.0 & libc::MAP_TYPE != libc::MAP_PRIVATE && protection.has(libc::PROT_WRITE);
            let writer = changes_file.then(|| writer(file, "mmap")).transpose()?;
            let mapped = contents::load(file, handle).and_then(|cache| map(flags.0, cache, Some(file)));
            with_page_caches(|caches, kernel| match (mapped, writer) {
                (Ok(_), Some(handle)) => make_writable(caches, kernel, file, handle),
                (Err(_), _) if !kernel.process.mappings.has(file) => {
                    caches.close(file, &mut kernel.node.files);
                }
                _ => {}
            });
            mapped
        }),
        _ => Err(libc::ENODEV),
    }
}

pub(super) fn munmap(address: Ptr<u8>, length: u64) -> Result<(), Errno> {
    // SAFETY: the program made this call for itself.
    unsafe { pass_on(libc::SYS_munmap, &[address.address(), length]) }?;
    replace(&pages(address.address(), length), None);
    Ok(())
}

pub(super) fn mremap(
    address: Ptr<u8>,
    length: u64,
    new_length: u64,
    flags: Flags,
    target: Ptr<u8>,
) -> Result<u64, Errno> {
    let mapping = mappings(address, 1).pop();
    let arguments = [address.address(), length, new_length, flags.0.cast_unsigned().into(), target.address()];
    // SAFETY: the program made this call for itself.
    let start = unsafe { pass_on(libc::SYS_mremap, &arguments) }?;
    let (old, new) = (pages(address.address(), length), pages(start, new_length));
    replace(&new, mapping.map(|mapping| Mapping { memory: new.clone(), ..mapping }));
    if !flags.has(libc::MREMAP_DONTUNMAP) {
        replace(&(if start == old.start { new.end.min(old.end)..old.end } else { old }), None);
    }
    Ok(start)
}

pub(super) fn mprotect(address: Ptr<u8>, length: u64, protection: Flags) -> Result<(), Errno> {
    if protection.has(libc::PROT_WRITE) {
        for Mapping { file, .. } in mappings(address, length).into_iter().filter(|mapping| mapping.is_shared)
        {
            let handle = writer(file, "mprotect")?;
            with_page_caches(|caches, kernel| make_writable(caches, kernel, file, handle));
        }
    }
    // SAFETY: the program made this call for itself.
    unsafe { pass_on(libc::SYS_mprotect, &[address.address(), length, protection.0.cast_unsigned().into()]) }
        .map(drop)
}

pub(super) fn madvise(address: Ptr<u8>, length: u64, advice: i32) -> Result<(), Errno> {
    if advice == libc::MADV_REMOVE && !mappings(address, length).is_empty() {
        return Err(libc::EOPNOTSUPP);
    }
    // SAFETY: the program made this call for itself.
    unsafe { pass_on(libc::SYS_madvise, &[address.address(), length, advice.cast_unsigned().into()]) }
        .map(drop)
}

/// Changed pages go to the disk before any request, so only the sync is left. It covers the whole file.
pub(super) fn msync(address: Ptr<u8>, length: u64, flags: Flags) -> Result<(), Errno> {
    // SAFETY: this only checks the arguments, as the memory has no file of the machine to write to.
    unsafe { pass_on(libc::SYS_msync, &[address.address(), length, flags.0.cast_unsigned().into()]) }?;
    let synced = |mapping: &Mapping| mapping.is_shared && flags.has(libc::MS_SYNC);
    let files: Vec<FileId> = mappings(address, length).into_iter().filter(synced).map(|it| it.file).collect();
    // Another thread may unmap the files meanwhile.
    with_files(|all| files.iter().for_each(|file| all.retain(*file)));
    let result = files.iter().try_for_each(|file| contents::sync(*file, true));
    with_files(|all| files.iter().for_each(|file| all.release(*file)));
    result
}

/// Nodes have no swap, so all memory is locked.
pub(super) fn mlock(_address: Ptr<u8>, _length: u64) -> Result<(), Errno> {
    Ok(())
}

pub(super) use mlock as munlock;

/// Needs no barrier: one thread runs at a time, and threads take turns under a lock.
pub(super) fn membarrier(command: i32) -> Result<i32, Errno> {
    const COMMANDS: i32 = libc::MEMBARRIER_CMD_GLOBAL
        | libc::MEMBARRIER_CMD_PRIVATE_EXPEDITED
        | libc::MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED;
    Ok(if command == libc::MEMBARRIER_CMD_QUERY { COMMANDS } else { 0 })
}

/// Makes a call on the machine.
///
/// # Safety
///
/// It concerns the memory or the signal handlers of this process alone, and the program asked for it.
pub(super) unsafe fn pass_on(number: i64, given: &[u64]) -> Result<u64, Errno> {
    let mut all = [0; 6];
    all[..given.len()].copy_from_slice(given);
    // SAFETY: the caller's promise.
    match unsafe { libc::syscall(number, all[0], all[1], all[2], all[3], all[4], all[5]) } {
        -1 => Err(errno(Error::last_os_error())),
        result => Ok(result.cast_unsigned()),
    }
}

/// Records that `memory` now shows `mapping`, or no file. Closes the files that are no longer mapped.
fn replace(memory: &Range<u64>, mapping: Option<Mapping>) {
    with_page_caches(|caches, kernel| {
        let Kernel { node, process, .. } = kernel;
        let file = mapping.as_ref().map(|mapping| mapping.file);
        if let Some(new) = file.filter(|file| !process.mappings.has(*file)) {
            node.files.retain(new);
        }
        for unmapped in process.mappings.remove(memory).into_iter().filter(|unmapped| Some(*unmapped) != file)
        {
            caches.close(unmapped, &mut node.files);
            node.files.release(unmapped);
        }
        if let Some(mapping) = mapping {
            process.mappings.add(mapping);
        }
    });
}

/// The handle through which a shared mapping of this file writes.
fn writer(file: FileId, call: &str) -> Result<Handle, Errno> {
    let named = with_files(|files| files.named(file).map(|file| (file.contents.clone(), file.flags)))?;
    match named {
        (_, flags) if flags & libc::O_ACCMODE != libc::O_RDWR => Err(libc::EACCES),
        (_, flags) if flags & libc::O_APPEND != 0 => {
            refuse(call, "write access to a file opened with O_APPEND")
        }
        (Contents::Disk(handle), _) => Ok(handle),
        _ => Err(libc::ENODEV),
    }
}

fn make_writable(caches: &mut PageCaches, kernel: &mut Kernel, file: FileId, handle: Handle) {
    if let Some(cache) = caches.get(kernel.node.files.stat(file).inode) {
        cache.make_writable(file, handle, &mut kernel.node.files);
    }
}

fn mappings(address: Ptr<u8>, length: u64) -> Vec<Mapping> {
    with_kernel(|kernel| kernel.process.mappings.overlapping(&pages(address.address(), length)))
}

fn pages(start: u64, length: u64) -> Range<u64> {
    start..start.saturating_add(length.checked_next_multiple_of(PAGE_BYTES).unwrap_or(u64::MAX))
}
