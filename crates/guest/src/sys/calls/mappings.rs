//! Memory-mapped files of the disk: mmap(2) and the calls on mappings.
//!
//! A mapping is process memory that holds a copy of the file. The program's writes to the file are copied there too.

use std::ops::Range;

use super::disk::ask;
use super::machine::pass_on;
use super::{Answer, Call, not_implemented_with, with_files};
use crate::kernel::{DiskTarget, Errno, Mapping};
use crate::sys::memory;
use crate::wire::{DiskReply, DiskRequest};

/// mmap(2), munmap(2), mremap(2), mprotect(2), madvise(2) and msync(2).
pub(super) fn answer(call: &Call) -> Answer {
    let [address, length, ..] = call.arguments;
    let memory = address..address.saturating_add(length.next_multiple_of(PAGE_BYTES));
    let shows_file = || with_files(|files| files.has_mapping(&memory));
    match call.number {
        libc::SYS_mmap if call.int(3) & libc::MAP_ANONYMOUS == 0 => map(call),
        libc::SYS_mmap | libc::SYS_munmap => {
            let result = pass_on(call)?;
            if call.number == libc::SYS_munmap || call.int(3) & libc::MAP_FIXED != 0 {
                with_files(|files| files.forget_mappings(&memory));
            }
            Ok(result)
        }
        libc::SYS_mremap if shows_file() => not_implemented_with(call, "a mapped file"),
        libc::SYS_mprotect
            if call.int(2) & libc::PROT_WRITE != 0
                && with_files(|files| files.has_shared_mapping(&memory)) =>
        {
            not_implemented_with(call, "write access to a mapped file")
        }
        // Advice to drop pages would drop the copy of the file.
        libc::SYS_madvise if shows_file() => Ok(0),
        libc::SYS_msync => Ok(0),
        _ => pass_on(call),
    }
}

/// Maps a file of the disk, to be read.
fn map(call: &Call) -> Answer {
    let [address, length, _, _, _, offset] = call.arguments;
    let (protection, flags) = (call.int(2), call.int(3));
    with_files(|files| files.id(call.int(4)))?;
    let file = with_files(|files| files.disk_file(call.int(4))).filter(|file| !file.is_folder);
    let file = file.ok_or(libc::ENODEV)?;
    if !file.can_read {
        return Err(libc::EACCES);
    }
    if length == 0 || !offset.is_multiple_of(PAGE_BYTES) {
        return Err(libc::EINVAL);
    }
    let is_shared = flags & libc::MAP_TYPE != libc::MAP_PRIVATE;
    if is_shared && protection & libc::PROT_WRITE != 0 {
        if !file.can_write {
            return Err(libc::EACCES);
        }
        not_implemented_with(call, "a mapping that writes to its file");
    }
    let flags = flags & !libc::MAP_TYPE | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    let arguments = [address, length, READ_WRITE, u64::from(flags.cast_unsigned()), u64::MAX, 0];
    let mapped = pass_on(&Call { number: libc::SYS_mmap, arguments })?;
    let start = mapped.cast_unsigned();
    let memory = start..start + length.next_multiple_of(PAGE_BYTES);
    with_files(|files| files.forget_mappings(&memory));
    let filled = fill(file, start, offset..offset.saturating_add(length));
    protect(&memory, u64::from(protection.cast_unsigned()))?;
    if let Err(errno) = filled {
        pass_on(&Call { number: libc::SYS_munmap, arguments: [start, length, 0, 0, 0, 0] })?;
        return Err(errno);
    }
    let length = memory.end - memory.start;
    let mapping = Mapping { address: start, length, file: file.number, offset, is_shared };
    with_files(|files| files.add_mapping(mapping));
    Ok(mapped)
}

/// Copies bytes of the file to an address, up to the file's end.
fn fill(file: DiskTarget, address: u64, bytes: Range<u64>) -> Result<(), Errno> {
    let mut at = bytes.start;
    while at < bytes.end {
        let request = DiskRequest::Read { offset: Some(at), length: bytes.end - at };
        let DiskReply::Bytes(read) = ask(file.id, request)? else { return Err(libc::EIO) };
        if read.is_empty() {
            break;
        }
        let target = address + (at - bytes.start);
        // SAFETY: this memory was mapped for the bytes, and can be written.
        unsafe { memory::bytes_mut(target, read.len() as u64) }.copy_from_slice(&read);
        at += read.len() as u64;
    }
    Ok(())
}

/// Copies bytes that the program wrote to a file at `offset` to where it sees the file.
pub(super) fn show_written(file: DiskTarget, bytes: &[u8], offset: u64) -> Result<(), Errno> {
    let written = offset..offset.saturating_add(bytes.len() as u64);
    for (memory, first) in with_files(|files| files.mapped(file.number, &written)) {
        let start = (first - offset) as usize;
        change(&memory, |shown| shown.copy_from_slice(&bytes[start..start + shown.len()]))?;
    }
    Ok(())
}

/// Zeros the part of the mappings after the new end of a file.
pub(super) fn show_length(number: u64, length: u64) -> Result<(), Errno> {
    for (memory, _) in with_files(|files| files.mapped(number, &(length..u64::MAX))) {
        change(&memory, |shown| shown.fill(0))?;
    }
    Ok(())
}

/// Changes memory that the program can only read.
fn change(memory: &Range<u64>, change: impl FnOnce(&mut [u8])) -> Result<(), Errno> {
    protect(memory, READ_WRITE)?;
    // SAFETY: the range is a part of a mapping, see `Files::mapped`, and no other thread runs.
    change(unsafe { memory::bytes_mut(memory.start, memory.end - memory.start) });
    protect(memory, u64::from(libc::PROT_READ.cast_unsigned()))
}

/// Sets the access to all pages of a range.
fn protect(memory: &Range<u64>, protection: u64) -> Result<(), Errno> {
    let start = memory.start - memory.start % PAGE_BYTES;
    let arguments = [start, memory.end - start, protection, 0, 0, 0];
    pass_on(&Call { number: libc::SYS_mprotect, arguments }).map(|_| ())
}

const PAGE_BYTES: u64 = 4096;
const READ_WRITE: u64 = (libc::PROT_READ | libc::PROT_WRITE).cast_unsigned() as u64;

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::fs::File;
    use std::io::{self, Write};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::FileExt;
    use std::path::Path;
    use std::ptr;
    use std::rc::Rc;

    use samestep_memory_providers::MemoryWorld;
    use samestep_test_support::{Capability, require};

    use crate::{Program, check_support};

    const LENGTH: usize = 8192;

    fn map(file: &File, length: usize, protection: i32, flags: i32) -> Result<*mut u8, Option<i32>> {
        // SAFETY: Linux picks an address where nothing is.
        let address = unsafe { libc::mmap(ptr::null_mut(), length, protection, flags, file.as_raw_fd(), 0) };
        if address == libc::MAP_FAILED {
            Err(io::Error::last_os_error().raw_os_error())
        } else {
            Ok(address.cast())
        }
    }

    /// The byte at some places.
    fn bytes(mapped: *const u8) -> Vec<u8> {
        // SAFETY: the mapping is this long.
        [0, 10, 1999, 2001, 4999, 5000]
            .map(|place| unsafe { mapped.wrapping_add(place).read_volatile() })
            .to_vec()
    }

    /// The contents of a mapped file, as a program sees them.
    fn look(folder: &Path) -> io::Result<Vec<String>> {
        let mut seen = Vec::new();
        let path = folder.join("mapped");
        let mut file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        file.write_all(&[b'a'; 5000])?;
        let shared = map(&file, LENGTH, libc::PROT_READ, libc::MAP_SHARED).unwrap();
        let private = map(&file, LENGTH, libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE).unwrap();
        seen.push(format!("{:?} {:?}", bytes(shared), bytes(private)));
        file.write_all_at(b"b", 10)?;
        file.write_all(b"c")?;
        // SAFETY: the program may write here.
        unsafe { private.write_volatile(b'p') };
        let mut first = [0];
        file.read_exact_at(&mut first, 0)?;
        seen.push(format!("written: {:?}, private: {}, file: {first:?}", bytes(shared), bytes(private)[0]));
        // Memory after the last page of a file cannot be read.
        file.set_len(4097)?;
        file.set_len(5001)?;
        seen.push(format!("cut: {:?}", bytes(shared)));
        // SAFETY: the mapping is not used after this.
        seen.push(format!("unmapped: {}", unsafe { libc::munmap(shared.cast(), LENGTH) }));
        let writer = File::options().write(true).open(&path)?;
        seen.push(format!("write only: {:?}", map(&writer, LENGTH, libc::PROT_READ, libc::MAP_SHARED)));
        seen.push(format!("no length: {:?}", map(&file, 0, libc::PROT_READ, libc::MAP_SHARED)));
        let folder = File::open(folder)?;
        seen.push(format!("folder: {:?}", map(&folder, LENGTH, libc::PROT_READ, libc::MAP_SHARED)));
        Ok(seen)
    }

    fn print_what_is_seen() {
        look(Path::new(".")).unwrap().iter().for_each(|line| println!("{line}"));
    }

    #[test]
    fn a_file_in_memory_looks_as_on_linux() {
        require!(check_support().map_err(|error| Capability::Guest.missing(error)));
        let lines = Rc::new(RefCell::new(Vec::new()));
        let seen = Rc::clone(&lines);
        let program =
            Program::new(print_what_is_seen).on_line(move |line| seen.borrow_mut().push(line.to_owned()));
        MemoryWorld::new(1).block_on(|providers| program.run(providers)).unwrap();
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(*lines.borrow(), look(folder.path()).unwrap());
    }
}
