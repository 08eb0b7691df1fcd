//! Files in memory: those of `/dev/shm`, and those of memfd_create(2). A crash of the node loses them.

use std::sync::Arc;

use rustix::fs::MemfdFlags;

use super::users;
use crate::linux::kernel::{Contents, MemoryFile, NamedFile};
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::arguments::{Flags, Text};
use crate::linux::sys::calls::{errno, install};
use crate::linux::wire::{Errno, FileType, Mount, Stat};

pub(crate) fn memfd_create(name: Text<'_>, flags: Flags) -> Result<i32, Errno> {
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
        .map_err(|error| errno(error.into()))?
        .into();
    let now = with_kernel(|kernel| kernel.clocks().coarse_wall());
    let status = with_kernel(|kernel| Stat {
        mount: Mount::Memory,
        file_type: FileType::Regular,
        inode: kernel.node.shared_memory.new_inode(),
        mode,
        links: 1,
        accessed: now,
        modified: now,
        changed: now,
        created: now,
        owner: Some(kernel.process.credentials.for_files().ids),
        ..Stat::default()
    });
    Ok(Arc::new(MemoryFile { file, status: status.into() }))
}

/// Updates the times and the set-id bits after a change of the bytes by the running process.
pub(super) fn note_change(memory: &MemoryFile) {
    let mut status = memory.status();
    status.modified = with_kernel(|kernel| kernel.clocks().coarse_wall());
    status.changed = status.modified;
    status.mode = users::mode_after_change(*status).unwrap_or(status.mode);
}

pub(super) fn stat(memory: &MemoryFile) -> Result<Stat, Errno> {
    Ok(Stat { length: memory.file.metadata().map_err(errno)?.len(), ..*memory.status() })
}
