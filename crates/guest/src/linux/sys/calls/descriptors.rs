//! Calls that make, change and close descriptors.

#![forbid(unsafe_code)]

use super::arguments::{Fd, Flags, Ptr};
use super::fs::{contents, locks};
use super::net::interfaces;
use super::waiting::{OnSignal, holding, until_ready};
use super::{COMMON_FLAGS, install, install_pair, unsupported};
use crate::linux::kernel::{FileId, Files, ready};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::machine::personality;
use crate::linux::wire::Errno;

pub(super) fn close(fd: Fd) -> Result<(), Errno> {
    let file = fd.file()?;
    let Some(linger) = with_files(|files| files.linger(file)) else {
        return with_kernel(|kernel| kernel.close(fd.number()?));
    };
    holding(file, || {
        let now = with_kernel(|kernel| kernel.close(fd.number()?).map(|()| kernel.clocks().monotonic))?;
        // As on Linux, the call succeeds also if bytes are still unsent after this time.
        let _drained = until_ready(&[(file, ready::OUT)], Some(now + linger), OnSignal::Fails, |kernel| {
            kernel.node.files.drain(file)
        });
        Ok(())
    })
}

pub(super) fn close_range(first: u32, last: u32, flags: Flags) -> Result<(), Errno> {
    let only_marks = flags.only(libc::CLOSE_RANGE_CLOEXEC.cast_signed())?.has(!0);
    if first > last {
        return Err(libc::EINVAL);
    }
    with_kernel(|kernel| {
        let numbers = kernel.process.descriptors.numbers();
        for number in
            numbers.filter(|number| (first..=last).contains(&number.cast_unsigned())).collect::<Vec<_>>()
        {
            if only_marks {
                kernel.process.descriptors.get_mut(number)?.closes_on_exec = true;
            } else {
                kernel.close(number)?;
            }
        }
        Ok(())
    })
}

pub(super) fn dup(fd: Fd) -> Result<i32, Errno> {
    with_kernel(|kernel| kernel.duplicate(fd.number()?, 0, false))
}

pub(super) fn dup2(fd: Fd, target: Fd) -> Result<i32, Errno> {
    with_kernel(|kernel| kernel.duplicate_to(fd.number()?, target.number()?, false))
}

pub(super) fn dup3(fd: Fd, target: Fd, flags: Flags) -> Result<i32, Errno> {
    let closes_on_exec = flags.only(libc::O_CLOEXEC)?.has(libc::O_CLOEXEC);
    if fd == target {
        return Err(libc::EINVAL);
    }
    with_kernel(|kernel| kernel.duplicate_to(fd.number()?, target.number()?, closes_on_exec))
}

pub(super) fn fcntl(fd: Fd, command: i32, argument: Ptr<libc::flock>) -> Result<i32, Errno> {
    const F_SETSIG: i32 = 10;
    // Most commands take a number in place of the pointer.
    let number = argument.address() as i32;
    let file = match command {
        libc::F_GETFD | libc::F_SETFD | libc::F_GETFL | libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => fd.file(),
        _ => fd.file_for_io(),
    }?;
    match command {
        libc::F_GETFD => {
            with_kernel(|kernel| Ok(kernel.process.descriptors.get(fd.number()?)?.closes_on_exec.into()))
        }
        libc::F_SETFD => with_kernel(|kernel| {
            kernel.process.descriptors.get_mut(fd.number()?)?.closes_on_exec = number & libc::FD_CLOEXEC != 0;
            Ok(0)
        }),
        libc::F_GETFL => Ok(with_files(|files| files.status_flags(file))),
        libc::F_SETFL => Ok(set_status_flags(file, Flags(number))),
        libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => {
            with_kernel(|kernel| kernel.duplicate(fd.number()?, number, command == libc::F_DUPFD_CLOEXEC))
        }
        libc::F_GETPIPE_SZ => with_files(|files| files.pipe_capacity(file)).map(int),
        libc::F_SETPIPE_SZ => {
            with_files(|files| files.set_pipe_capacity(file, number.cast_unsigned() as usize)).map(int)
        }
        libc::F_GETOWN => Ok(with_files(|files| files.notification(file).process).cast_signed()),
        libc::F_SETOWN if number >= 0 => {
            with_files(|files| files.notification(file).process = number.cast_unsigned());
            Ok(0)
        }
        // A file with a path sends a signal only to break a lease.
        F_SETSIG if with_files(|files| files.named(file).is_ok()) => Ok(0),
        libc::F_SETLEASE if number == libc::F_WRLCK => contents::take_write_lease(file).map(|()| 0),
        libc::F_SETLEASE if number == libc::F_UNLCK => Ok(0),
        libc::F_GETLK
        | libc::F_SETLK
        | libc::F_SETLKW
        | libc::F_OFD_GETLK
        | libc::F_OFD_SETLK
        | libc::F_OFD_SETLKW => locks::control(file, command, argument).map(|()| 0),
        _ => Err(unsupported(format!("fcntl with command {command}"), libc::EINVAL)),
    }
}

pub(super) fn ioctl(fd: Fd, request: Flags, value: Ptr<i32>) -> Result<(), Errno> {
    let file = fd.file_for_io()?;
    match request.0.cast_unsigned().into() {
        libc::FIONBIO => {
            value.read().map(|value| with_files(|files| files.set_nonblocking(file, value != 0)))
        }
        libc::FIOASYNC => {
            value.read().map(|value| with_files(|files| files.notification(file).is_on = value != 0))
        }
        libc::FIONREAD if with_files(|files| files.named(file).is_ok()) => {
            let position = contents::seek(file, 0, libc::SEEK_CUR)?;
            // The result is negative beyond the end of the file.
            value.write(contents::stat(file)?.length.wrapping_sub(position) as i32)
        }
        libc::FIONREAD => value.write(int(with_files(|files| files.available(file))?)),
        request @ (libc::FIOCLEX | libc::FIONCLEX) => with_kernel(|kernel| {
            kernel.process.descriptors.get_mut(fd.number()?)?.closes_on_exec = request == libc::FIOCLEX;
            Ok(())
        }),
        request @ libc::SIOCGIFNAME..=libc::SIOCGIFMAP => {
            with_files(|files| files.socket_kind(file)).map_err(|_| libc::ENOTTY)?;
            interfaces::control(request, value.cast()).unwrap_or_else(|| Err(unknown_ioctl(request)))
        }
        libc::TIOCOUTQ => value.write(int(with_files(|files| files.unsent_bytes(file))?)),
        request => Err(unknown_ioctl(request)),
    }
}

fn unknown_ioctl(request: u64) -> Errno {
    /// The types of the requests for terminals, block devices and Btrfs. No file of a node is one of these.
    const ABSENT: [u8; 3] = [b'T', 0x12, 0x94];
    if !personality().is_installed || ABSENT.contains(&request.to_le_bytes()[1]) {
        return libc::ENOTTY;
    }
    unsupported(format!("ioctl with request {request:#x}"), libc::ENOTTY)
}

pub(super) fn pipe(ends: Ptr<[i32; 2]>) -> Result<(), Errno> {
    pipe2(ends, Flags::default())
}

pub(super) fn pipe2(ends: Ptr<[i32; 2]>, flags: Flags) -> Result<(), Errno> {
    install_pair(ends, flags.only(COMMON_FLAGS)?, Files::open_pipe)
}

pub(super) fn eventfd(value: u32) -> Result<i32, Errno> {
    eventfd2(value, Flags::default())
}

pub(super) fn eventfd2(value: u32, flags: Flags) -> Result<i32, Errno> {
    let is_semaphore = flags.only(COMMON_FLAGS | libc::EFD_SEMAPHORE)?.has(libc::EFD_SEMAPHORE);
    install(flags, |files| files.open_event(value.into(), is_semaphore))
}

fn set_status_flags(file: FileId, flags: Flags) -> i32 {
    const OF_FILES: i32 = libc::O_APPEND | libc::O_DIRECT | libc::O_NOATIME;
    holding(file, || {
        if !flags.has(libc::O_APPEND) && !contents::allow_offsets(file) {
            // Few programs check this call, and after an error their writes would go to other offsets.
            process::end_not_implemented("fcntl with flags that remove O_APPEND".into());
        }
        with_files(|files| {
            files.set_nonblocking(file, flags.has(libc::O_NONBLOCK));
            files.notification(file).is_on = flags.has(libc::O_ASYNC);
            files.show_append(file, flags.has(libc::O_APPEND));
            if let Ok(file) = files.named(file) {
                file.flags = file.flags & !OF_FILES | flags.0 & OF_FILES;
            }
        });
    });
    0
}

fn int(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
