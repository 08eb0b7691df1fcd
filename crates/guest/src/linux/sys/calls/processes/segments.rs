//! The shared memory of System V, see sysvipc(7).

#![forbid(unsafe_code)]

use std::os::fd::AsRawFd;
use std::sync::Arc;

use crate::linux::kernel::{Segment, Source};
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::arguments::{Flags, Plain, Ptr};
use crate::linux::sys::calls::fs::shared::create_memory_file;
use crate::linux::sys::calls::{errno, memory, require_executable, unsupported};
use crate::linux::sys::machine::{self, memory::Request};
use crate::linux::wire::{Errno, Owner};

pub(crate) fn shmget(key: i32, length: u64, flags: Flags) -> Result<i32, Errno> {
    require_executable("shmget");
    let found = with_kernel(|kernel| {
        let mut all = kernel.node.shared_memory.segments().iter();
        all.find(|(_, it)| it.key == key && key != libc::IPC_PRIVATE).map(|(id, it)| (*id, it.length))
    });
    match found {
        Some(_) if flags.has(libc::IPC_CREAT) && flags.has(libc::IPC_EXCL) => Err(libc::EEXIST),
        Some((id, existing)) if length <= existing => Ok(id),
        None if key != libc::IPC_PRIVATE && !flags.has(libc::IPC_CREAT) => Err(libc::ENOENT),
        None if flags.has(libc::SHM_HUGETLB) => Err(libc::ENOMEM),
        None if length > 0 => {
            let memory = create_memory_file(flags.0.cast_unsigned() & 0o777)?;
            memory.file.set_len(machine::memory::pages(0, length).end).map_err(errno)?;
            let segment = Segment { key, length, memory, is_removed: false };
            Ok(with_kernel(|kernel| kernel.node.shared_memory.add_segment(segment)))
        }
        _ => Err(libc::EINVAL),
    }
}

pub(crate) fn shmat(id: i32, address: Ptr<u8>, flags: Flags) -> Result<u64, Errno> {
    let (length, file) = with_segment(id, |segment| (segment.length, Arc::clone(&segment.memory)))?;
    let protection =
        libc::PROT_READ | if flags.only(libc::SHM_RDONLY)?.has(!0) { 0 } else { libc::PROT_WRITE };
    let flags = libc::MAP_SHARED | address.optional().map_or(0, |_| libc::MAP_FIXED_NOREPLACE);
    let descriptor = file.file.as_raw_fd();
    let request = Request { address: address.address(), length, protection, flags, descriptor, offset: 0 };
    let shared = Some(file.status().inode);
    let source = Source { shared, segment: Some(file), ..Source::default() };
    memory::map(request, Some(source), None)
        .map_err(|errno| if errno == libc::EEXIST { libc::EINVAL } else { errno })
}

pub(crate) fn shmdt(address: Ptr<u8>) -> Result<(), Errno> {
    require_executable("shmdt");
    let end = machine::memory::with(|space| {
        let is_segment = |source: &Source| source.segment.is_some() && source.base == address.address();
        space
            .regions()
            .filter(|(_, it)| it.source.as_ref().is_some_and(is_segment))
            .map(|(_, it)| it.end)
            .max()
    });
    memory::munmap(address, end.ok_or(libc::EINVAL)? - address.address())
}

pub(crate) fn shmctl(id: i32, command: i32, status: Ptr<libc::shmid_ds>) -> Result<(), Errno> {
    match command {
        libc::IPC_RMID => {
            with_segment(id, |segment| (segment.key, segment.is_removed) = (libc::IPC_PRIVATE, true))
        }
        libc::IPC_STAT => status.write(with_segment(id, |segment| {
            let mut fields = libc::shmid_ds::zeroed();
            let owner = &mut fields.shm_perm;
            let status = *segment.memory.status();
            let Owner { user, group } = status.owner.unwrap_or_default();
            (owner.uid, owner.gid, owner.cuid, owner.cgid) = (user, group, user, group);
            (owner.__key, owner.mode) = (segment.key, status.mode as u16);
            (fields.shm_segsz, fields.shm_nattch) = (segment.length as usize, segment.attachments() as u64);
            fields
        })?),
        _ => Err(unsupported(format!("shmctl with command {command}"), libc::EINVAL)),
    }
}

fn with_segment<R>(id: i32, f: impl FnOnce(&mut Segment) -> R) -> Result<R, Errno> {
    with_kernel(|kernel| kernel.node.shared_memory.segments().get_mut(&id).map(f).ok_or(libc::EINVAL))
}
