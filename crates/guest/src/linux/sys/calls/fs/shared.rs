//! Files in memory: those of `/dev/shm`, and those of memfd_create(2). A crash of the node loses them.

use std::sync::Arc;

use rustix::fs::MemfdFlags;

use super::path::Resolved;
use crate::linux::kernel::image::SHARED_MEMORY;
use crate::linux::kernel::{Contents, MemoryFile, NamedFile};
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::arguments::{Flags, Text};
use crate::linux::sys::calls::{errno, install};
use crate::linux::wire::{Errno, FileType, Mount, Stat};

pub(crate) fn memfd_create(name: Text, flags: Flags) -> Result<i32, Errno> {
    // The node's Linux cannot seal a file.
    let closes_on_exec = flags.only(libc::MFD_CLOEXEC.cast_signed())?.has(!0);
    let (path, memory) = ([b"/memfd:", &name.read()?[..]].concat(), create_memory_file(0o777)?);
    let file = NamedFile {
        path,
        stat: stat(&memory)?,
        flags: libc::O_RDWR,
        contents: Contents::Memory(memory),
        position: 0,
    };
    install(Flags(if closes_on_exec { libc::O_CLOEXEC } else { 0 }), |files| files.open_named(file))
}

pub(crate) fn create_memory_file(mode: u32) -> Result<Arc<MemoryFile>, Errno> {
    let file = rustix::fs::memfd_create("shared memory", MemfdFlags::CLOEXEC)
        .map_err(rustix::io::Errno::raw_os_error)?
        .into();
    let status = with_kernel(|kernel| Stat {
        mount: Mount::Memory,
        file_type: FileType::Regular,
        inode: kernel.node.shared_memory.new_inode(),
        mode,
        links: 1,
        owner: Some(kernel.process.credentials.for_files().ids),
        ..Stat::default()
    });
    Ok(Arc::new(MemoryFile { file, status: status.into() }))
}

/// Whether a path names an entry of `/dev/shm`, which has no subdirectories.
pub(super) fn has(path: &Resolved) -> bool {
    path.path.strip_prefix(SHARED_MEMORY).is_some_and(|name| !name.contains(&b'/'))
}

pub(super) fn find(path: &Resolved) -> Result<Arc<MemoryFile>, Errno> {
    with_kernel(|kernel| kernel.node.shared_memory.files.get(&path.path).cloned()).ok_or(libc::ENOENT)
}

pub(super) fn link(path: &Resolved, memory: Arc<MemoryFile>) -> Result<(), Errno> {
    if find(path).is_ok() {
        return Err(libc::EEXIST);
    }
    with_kernel(|kernel| kernel.node.shared_memory.files.insert(path.path.clone(), memory));
    Ok(())
}

pub(super) fn unlink(path: &Resolved) -> Result<(), Errno> {
    with_kernel(|kernel| kernel.node.shared_memory.files.remove(&path.path)).map(drop).ok_or(libc::ENOENT)
}

pub(super) fn rename(from: &Resolved, to: &Resolved, replaces: bool) -> Result<(), Errno> {
    let memory = find(from)?;
    if !replaces && find(to).is_ok() {
        return Err(libc::EEXIST);
    }
    unlink(from)?;
    with_kernel(|kernel| kernel.node.shared_memory.files.insert(to.path.clone(), memory));
    Ok(())
}

pub(super) fn stat(memory: &MemoryFile) -> Result<Stat, Errno> {
    Ok(Stat { length: memory.file.metadata().map_err(errno)?.len(), ..*memory.status() })
}
