//! Calls that move bytes from one descriptor to another.
//!
//! Each removes from its source only the bytes that it has written. No other reader gets those, even if the write waits.

use super::{Class, classify, read_device, write_from};
use crate::linux::kernel::{FileId, ready};
use crate::linux::process::with_files;
use crate::linux::sys::calls::arguments::{Buffers, Data, Fd, Flags, IoVec, Ptr, TRANSFER_BYTES_MAX};
use crate::linux::sys::calls::fs::contents;
use crate::linux::sys::calls::waiting::{holding, raise_sigpipe, receive, send};
use crate::linux::wire::{Errno, FileType, Stat};

/// One side of a transfer.
struct End {
    fd: Fd,
    file: FileId,
    class: Class,
    stat: Stat,
    status: i32,
    /// Replaces the position of the file, unless it is null.
    offset: Ptr<i64>,
}

pub(crate) fn sendfile(target: Fd, source: Fd, offset: Ptr<i64>, length: usize) -> Result<usize, Errno> {
    let (source, target) = (End::source(source, offset)?, End::target(target, Ptr::NULL)?);
    if length == 0 && target.is_pipe() {
        return target.write_nothing();
    }
    if target.appends() || matches!(source.class, Class::Stream) && (source.is_pipe() || !target.is_pipe()) {
        return Err(libc::EINVAL);
    }
    transfer(&source, &target, length, false)
}

pub(crate) fn splice(
    source: Fd,
    source_offset: Ptr<i64>,
    target: Fd,
    target_offset: Ptr<i64>,
    length: usize,
    flags: Flags,
) -> Result<usize, Errno> {
    if length == 0 {
        return Ok(0);
    }
    let is_nonblocking = is_nonblocking(flags)?;
    let (source, target) = (End::source(source, source_offset)?, End::target(target, target_offset)?);
    if !source.is_pipe() && !target.is_pipe() || source.is_same_file(&target) || target.appends() {
        return Err(libc::EINVAL);
    }
    transfer(&source, &target, length, is_nonblocking)
}

/// Copies bytes from one pipe to another, and leaves them in the first.
pub(crate) fn tee(source: Fd, target: Fd, length: usize, flags: Flags) -> Result<usize, Errno> {
    let is_nonblocking = is_nonblocking(flags)?;
    if length == 0 {
        return Ok(0);
    }
    let (source, target) = (End::source(source, Ptr::NULL)?, End::target(target, Ptr::NULL)?);
    if !source.is_pipe() || !target.is_pipe() || source.is_same_file(&target) {
        return Err(libc::EINVAL);
    }
    let is_nonblocking = is_nonblocking || (source.status | target.status) & libc::O_NONBLOCK != 0;
    let copy = || {
        let bytes = source.peek(length, is_nonblocking)?;
        target.write_part(&bytes, is_nonblocking)
    };
    holding(source.file, || holding(target.file, copy))
}

/// Writes to a pipe, or reads from one that is open only for that. The bytes are copied at once.
pub(crate) fn vmsplice(fd: Fd, vector: Ptr<IoVec>, count: usize, flags: Flags) -> Result<usize, Errno> {
    let is_nonblocking = is_nonblocking(flags)?;
    let source = End::source(fd, Ptr::NULL);
    let (writes, end) =
        End::target(fd, Ptr::NULL).map(|it| (true, it)).or_else(|_| source.map(|it| (false, it)))?;
    let buffers = vector.read_vector(count)?;
    match buffers.length() {
        0 => Ok(0),
        _ if !end.is_pipe() => Err(libc::EBADF),
        _ if writes => holding(end.file, || end.write_part(&buffers.gather()?.copy()?, is_nonblocking)),
        _ => receive(end.file, Flags(if is_nonblocking { libc::MSG_DONTWAIT } else { 0 }), |kernel| {
            buffers.fill(|buffer| kernel.node.files.read(end.file, buffer))
        }),
    }
}

fn is_nonblocking(flags: Flags) -> Result<bool, Errno> {
    const FLAGS: u32 =
        libc::SPLICE_F_MOVE | libc::SPLICE_F_NONBLOCK | libc::SPLICE_F_MORE | libc::SPLICE_F_GIFT;
    Ok(flags.only(FLAGS.cast_signed())?.has(libc::SPLICE_F_NONBLOCK.cast_signed()))
}

pub(crate) fn copy_file_range(
    source: Fd,
    source_offset: Ptr<i64>,
    target: Fd,
    target_offset: Ptr<i64>,
    length: usize,
    flags: Flags,
) -> Result<usize, Errno> {
    let (source, target) = (End::source(source, source_offset)?, End::target(target, target_offset)?);
    flags.only(0)?;
    match [source.stat.file_type, target.stat.file_type] {
        [FileType::Directory, _] => return Err(libc::EISDIR),
        [FileType::Regular, FileType::Regular] if target.appends() => return Err(libc::EBADF),
        [FileType::Regular, FileType::Regular] if source.stat.mount != target.stat.mount => {
            return Err(libc::EXDEV);
        }
        [FileType::Regular, FileType::Regular] => {}
        _ => return Err(libc::EINVAL),
    }
    holding(source.file, || {
        let start = source.position()?;
        let length = length.min(contents::stat(source.file)?.length.saturating_sub(start) as usize);
        if source.is_same_file(&target) && start.abs_diff(target.position()?) < length as u64 {
            return Err(libc::EINVAL);
        }
        transfer(&source, &target, length, false)
    })
}

/// `is_nonblocking` applies only to pipes. Between two files, the transfer ends early only at the end of the source.
fn transfer(source: &End, target: &End, length: usize, is_nonblocking: bool) -> Result<usize, Errno> {
    let move_chunk = |length: usize| {
        loop {
            let capacity = if target.is_pipe() { target.free_space(is_nonblocking)? } else { CHUNK_BYTES };
            let bytes = source.peek(length.min(capacity), is_nonblocking)?;
            let moved = match (&source.class, &target.class) {
                _ if bytes.is_empty() => target.write_nothing(),
                (Class::Stream, Class::Stream) => between_streams(source, target, &bytes),
                (Class::Stream, _) => from_pipe(source, target, bytes),
                // The two ends have one position, which the write moves.
                _ if source.file == target.file && source.offset.address() == target.offset.address() => {
                    target.write(&bytes)
                }
                _ => target.write(&bytes).and_then(|count| source.advance(count).map(|()| count)),
            };
            if moved != Err(TAKEN) {
                return moved;
            }
        }
    };
    let repeats = !matches!(source.class, Class::Stream) && !matches!(target.class, Class::Stream);
    let length = length.min(TRANSFER_BYTES_MAX);
    let move_all = || {
        let mut total = 0;
        while total < length && (repeats || total == 0) {
            match move_chunk(length - total) {
                Err(errno) if total == 0 => return Err(errno),
                Ok(0) | Err(_) => break,
                Ok(count) => total += count,
            }
        }
        Ok(total)
    };
    holding(source.file, || holding(target.file, move_all))
}

/// Moves at most as many bytes as were `seen`. Each part is read and written in one step.
fn between_streams(source: &End, target: &End, seen: &[u8]) -> Result<usize, Errno> {
    send(target.file, Flags::default(), &Data::Kernel(seen).gather()?, |files, rest| {
        let mut bytes = files.peek(source.file, rest.len()).ok().filter(|it| !it.is_empty()).ok_or(TAKEN)?;
        let count = files.write(target.file, &bytes)?;
        files.read(source.file, &mut bytes[..count])
    })
}

/// Other threads run during a write to a file, so the bytes leave the pipe first.
fn from_pipe(source: &End, target: &End, mut bytes: Vec<u8>) -> Result<usize, Errno> {
    let count = with_files(|files| files.read(source.file, &mut bytes)).map_err(|_| TAKEN)?;
    let written = target.write(&bytes[..count]);
    with_files(|files| files.return_to_pipe(source.file, &bytes[written.unwrap_or(0)..count]));
    written
}

impl End {
    fn source(fd: Fd, offset: Ptr<i64>) -> Result<Self, Errno> {
        Self::new(fd, offset, libc::O_WRONLY)
    }

    fn target(fd: Fd, offset: Ptr<i64>) -> Result<Self, Errno> {
        Self::new(fd, offset, libc::O_RDONLY)
    }

    fn new(fd: Fd, offset: Ptr<i64>, wrong_access: i32) -> Result<Self, Errno> {
        let (file, class) = classify(fd, offset.read_optional()?)?;
        let (stat, status) = with_files(|files| (files.stat(file), files.status_flags(file)));
        match class {
            _ if [wrong_access, libc::O_ACCMODE].contains(&(status & libc::O_ACCMODE))
                || status & libc::O_PATH != 0 =>
            {
                Err(libc::EBADF)
            }
            Class::Stream if !matches!(stat.file_type, FileType::Fifo | FileType::Socket) => {
                Err(libc::EINVAL)
            }
            Class::Signals(_) => Err(libc::EINVAL),
            _ => Ok(Self { fd, file, class, stat, status, offset }),
        }
    }

    fn is_pipe(&self) -> bool {
        self.stat.file_type == FileType::Fifo
    }

    fn appends(&self) -> bool {
        matches!(self.class, Class::Named) && self.status & libc::O_APPEND != 0
    }

    fn is_same_file(&self, other: &Self) -> bool {
        (self.stat.mount, self.stat.inode) == (other.stat.mount, other.stat.inode)
    }

    fn position(&self) -> Result<u64, Errno> {
        let offset = self.offset.read_optional()?.map(i64::cast_unsigned);
        offset.map_or_else(|| contents::seek(self.file, 0, libc::SEEK_CUR), Ok)
    }

    /// The number of bytes that a pipe takes. If it is full, the write waits for space.
    fn free_space(&self, is_nonblocking: bool) -> Result<usize, Errno> {
        with_files(|files| {
            let has_readers = files.readiness(self.file) & ready::ERR == 0;
            match files.pipe_capacity(self.file)? - files.available(self.file)? {
                0 if is_nonblocking && has_readers => Err(libc::EAGAIN),
                0 => Ok(libc::PIPE_BUF),
                free => Ok(free),
            }
        })
    }

    fn peek(&self, length: usize, is_nonblocking: bool) -> Result<Vec<u8>, Errno> {
        match self.class {
            Class::Named => contents::read_at(self.file, self.position()?, length),
            Class::Device(device) => {
                let mut bytes = vec![0; length];
                let count = read_device(device, &mut bytes)?;
                bytes.truncate(count);
                Ok(bytes)
            }
            Class::Stream | Class::Signals(_) => {
                let flags = Flags(if is_nonblocking && self.is_pipe() { libc::MSG_DONTWAIT } else { 0 });
                receive(self.file, flags, |kernel| kernel.node.files.peek(self.file, length))
            }
        }
    }

    fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        let offset = self.offset.read_optional()?;
        let count = write_from(self.fd, Data::Kernel(bytes), offset, 0)?;
        self.offset.write_optional(offset.unwrap_or(0) + (count as u64).cast_signed()).map(|()| count)
    }

    /// Writes as many bytes as a pipe takes.
    fn write_part(&self, bytes: &[u8], is_nonblocking: bool) -> Result<usize, Errno> {
        if bytes.is_empty() {
            return self.write_nothing();
        }
        self.write(&bytes[..bytes.len().min(self.free_space(is_nonblocking)?)])
    }

    /// At the end of its source, a transfer still fails if its target is a pipe without readers.
    fn write_nothing(&self) -> Result<usize, Errno> {
        if self.is_pipe() && with_files(|files| files.readiness(self.file)) & ready::ERR != 0 {
            raise_sigpipe();
            return Err(libc::EPIPE);
        }
        Ok(0)
    }

    fn advance(&self, count: usize) -> Result<(), Errno> {
        match (&self.class, self.offset.read_optional()?) {
            (Class::Named, Some(offset)) => self.offset.write(offset + (count as u64).cast_signed()),
            (Class::Named, None) => {
                contents::seek(self.file, (count as u64).cast_signed(), libc::SEEK_CUR).map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// Another thread has read the bytes of the source meanwhile. No write has this error.
const TAKEN: Errno = libc::ENODATA;
const CHUNK_BYTES: usize = 256 << 10;
