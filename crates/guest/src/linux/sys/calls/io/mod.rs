//! Reads and writes on all kinds of descriptors.

#![forbid(unsafe_code)]

pub(super) mod poll;
pub(super) mod transfers;

use super::arguments::{Buffers, Data, Fd, Flags, IoVec, Ptr};
use super::fs::capture;
use super::fs::contents;
use super::signals::read_signals;
use super::waiting::{receive, send};
use crate::linux::kernel::{Device, FileId};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::wire::Errno;

pub(super) fn read(fd: Fd, buffer: Ptr<u8>, length: usize) -> Result<usize, Errno> {
    read_into(fd, &[IoVec { base: buffer, length }], None)
}

pub(super) fn pread64(fd: Fd, buffer: Ptr<u8>, length: usize, offset: i64) -> Result<usize, Errno> {
    read_into(fd, &[IoVec { base: buffer, length }], Some(offset))
}

pub(super) fn readv(fd: Fd, vector: Ptr<IoVec>, count: usize) -> Result<usize, Errno> {
    read_into(fd, &vector.read_vector(count)?, None)
}

pub(super) fn preadv(fd: Fd, vector: Ptr<IoVec>, count: usize, offset: i64) -> Result<usize, Errno> {
    read_into(fd, &vector.read_vector(count)?, Some(offset))
}

pub(super) fn preadv2(
    fd: Fd,
    vector: Ptr<IoVec>,
    count: usize,
    offset: i64,
    _high_offset: i64,
    flags: Flags,
) -> Result<usize, Errno> {
    read_with_flags(fd, &vector.read_vector(count)?, offset, flags)
}

/// The offset -1 is the position of the file. The flags for writes have no effect.
pub(super) fn read_with_flags(fd: Fd, buffers: &[IoVec], offset: i64, flags: Flags) -> Result<usize, Errno> {
    flags.only(TRANSFER_FLAGS).map_err(|_| libc::EOPNOTSUPP)?;
    read_into(fd, buffers, (offset != -1).then_some(offset))
}

pub(super) fn write(fd: Fd, buffer: Ptr<u8>, length: usize) -> Result<usize, Errno> {
    write_from(fd, Data::Program(&[IoVec { base: buffer, length }]), None, 0)
}

pub(super) fn pwrite64(fd: Fd, buffer: Ptr<u8>, length: usize, offset: i64) -> Result<usize, Errno> {
    write_from(fd, Data::Program(&[IoVec { base: buffer, length }]), Some(offset), 0)
}

pub(super) fn writev(fd: Fd, vector: Ptr<IoVec>, count: usize) -> Result<usize, Errno> {
    write_from(fd, Data::Program(&vector.read_vector(count)?), None, 0)
}

pub(super) fn pwritev(fd: Fd, vector: Ptr<IoVec>, count: usize, offset: i64) -> Result<usize, Errno> {
    write_from(fd, Data::Program(&vector.read_vector(count)?), Some(offset), 0)
}

pub(super) fn pwritev2(
    fd: Fd,
    vector: Ptr<IoVec>,
    count: usize,
    offset: i64,
    _high_offset: i64,
    flags: Flags,
) -> Result<usize, Errno> {
    write_with_flags(fd, &vector.read_vector(count)?, offset, flags)
}

/// The offset -1 is the position of the file.
pub(super) fn write_with_flags(fd: Fd, buffers: &[IoVec], offset: i64, flags: Flags) -> Result<usize, Errno> {
    flags.only(TRANSFER_FLAGS).map_err(|_| libc::EOPNOTSUPP)?;
    let status = [(libc::RWF_APPEND, libc::O_APPEND), (SYNC, libc::O_DSYNC)];
    let status = status.into_iter().filter(|(flag, _)| flags.has(*flag)).map(|(_, status)| status).sum();
    write_from(fd, Data::Program(buffers), (offset != -1).then_some(offset), status)
}

pub(super) fn lseek(fd: Fd, distance: i64, whence: i32) -> Result<u64, Errno> {
    match classify(fd, None)? {
        (file, Class::Named) => contents::seek(file, distance, whence),
        (_, Class::Stream | Class::Device(Device::Output(_))) => Err(libc::ESPIPE),
        (_, Class::Device(_) | Class::Signals(_)) => Ok(0),
    }
}

enum Class {
    Named,
    Device(Device),
    /// A signalfd, with its set of signals.
    Signals(u64),
    /// A file for which a call may have to wait.
    Stream,
}

/// The file of a descriptor, which must be able to have this offset.
fn classify(fd: Fd, offset: Option<i64>) -> Result<(FileId, Class), Errno> {
    let (file, class) = with_kernel(|kernel| {
        let (file, files) = (fd.file_in(kernel)?, &mut kernel.node.files);
        let other = files.signal_set(file).map_or(Class::Stream, |set| Class::Signals(*set));
        let other = if files.named(file).is_ok() { Class::Named } else { other };
        Ok::<_, Errno>((file, files.device(file).map_or(other, Class::Device)))
    })?;
    match (offset, &class) {
        (Some(..0), _) => Err(libc::EINVAL),
        (Some(_), Class::Stream | Class::Device(Device::Output(_))) => Err(libc::ESPIPE),
        _ => Ok((file, class)),
    }
}

fn read_into(fd: Fd, buffers: &[IoVec], offset: Option<i64>) -> Result<usize, Errno> {
    match classify(fd, offset)? {
        (file, Class::Named) => contents::read(file, buffers, offset.map(i64::cast_unsigned)),
        (file, Class::Device(_)) if access_mode(file) == libc::O_WRONLY => Err(libc::EBADF),
        (_, Class::Device(Device::Null)) => Ok(0),
        (_, Class::Device(device)) => buffers.fill(|buffer| read_device(device, buffer)),
        (file, Class::Signals(set)) => read_signals(file, set, buffers),
        (file, Class::Stream) => receive(file, Flags::default(), |kernel| {
            buffers.fill(|buffer| kernel.node.files.read(file, buffer))
        }),
    }
}

fn read_device(device: Device, buffer: &mut [u8]) -> Result<usize, Errno> {
    match device {
        Device::Null => return Ok(0),
        Device::Output(_) => return Err(libc::EBADF),
        Device::Random => with_kernel(|kernel| kernel.node.fill_random(buffer)),
        _ => buffer.fill(0),
    }
    Ok(buffer.len())
}

/// Writes all bytes as one piece. `status` has flags of open(2) that hold for this call alone.
fn write_from(fd: Fd, data: Data<'_>, offset: Option<i64>, status: i32) -> Result<usize, Errno> {
    capture::write(fd, data, || store(fd, data, offset, status))
}

fn store(fd: Fd, data: Data<'_>, offset: Option<i64>, status: i32) -> Result<usize, Errno> {
    match classify(fd, offset)? {
        (file, Class::Named) => contents::write(file, data, offset.map(i64::cast_unsigned), status),
        (file, Class::Device(_)) if access_mode(file) == libc::O_RDONLY => Err(libc::EBADF),
        (_, Class::Signals(_)) => Err(libc::EINVAL),
        (_, Class::Device(Device::Full)) => Err(libc::ENOSPC),
        (_, Class::Device(Device::Output(stream))) => {
            let bytes = data.gather()?.copy()?;
            process::write(stream, &bytes);
            Ok(bytes.len())
        }
        (_, Class::Device(_)) => Ok(data.length()),
        (file, Class::Stream) => {
            send(file, Flags::default(), &data.gather()?, |files, rest| files.write(file, rest))
        }
    }
}

fn access_mode(file: FileId) -> i32 {
    with_files(|files| files.status_flags(file)) & libc::O_ACCMODE
}

const SYNC: i32 = libc::RWF_DSYNC | libc::RWF_SYNC;
const TRANSFER_FLAGS: i32 = libc::RWF_HIPRI | libc::RWF_APPEND | SYNC;
