//! Performs the steps that have only descriptors.

use std::ffi::{CStr, CString};
use std::io;

use rustix::fs::{FileType, Stat};

use super::sandbox::{Sandbox, digest, read_link};
use super::step::{Bits, Call, Slot, Transfer};
use crate::raw::{Register, call, input, output, peek, poke};

impl Sandbox {
    pub(super) fn call_on(&self, slot: Slot, call: &Call) -> io::Result<String> {
        let (fd, stat) = (self.fd(slot), self.status(slot)?);
        let kind = FileType::from_raw_mode(stat.st_mode);
        match *call {
            Call::Stat => return Ok(self.describe(&stat)),
            Call::Name => {
                let link = CString::new(format!("/proc/self/fd/{fd}")).unwrap();
                return read_link(libc::AT_FDCWD, &link).map(|path| self.relative(&path));
            }
            Call::Flags => {
                let shown = libc::O_ACCMODE | libc::O_APPEND | libc::O_NONBLOCK | libc::O_PATH;
                call!(SYS_fcntl, fd, libc::F_GETFL).map(|flags| flags & i64::from(shown))
            }
            Call::Append => call!(SYS_fcntl, fd, libc::F_SETFL, libc::O_APPEND | libc::O_NONBLOCK),
            Call::Read(length, offset) => return read(fd, length, offset).map(|bytes| digest(&bytes)),
            Call::Write(length, offset, Bits(flags)) => {
                call!(SYS_pwritev2, fd, &input(&pattern(length)), 1, offset.unwrap_or(-1), 0, flags)
            }
            // Each file system has its own positions in a directory.
            Call::Seek(..) | Call::FindHoles(_) | Call::Available if kind == FileType::Directory => Ok(0),
            Call::Seek(distance, whence) => call!(SYS_lseek, fd, distance, whence),
            Call::FindHoles(offset) => return check_holes(fd, offset.max(0), stat.st_size),
            Call::Available => {
                let mut count = 0_i32;
                call!(SYS_ioctl, fd, libc::FIONREAD, &mut count).map(|_| count.into())
            }
            Call::Poll => {
                let mut entry = libc::pollfd { fd, events: libc::POLLIN | libc::POLLOUT, revents: 0 };
                call!(SYS_poll, &mut entry, 1).map(|_| entry.revents.into())
            }
            Call::List => return list(fd, kind),
            Call::Enter => call!(SYS_fchdir, fd),
            Call::Truncate(length) => call!(SYS_ftruncate, fd, length),
            Call::Allocate(Bits(mode), offset, length) => {
                call!(SYS_fallocate, fd, mode, offset, length)?;
                // File systems differ in whether the call changes the time.
                call!(SYS_utimensat, fd, 0, 0)
            }
            Call::Advise(advice) => call!(SYS_fadvise64, fd, 0, 0, advice),
            Call::Sync => call!(SYS_fdatasync, fd),
            Call::ChangeMode(Bits(mode)) => call!(SYS_fchmod, fd, mode),
            Call::ChangeOwner => call!(SYS_fchown, fd, -1, -1),
            Call::SetTimes(times) => call!(SYS_utimensat, fd, 0, &times.to_timespecs()),
            Call::Map { is_shared, writes, offset } => {
                return map(fd, is_shared, writes, offset, stat.st_size);
            }
            Call::LockFile(operation) => call!(SYS_flock, fd, operation | libc::LOCK_NB),
            Call::LockRange { command, kind, start, length } => {
                return lock(fd, command, kind, start, length);
            }
            Call::SpliceMemory(length) => {
                // The pipe refers to these bytes until they are read.
                static BYTES: [u8; 2000] = [b'v'; 2000];
                let is_reader = call!(SYS_fcntl, fd, libc::F_GETFL)? & i64::from(libc::O_ACCMODE) == 0;
                let mut buffer = vec![0; length];
                let vector = if is_reader { output(&mut buffer) } else { input(&BYTES[..length]) };
                let count = call!(SYS_vmsplice, fd, &vector, 1, libc::SPLICE_F_NONBLOCK)?;
                return Ok(format!("{count} {}", digest(&buffer)));
            }
        }
        .map(|number| number.to_string())
    }

    pub(super) fn transfer(
        &self,
        kind: Transfer,
        (source, mut source_offset): (Slot, Option<i64>),
        (target, mut target_offset): (Slot, Option<i64>),
        length: usize,
    ) -> io::Result<String> {
        let ends = [self.status(source)?, self.status(target)?];
        let kinds = ends.map(|it| FileType::from_raw_mode(it.st_mode));
        // A pipe of Linux refers to the pages of the file, so it would show later writes. A node copies the bytes.
        // sendfile has such a pipe too, so its result within one file depends on the order in which Linux copies.
        let is_within_file = kind == Transfer::SendFile
            && kinds == [FileType::RegularFile; 2]
            && ends[0].st_ino == ends[1].st_ino;
        if is_within_file || (kinds == [FileType::RegularFile, FileType::Fifo] && kind != Transfer::Tee) {
            let (reader, writer) = io::pipe()?;
            let pipe = crate::raw::fd(&writer);
            let count =
                transfer(kind, (self.fd(source), &mut source_offset), (pipe, &mut target_offset), length)?;
            drop(writer);
            let bytes = read(crate::raw::fd(&reader), length, None)?;
            return Ok(format!("{count} {source_offset:?} {}", digest(&bytes)));
        }
        let ends = ((self.fd(source), &mut source_offset), (self.fd(target), &mut target_offset));
        let count = transfer(kind, ends.0, ends.1, length)?;
        Ok(format!("{count} {source_offset:?} {target_offset:?}"))
    }

    fn status(&self, slot: Slot) -> io::Result<Stat> {
        Ok(rustix::fs::fstat(self.slots[slot].as_ref().ok_or(rustix::io::Errno::BADF)?)?)
    }
}

/// A descriptor, and the offset that replaces its position.
type End<'a> = (i32, &'a mut Option<i64>);

fn transfer(
    kind: Transfer,
    (source, from): End<'_>,
    (target, to): End<'_>,
    length: usize,
) -> io::Result<i64> {
    let [from, to] = [from, to].map(|offset| offset.as_mut().map_or(0, Register::value));
    match kind {
        Transfer::SendFile => call!(SYS_sendfile, target, source, from, length),
        Transfer::Splice => call!(SYS_splice, source, from, target, to, length, libc::SPLICE_F_NONBLOCK),
        Transfer::Tee => call!(SYS_tee, source, target, length, libc::SPLICE_F_NONBLOCK),
        Transfer::CopyRange => call!(SYS_copy_file_range, source, from, target, to, length),
    }
}

fn pattern(length: usize) -> Vec<u8> {
    (b'a'..=b'z').cycle().take(length).collect()
}

fn read(fd: i32, length: usize, offset: Option<i64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let count = match offset {
        Some(offset) => call!(SYS_pread64, fd, &mut bytes[..], length, offset),
        None => call!(SYS_read, fd, &mut bytes[..], length),
    };
    bytes.truncate(count?.try_into().unwrap());
    Ok(bytes)
}

/// File systems differ in their holes, so the result says only whether the holes from `offset` on are possible ones.
fn check_holes(fd: i32, mut offset: i64, size: i64) -> io::Result<String> {
    let position = call!(SYS_lseek, fd, 0, libc::SEEK_CUR)?;
    call!(SYS_lseek, fd, offset, libc::SEEK_HOLE)?;
    let mut is_possible = true;
    while is_possible && offset < size {
        let hole = call!(SYS_lseek, fd, offset, libc::SEEK_HOLE)?;
        let data = call!(SYS_lseek, fd, hole, libc::SEEK_DATA).unwrap_or(size);
        let bytes = read(fd, (data - hole).try_into().unwrap(), Some(hole)).unwrap_or_default();
        is_possible = offset <= hole && offset < data && data <= size && bytes.iter().all(|byte| *byte == 0);
        offset = data;
    }
    call!(SYS_lseek, fd, position, libc::SEEK_SET).map(|_| is_possible.to_string())
}

fn list(fd: i32, kind: FileType) -> io::Result<String> {
    if kind == FileType::Directory {
        call!(SYS_lseek, fd, 0, libc::SEEK_SET)?;
    }
    let (mut names, mut buffer) = (Vec::new(), [0_u8; 200]);
    while let count @ 1.. = call!(SYS_getdents64, fd, &mut buffer, 200)? {
        let mut rest = &buffer[..count.try_into().unwrap()];
        while !rest.is_empty() {
            names.push(CStr::from_bytes_until_nul(&rest[19..]).unwrap().to_str().unwrap().to_owned());
            rest = &rest[u16::from_ne_bytes([rest[16], rest[17]]).into()..];
        }
    }
    names.sort();
    Ok(format!("[{}]", names.join(" ")))
}

/// Reads the start of a mapping, and changes its first byte if it `writes`.
fn map(fd: i32, is_shared: bool, writes: bool, offset: i64, size: i64) -> io::Result<String> {
    let protection = libc::PROT_READ | if writes { libc::PROT_WRITE } else { 0 };
    let flags = if is_shared { libc::MAP_SHARED } else { libc::MAP_PRIVATE };
    let start = call!(SYS_mmap, 0, 4096, protection, flags, fd, offset)?;
    // A page beyond the end of the file would raise `SIGBUS`.
    let bytes: Vec<u8> = (start..start + 12).filter(|_| offset < size).map(peek).collect();
    if writes && offset < size {
        poke(start, bytes[0] ^ 0x40);
        // File systems differ in the moment at which a store changes the time of the file.
        if is_shared {
            call!(SYS_msync, start, 4096, libc::MS_SYNC)?;
            call!(SYS_utimensat, fd, 0, 0)?;
        }
    }
    call!(SYS_munmap, start, 4096).map(|_| digest(&bytes))
}

fn lock(fd: i32, command: i32, kind: i32, start: i64, length: i64) -> io::Result<String> {
    let asks = matches!(command, libc::F_GETLK | libc::F_OFD_GETLK);
    // Linux may report any of several locks, so a question is about one byte. Since 6.5, it can ask with `F_UNLCK`.
    let (kind, length) = if asks { (kind.min(libc::F_WRLCK), 1) } else { (kind, length) };
    let mut lock = libc::flock {
        l_type: kind.try_into().unwrap(),
        l_whence: 0,
        l_start: start,
        l_len: length,
        l_pid: 0,
    };
    call!(SYS_fcntl, fd, command, &mut lock)?;
    Ok(match i32::from(lock.l_type) {
        libc::F_WRLCK if asks => format!("exclusive {} {} {}", lock.l_start, lock.l_len, lock.l_pid.signum()),
        other => other.to_string(),
    })
}
