//! Checks an entry at its submission, and copies the arguments that the program may reuse afterwards.

use std::time::Duration;

use super::abi::{
    ANY_SLOT, Entry, Span, Struct, UserMemory, cancel, net, poll, read_time, require, sqe, timeout,
};
use super::opcode::{self, Opcode, Way};
use crate::wire::Errno;

/// The arguments that Linux copies at submission. The data of a write is not among them.
#[derive(Clone, Debug, Default)]
pub struct Copies {
    pub paths: [Vec<u8>; 2],
    /// A `struct sockaddr`.
    pub target: Option<Vec<u8>>,
    /// The buffers, without the bytes that earlier attempts have moved.
    pub vector: Vec<Span>,
    /// The two other buffers of a `struct msghdr`.
    pub name: Span,
    pub control: Span,
    /// The conditions and the data of a `struct epoll_event`.
    pub interest: (u32, u64),
    pub(super) time: Duration,
}

impl Copies {
    /// The bytes before the payload in a buffer of a multishot `RECVMSG`. They begin with a `struct io_uring_recvmsg_out`.
    pub fn message_head_bytes(&self) -> u64 {
        (16 + self.name.length).saturating_add(self.control.length)
    }

    pub(super) fn length(&self) -> u64 {
        self.vector.iter().fold(0, |sum, part| sum.saturating_add(part.length))
    }

    /// Removes bytes from the front of the buffers. A control message goes only with the first bytes.
    pub(super) fn advance(&mut self, mut count: u64) {
        self.control = Span::default();
        for part in &mut self.vector {
            let step = count.min(part.length);
            *part = Span { address: part.address.wrapping_add(step), length: part.length - step };
            count -= step;
        }
    }
}

pub(super) fn prepare(opcode: Opcode, entry: &Entry, memory: &dyn UserMemory) -> Result<Copies, Errno> {
    require(!entry.has(!sqe::ALL))?;
    if entry.has(sqe::BUFFER_SELECT) && !opcode.has(opcode::SELECTS) {
        return Err(libc::EOPNOTSUPP);
    }
    require(entry.personality == 0 && !opcode.sets_unused_field(entry) && has_valid_options(opcode, entry))?;
    if entry.has(sqe::FIXED_FILE) && (opcode.has(opcode::PATH) || opcode == Opcode::Close) {
        return Err(libc::EBADF);
    }
    copy(opcode, entry, memory)
}

fn has_valid_options(opcode: Opcode, entry: &Entry) -> bool {
    const CLOCKS: u32 = timeout::BOOTTIME | timeout::REALTIME;
    const UPDATES: u32 = timeout::UPDATE | timeout::LINK_UPDATE;
    let &Entry { options, length, priority, slot, offset, fd, .. } = entry;
    let is_multishot = opcode.is_multishot(entry);
    match opcode {
        Opcode::Fsync => options <= 1,
        Opcode::PollAdd => length == 0 || length == poll::MULTISHOT && !entry.has(sqe::SKIP_SUCCESS),
        Opcode::PollRemove => {
            length & !(poll::MULTISHOT | poll::UPDATE_EVENTS | poll::UPDATE_USER_DATA) == 0
                && length != poll::MULTISHOT
                && (offset == 0 || length & poll::UPDATE_USER_DATA != 0)
                && (options == 0 || length & poll::UPDATE_EVENTS != 0)
        }
        Opcode::Timeout | Opcode::LinkTimeout => {
            length == 1
                && options & !(timeout::ABS | CLOCKS | timeout::ETIME_SUCCESS) == 0
                && options & CLOCKS != CLOCKS
        }
        Opcode::TimeoutRemove => {
            !entry.has(sqe::FIXED_FILE) && options & !(UPDATES | timeout::ABS) == 0 && options != timeout::ABS
        }
        Opcode::AsyncCancel => are_cancel_options(options),
        Opcode::Accept => {
            priority & !net::ACCEPT_MULTISHOT == 0
                && !entry.has_option(!(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK))
                && (slot == 0 || !entry.has_option(libc::SOCK_CLOEXEC) && (!is_multishot || slot == ANY_SLOT))
        }
        Opcode::Openat => slot == 0 || !entry.has_option(libc::O_CLOEXEC),
        Opcode::Socket => slot == 0 || offset & libc::SOCK_CLOEXEC as u64 == 0,
        Opcode::Close => slot == 0 || fd == 0,
        Opcode::FilesUpdate => length > 0 && !entry.has(sqe::FIXED_FILE),
        Opcode::Unlinkat => !entry.has_option(!libc::AT_REMOVEDIR),
        Opcode::RemoveBuffers => (1..=1 << 16).contains(&fd),
        Opcode::Send | Opcode::Sendmsg => priority & !net::POLL_FIRST == 0,
        Opcode::SendZc => {
            priority & !(net::POLL_FIRST | net::FIXED_BUFFER) == 0 && !entry.has(sqe::SKIP_SUCCESS)
        }
        Opcode::SendmsgZc => priority & !net::POLL_FIRST == 0 && !entry.has(sqe::SKIP_SUCCESS),
        Opcode::Recv | Opcode::Recvmsg => {
            let can_repeat = entry.has(sqe::BUFFER_SELECT)
                && !entry.has_option(libc::MSG_WAITALL)
                && (opcode == Opcode::Recvmsg || length == 0);
            priority & !(net::POLL_FIRST | net::RECV_MULTISHOT) == 0 && (!is_multishot || can_repeat)
        }
        Opcode::Readv if length != 1 && entry.has(sqe::BUFFER_SELECT) => false,
        // The class of ioprio_set(2).
        _ if matches!(opcode.way(), Way::Transfer(_)) => priority == 0 || matches!(priority >> 13, 1..=3),
        _ => true,
    }
}

pub(super) fn are_cancel_options(options: u32) -> bool {
    const EXCLUSIVE: u32 = cancel::FD | cancel::ANY;
    options & !(EXCLUSIVE | cancel::ALL | cancel::FD_FIXED) == 0 && options & EXCLUSIVE != EXCLUSIVE
}

fn copy(opcode: Opcode, entry: &Entry, memory: &dyn UserMemory) -> Result<Copies, Errno> {
    let &Entry { address, offset, length, .. } = entry;
    let mut copies = Copies::default();
    match opcode {
        Opcode::Readv | Opcode::Writev => copies.vector = read_vector(memory, address, length)?,
        Opcode::Sendmsg | Opcode::SendmsgZc | Opcode::Recvmsg => return copy_message(opcode, entry, memory),
        Opcode::Connect => copies.target = Some(read_target(memory, Span { address, length: offset })?),
        Opcode::Timeout | Opcode::LinkTimeout => copies.time = read_time(memory, address)?,
        Opcode::TimeoutRemove if entry.options != 0 => copies.time = read_time(memory, offset)?,
        Opcode::EpollCtl if length.cast_signed() != libc::EPOLL_CTL_DEL => {
            let event = Struct::<12>::read(memory, address)?;
            copies.interest = (event.u32(0), event.u64(4));
        }
        Opcode::Renameat | Opcode::Symlinkat | Opcode::Linkat => {
            copies.paths = [memory.read_text(address)?, memory.read_text(offset)?];
        }
        _ if opcode.has(opcode::PATH) => copies.paths[0] = memory.read_text(address)?,
        _ if opcode.is_message() || matches!(opcode.way(), Way::Transfer(_)) => {
            copies.vector = vec![Span { address, length: length.into() }];
            if opcode.is_message() && offset != 0 {
                copies.target =
                    Some(read_target(memory, Span { address: offset, length: entry.slot.into() })?);
            }
        }
        _ => {}
    }
    Ok(copies)
}

fn copy_message(opcode: Opcode, entry: &Entry, memory: &dyn UserMemory) -> Result<Copies, Errno> {
    let header = Struct::<56>::read(memory, entry.address)?;
    let mut name = Span { address: header.u64(0), length: header.u32(8).into() };
    if !opcode.is_multishot(entry) {
        name.length = name.length.min(ADDRESS_BYTES_MAX);
    }
    let count =
        u32::try_from(header.u64(24)).ok().filter(|count| *count <= VECTOR_MAX).ok_or(libc::EMSGSIZE)?;
    require(count <= 1 || !entry.has(sqe::BUFFER_SELECT))?;
    let has_target = opcode != Opcode::Recvmsg && name.address != 0 && name.length != 0;
    let copies = Copies {
        target: has_target.then(|| read_target(memory, name)).transpose()?,
        vector: read_vector(memory, header.u64(16), count)?,
        name,
        control: header.span(32),
        ..Copies::default()
    };
    if opcode.is_multishot(entry) && i32::try_from(copies.message_head_bytes()).is_err() {
        return Err(libc::EOVERFLOW);
    }
    Ok(copies)
}

fn read_vector(memory: &dyn UserMemory, address: u64, count: u32) -> Result<Vec<Span>, Errno> {
    require(count <= VECTOR_MAX)?;
    let read = |index| {
        let part = Struct::<16>::read_element(memory, address, index)?.span(0);
        require(part.length.cast_signed() >= 0).map(|()| part)
    };
    (0..count).map(read).collect()
}

fn read_target(memory: &dyn UserMemory, Span { address, length }: Span) -> Result<Vec<u8>, Errno> {
    require(length <= ADDRESS_BYTES_MAX)?;
    let mut bytes = vec![0; length as usize];
    memory.read(address, &mut bytes).map(|()| bytes)
}

const VECTOR_MAX: u32 = libc::UIO_MAXIOV.cast_unsigned();
const ADDRESS_BYTES_MAX: u64 = size_of::<libc::sockaddr_storage>() as u64;
