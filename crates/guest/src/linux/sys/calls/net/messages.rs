//! Calls that send and receive on sockets, with addresses and control messages.

use std::net::IpAddr;

use libc::{IPPROTO_IP, IPPROTO_IPV6};

use super::addresses;
use super::sockets::{bind_if_needed, with_socket};
use crate::linux::kernel::{Family, FileId, Files, Header, Overrides, Received};
use crate::linux::process::{with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Buffers, Bytes, Fd, Flags, IoVec, Plain, Ptr};
use crate::linux::sys::calls::{time, unsupported, waiting};
use crate::linux::wire::Errno;

/// `struct msghdr`. Its padding is in fields, so that a write keeps the program's bytes.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Message {
    name: Ptr<u8>,
    name_length: u32,
    _after_name: u32,
    vector: Ptr<IoVec>,
    count: usize,
    control: IoVec,
    flags: i32,
    _after_flags: u32,
}

/// `struct mmsghdr`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Counted {
    message: Message,
    length: u32,
    _after_length: u32,
}

// SAFETY: the type consists of integers and pointers.
unsafe impl Plain for Message {}
// SAFETY: as above.
unsafe impl Plain for Counted {}

/// The results of recvmsg(2).
pub(crate) struct Receipt {
    pub(crate) length: usize,
    pub(crate) name_length: u32,
    pub(crate) control_length: usize,
    pub(crate) flags: i32,
}

impl Receipt {
    /// Updates the header of the call, and returns its result.
    pub(crate) fn write_to(self, header: Ptr<Message>) -> Result<usize, Errno> {
        let mut message = Message { name_length: self.name_length, flags: self.flags, ..header.read()? };
        message.control.length = self.control_length;
        header.write(message).map(|()| self.length)
    }
}

/// The values of control messages to send.
#[derive(Default)]
struct Control {
    overrides: Overrides,
    segment_bytes: Option<usize>,
    /// The files of `SCM_RIGHTS`.
    files: Vec<FileId>,
}

pub(crate) fn sendto(
    fd: Fd,
    buffer: Ptr<u8>,
    length: usize,
    flags: Flags,
    address: Ptr<u8>,
    address_length: u32,
) -> Result<usize, Errno> {
    let target = address.optional().map(|address| Bytes::Program(address, address_length as usize));
    send(fd, &[IoVec { base: buffer, length }], flags, target, &Control::default())
}

pub(crate) fn sendmsg(fd: Fd, message: Ptr<Message>, flags: Flags) -> Result<usize, Errno> {
    let message = message.read()?;
    let target = message.name.optional().map(|name| Bytes::Program(name, message.name_length as usize));
    send_message(fd, &message.vector.read_vector(message.count)?, flags, target, message.control)
}

pub(crate) fn send_message(
    fd: Fd,
    buffers: &[IoVec],
    flags: Flags,
    target: Option<Bytes<'_>>,
    control: IoVec,
) -> Result<usize, Errno> {
    let control = control.base.with_bytes(control.length, decode_control)?;
    // Another thread may close the files while this one waits.
    with_files(|files| control.files.iter().for_each(|file| files.retain(*file)));
    let result = send(fd, buffers, flags, target, &control);
    release(&control.files);
    result
}

pub(crate) fn sendmmsg(fd: Fd, messages: Ptr<Counted>, count: u32, flags: Flags) -> Result<usize, Errno> {
    for_each_message(messages, count, |_, message| sendmsg(fd, message, flags))
}

pub(crate) fn recvfrom(
    fd: Fd,
    buffer: Ptr<u8>,
    length: usize,
    flags: Flags,
    address: Ptr<u8>,
    address_length: Ptr<u32>,
) -> Result<usize, Errno> {
    with_socket(fd, |file, family, is_stream| {
        let received = receive(file, is_stream, &[IoVec { base: buffer, length }], flags)?;
        release(&received.files);
        addresses::write_with_length(address, address_length, received.source.as_ref(), family)?;
        Ok(if flags.has(libc::MSG_TRUNC) { received.length } else { received.count })
    })
}

pub(crate) fn recvmsg(fd: Fd, header: Ptr<Message>, flags: Flags) -> Result<usize, Errno> {
    let message = header.read()?;
    let name = IoVec { base: message.name, length: message.name_length as usize };
    receive_message(fd, &message.vector.read_vector(message.count)?, flags, name, message.control)?
        .write_to(header)
}

pub(crate) fn receive_message(
    fd: Fd,
    buffers: &[IoVec],
    flags: Flags,
    name: IoVec,
    control_buffer: IoVec,
) -> Result<Receipt, Errno> {
    with_socket(fd, |file, family, is_stream| {
        let received = receive(file, is_stream, buffers, flags)?;
        let rights = install_files(&received.files, control_buffer.length, flags);
        let mut receipt = Receipt {
            length: if flags.has(libc::MSG_TRUNC) { received.length } else { received.count },
            name_length: addresses::write(name.base, name.length as u32, received.source.as_ref(), family)?,
            control_length: 0,
            flags: if received.length > received.count { libc::MSG_TRUNC } else { 0 },
        };
        if rights.len() < received.files.len() {
            receipt.flags |= libc::MSG_CTRUNC;
        }
        let mut control = Vec::new();
        if !rights.is_empty() {
            control = encode(libc::SOL_SOCKET, libc::SCM_RIGHTS, rights.as_flattened());
        }
        for (level, kind, data) in received.header.map_or_default(|header| describe(file, header)) {
            // A message is cut to the space that is left, if its head fits.
            let space = control_buffer.length.saturating_sub(control.len()).checked_sub(CONTROL_HEAD_BYTES);
            if space.is_none_or(|space| space < data.len()) {
                receipt.flags |= libc::MSG_CTRUNC;
            }
            control.extend(space.map_or_default(|space| encode(level, kind, &data[..space.min(data.len())])));
        }
        receipt.control_length = control_buffer.base.write_bytes(&control, control_buffer.length)?;
        Ok(receipt)
    })
}

pub(crate) fn recvmmsg(
    fd: Fd,
    messages: Ptr<Counted>,
    count: u32,
    flags: Flags,
    timeout: Ptr<libc::timespec>,
) -> Result<usize, Errno> {
    let deadline = timeout.optional().map(Ptr::duration).transpose()?.map(time::after);
    for_each_message(messages, count, |index, message| {
        // As on Linux, the timeout is checked only after a message.
        if index > 0 && deadline.is_some_and(|deadline| deadline <= time::now()) {
            return Err(libc::EAGAIN);
        }
        let later = if index > 0 && flags.has(libc::MSG_WAITFORONE) { libc::MSG_DONTWAIT } else { 0 };
        recvmsg(fd, message, Flags(flags.0 & !libc::MSG_WAITFORONE | later))
    })
}

/// Makes a call for each message until one fails, and returns the number of those that succeeded.
fn for_each_message(
    messages: Ptr<Counted>,
    count: u32,
    mut call: impl FnMut(usize, Ptr<Message>) -> Result<usize, Errno>,
) -> Result<usize, Errno> {
    let count = count.min(libc::UIO_MAXIOV.cast_unsigned()) as usize;
    for index in 0..count {
        let counted = messages.at(index);
        match call(index, counted.cast()) {
            Ok(length) => counted.write(Counted { length: length as u32, ..counted.read()? })?,
            Err(errno) if index == 0 => return Err(errno),
            Err(_) => return Ok(index),
        }
    }
    Ok(count)
}

fn send(
    fd: Fd,
    buffers: &[IoVec],
    flags: Flags,
    to: Option<Bytes<'_>>,
    control: &Control,
) -> Result<usize, Errno> {
    // `MSG_CONFIRM` is a hint, and so is `MSG_MORE` on a stream.
    const FLAGS: i32 = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL | libc::MSG_CONFIRM;
    with_socket(fd, |file, family, is_stream| {
        check_flags("send", flags, FLAGS | if is_stream { libc::MSG_MORE } else { 0 })?;
        if !control.files.is_empty() && (!is_stream || family != Family::Unix) {
            return Err(unsupported(
                "sendmsg with SCM_RIGHTS on another socket than a Unix stream".into(),
                libc::EINVAL,
            ));
        }
        if is_stream {
            let mut passed = &control.files[..];
            let mut write = |files: &mut Files, rest: &[u8]| {
                let count = files.write(file, rest)?;
                if count > 0 && !passed.is_empty() {
                    files.attach_files(file, count, std::mem::take(&mut passed));
                }
                Ok(count)
            };
            return waiting::send(file, flags, &buffers.gather()?, &mut write);
        }
        let address = to.map(|address| addresses::read(&address, family)).transpose()?;
        // A netlink socket can only send to the kernel.
        let target = address.filter(|_| family != Family::Netlink).map(addresses::target).transpose()?;
        bind_if_needed(file, family)?;
        let default = || with_files(|files| files.int_option(file, (libc::SOL_UDP, libc::UDP_SEGMENT)));
        let segment_bytes = control.segment_bytes.unwrap_or_else(|| default().cast_unsigned() as usize);
        let send = |bytes: &[u8]| {
            waiting::send(file, flags, &Bytes::Kernel(bytes.into()), |files, bytes| {
                files.send(file, bytes, target.as_ref(), control.overrides)
            })
        };
        let bytes = buffers.gather()?.copy()?;
        match segment_bytes {
            1.. if !bytes.is_empty() => bytes.chunks(segment_bytes).map(send).sum(),
            _ => send(&bytes),
        }
    })
}

fn receive(file: FileId, is_stream: bool, buffers: &[IoVec], flags: Flags) -> Result<Received, Errno> {
    const FLAGS: i32 =
        libc::MSG_DONTWAIT | libc::MSG_PEEK | libc::MSG_WAITALL | libc::MSG_CMSG_CLOEXEC | libc::MSG_NOSIGNAL;
    check_flags("recv", flags, FLAGS | if is_stream { 0 } else { libc::MSG_TRUNC })?;
    let is_peek = flags.has(libc::MSG_PEEK);
    if is_stream && flags.has(libc::MSG_WAITALL) {
        if is_peek {
            return Err(unsupported("recv with both MSG_PEEK and MSG_WAITALL".into(), libc::EOPNOTSUPP));
        }
        return receive_all(file, buffers, flags);
    }
    waiting::receive(file, flags, |kernel| {
        let mut received = Received::default();
        buffers.fill(|buffer| {
            received = kernel.node.files.receive(file, buffer, is_peek)?;
            Ok(received.count)
        })?;
        Ok(received)
    })
}

/// Receives from a stream until the buffers are full, the stream ends, or a call fails.
fn receive_all(file: FileId, buffers: &[IoVec], flags: Flags) -> Result<Received, Errno> {
    let (mut bytes, mut count) = (vec![0; buffers.length()], 0);
    while count < bytes.len() {
        match waiting::receive_more(file, flags, count, |kernel| {
            kernel.node.files.read(file, &mut bytes[count..])
        }) {
            Ok(more @ 1..) => count += more,
            Err(errno) if count == 0 => return Err(errno),
            Err(errno @ (libc::ECONNRESET | libc::ETIMEDOUT)) => {
                with_files(|files| files.keep_error(file, errno));
                break;
            }
            _ => break,
        }
    }
    Ok(Received { count: buffers.scatter(&bytes[..count])?, length: count, ..Received::default() })
}

/// Gives received files descriptors, as many as a control buffer of `capacity` bytes can name. Closes the others.
fn install_files(files: &[FileId], capacity: usize, flags: Flags) -> Vec<[u8; 4]> {
    let (named, others) =
        files.split_at(files.len().min(capacity.saturating_sub(CONTROL_HEAD_BYTES) / size_of::<i32>()));
    release(others);
    let install = |file: &FileId| {
        with_kernel(|kernel| kernel.add_descriptor(*file, flags.has(libc::MSG_CMSG_CLOEXEC)).ok())
    };
    named.iter().filter_map(install).map(i32::to_ne_bytes).collect()
}

fn release(files: &[FileId]) {
    if !files.is_empty() {
        with_files(|all| files.iter().for_each(|file| all.release(*file)));
    }
}

fn check_flags(call: &str, flags: Flags, known: i32) -> Result<(), Errno> {
    if flags.has(!known) {
        return Err(unsupported(format!("{call} with flags {:#x}", flags.0 & !known), libc::EOPNOTSUPP));
    }
    Ok(())
}

/// Each control message is a `struct cmsghdr` and its data, padded to 8 bytes. See cmsg(3).
fn decode_control(mut bytes: &[u8]) -> Result<Control, Errno> {
    let mut control = Control::default();
    while let Some((length, rest)) = bytes.split_first_chunk()
        && let [level, kind, ..] = *rest.as_chunks().0
    {
        let length = usize::from_ne_bytes(*length);
        let data = bytes.get(CONTROL_HEAD_BYTES..length).ok_or(libc::EINVAL)?;
        match (i32::from_ne_bytes(level), i32::from_ne_bytes(kind)) {
            (IPPROTO_IP, libc::IP_TOS) | (IPPROTO_IPV6, libc::IPV6_TCLASS) => {
                control.overrides.class = data.first().copied();
            }
            (IPPROTO_IP, libc::IP_TTL) | (IPPROTO_IPV6, libc::IPV6_HOPLIMIT) => {
                control.overrides.hop_limit =
                    match i32::from_ne_bytes(data.try_into().map_err(|_| libc::EINVAL)?) {
                        -1 => None,
                        limit => Some(limit.try_into().map_err(|_| libc::EINVAL)?),
                    };
            }
            (libc::SOL_UDP, libc::UDP_SEGMENT) => {
                control.segment_bytes =
                    Some(u16::from_ne_bytes(*data.first_chunk().ok_or(libc::EINVAL)?).into());
            }
            (libc::SOL_SOCKET, libc::SCM_RIGHTS) => {
                for descriptor in data.as_chunks().0 {
                    control.files.push(Fd::Number(i32::from_ne_bytes(*descriptor)).file()?);
                }
            }
            // A node has one source address for each target.
            (IPPROTO_IP, libc::IP_PKTINFO) | (IPPROTO_IPV6, libc::IPV6_PKTINFO) => {}
            (level, kind) => {
                return Err(unsupported(
                    format!("sendmsg with control message {kind} of level {level}"),
                    libc::EINVAL,
                ));
            }
        }
        bytes = bytes.get(length.next_multiple_of(8)..).unwrap_or_default();
    }
    Ok(control)
}

/// The control messages that the options of a socket ask for, each with its level and its type.
fn describe(file: FileId, Header { target, class, hop_limit }: Header) -> Vec<(i32, i32, Vec<u8>)> {
    let hop_limit = i32::from(hop_limit).to_ne_bytes().into();
    let interface = if target.is_loopback() { 1_i32 } else { 2 }.to_ne_bytes();
    let v6_info = [&addresses::as_v6(target).octets()[..], &interface].concat();
    let mut all = vec![(IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, libc::IPV6_PKTINFO, v6_info)];
    if let IpAddr::V4(target) = target {
        all.push((
            IPPROTO_IP,
            libc::IP_PKTINFO,
            libc::IP_PKTINFO,
            [interface, target.octets(), target.octets()].concat(),
        ));
        all.push((IPPROTO_IP, libc::IP_RECVTTL, libc::IP_TTL, hop_limit));
        all.push((IPPROTO_IP, libc::IP_RECVTOS, libc::IP_TOS, vec![class]));
    } else {
        all.push((IPPROTO_IPV6, libc::IPV6_RECVHOPLIMIT, libc::IPV6_HOPLIMIT, hop_limit));
        all.push((
            IPPROTO_IPV6,
            libc::IPV6_RECVTCLASS,
            libc::IPV6_TCLASS,
            i32::from(class).to_ne_bytes().into(),
        ));
    }
    all.retain(|&(level, option, ..)| with_files(|files| files.int_option(file, (level, option))) != 0);
    all.into_iter().map(|(level, _, kind, data)| (level, kind, data)).collect()
}

fn encode(level: i32, kind: i32, data: &[u8]) -> Vec<u8> {
    let length = CONTROL_HEAD_BYTES + data.len();
    let mut message = [&length.to_ne_bytes()[..], &level.to_ne_bytes(), &kind.to_ne_bytes(), data].concat();
    message.resize(length.next_multiple_of(8), 0);
    message
}

const CONTROL_HEAD_BYTES: usize = size_of::<libc::cmsghdr>();
