//! Calls that open, name and connect sockets, and their options.

#![forbid(unsafe_code)]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use super::addresses;
use crate::linux::kernel::{Address, Family, FileId, Files, ready};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Bytes, Fd, Flags, Mode, Ptr};
use crate::linux::sys::calls::fs::entries;
use crate::linux::sys::calls::fs::path::Path;
use crate::linux::sys::calls::waiting::{OnSignal, deadline, holding, receive, until_ready};
use crate::linux::sys::calls::{COMMON_FLAGS, install, install_pair, refused, unsupported};
use crate::linux::wire::{Errno, NewEntry, Report};

pub(crate) fn socket(family: i32, kind: Flags, protocol: i32) -> Result<i32, Errno> {
    let (family, is_stream) = describe("socket", family, kind, protocol)?;
    install(kind, |files| {
        let socket = files.open_socket(family, is_stream);
        keep_boundaries(files, &[socket], kind);
        socket
    })
}

pub(crate) fn socketpair(family: i32, kind: Flags, protocol: i32, ends: Ptr<[i32; 2]>) -> Result<(), Errno> {
    let (Family::Unix, is_stream) = describe("socketpair", family, kind, protocol)? else {
        return Err(libc::EOPNOTSUPP);
    };
    let process = with_kernel(|kernel| (kernel.process.id, kernel.process.credentials.effective()));
    install_pair(ends, kind, |files| {
        let pair = files.open_socket_pair(is_stream, process);
        keep_boundaries(files, &pair, kind);
        pair
    })
}

pub(crate) fn bind(fd: Fd, address: Ptr<u8>, length: u32) -> Result<(), Errno> {
    with_socket(fd, |file, family, _| {
        match addresses::read(&Bytes::Program(address, length as usize), family)? {
            Address::Internet(address) => bind_port(file, address),
            // The socket has a port already. Its groups would never get a message, because no interface changes.
            Address::Netlink(_) => Ok(()),
            Address::Unix(_) if with_files(|files| files.local_address(file))?.is_some() => Err(libc::EINVAL),
            Address::Unix(mut name) => {
                match name.first() {
                    // Linux chooses an abstract name.
                    None => {
                        name =
                            format!("\0{:05x}", with_files(|files| files.stat(file)).inode & 0xf_ffff).into();
                    }
                    Some(0) => {}
                    Some(_) => {
                        let entry = NewEntry::Socket { mode: entries::masked(Mode(0o777)) };
                        let created = entries::create(&Path::new(Fd::CWD, name.clone())?, &entry);
                        created
                            .map_err(|errno| if errno == libc::EEXIST { libc::EADDRINUSE } else { errno })?;
                    }
                }
                let (key, _) = addresses::unix_key(name.clone())?;
                with_files(|files| files.bind_unix(file, name, key))
            }
        }
    })
}

pub(crate) fn listen(fd: Fd, backlog: u32) -> Result<(), Errno> {
    with_socket(fd, |file, family, _| {
        bind_if_needed(file, family)?;
        set_credentials(file);
        // -1 means the largest backlog.
        with_files(|files| files.listen(file, backlog.min(BACKLOG_MAX) as usize))
    })
}

pub(crate) fn accept(fd: Fd, address: Ptr<u8>, length: Ptr<u32>) -> Result<i32, Errno> {
    accept4(fd, address, length, Flags::default())
}

pub(crate) fn accept4(fd: Fd, address: Ptr<u8>, length: Ptr<u32>, flags: Flags) -> Result<i32, Errno> {
    let flags = flags.only(COMMON_FLAGS)?;
    with_socket(fd, |file, family, _| {
        receive(file, Flags::default(), |kernel| {
            kernel.process.descriptors.check_capacity(1)?;
            let accepted = kernel.node.files.accept(file)?;
            let (peer, number) =
                (kernel.node.files.peer_address(accepted)?, kernel.install(accepted, flags.0)?);
            addresses::write_with_length(address, length, Some(&peer), family).map(|()| number)
        })
    })
}

pub(crate) fn connect(fd: Fd, address: Ptr<u8>, length: u32) -> Result<(), Errno> {
    connect_to(fd, &Bytes::Program(address, length as usize))
}

pub(crate) fn connect_to(fd: Fd, address: &Bytes<'_>) -> Result<(), Errno> {
    with_socket(fd, |file, family, is_stream| {
        if address.with(0, |bytes| Ok(bytes.starts_with(&[0; 2])))? {
            return with_files(|files| files.disconnect(file));
        }
        let target = addresses::target(addresses::read(address, family)?)?;
        if !is_stream {
            bind_if_needed(file, family)?;
        }
        if is_stream
            && process::records_stacks()
            && let Some((port, is_served)) = with_files(|files| files.local_port(&target))
        {
            process::report(Report::LocalConnection(port, is_served));
        }
        set_credentials(file);
        let deadline = deadline(file, Flags::default(), false);
        let is_nonblocking = deadline == Some(Duration::ZERO);
        match with_files(|files| files.connect(file, &target)) {
            // A signal interrupted an earlier call. The standard library then calls again, and Linux waits on.
            Err(libc::EALREADY) if !is_nonblocking => {}
            Ok(false) => return Ok(()),
            result => _ = result?,
        }
        if is_nonblocking && is_stream && family != Family::Unix {
            process::maybe_preempt();
            return Err(libc::EINPROGRESS);
        }
        let result = finish(file, deadline, OnSignal::of_transfer(deadline, 0));
        result.map_err(|errno| {
            if errno == libc::EAGAIN && family != Family::Unix { libc::EINPROGRESS } else { errno }
        })
    })
}

/// The result of a connect that could not end at once. `EAGAIN` if it is still in progress.
pub(crate) fn finish_connect(fd: Fd, address: &Bytes<'_>) -> Result<(), Errno> {
    let file = fd.file()?;
    finish(file, Some(Duration::ZERO), OnSignal::Continues)?;
    // A Unix socket may have met a full backlog.
    with_files(|files| files.peer_address(file)).map(drop).or_else(|_| connect_to(fd, address))
}

pub(crate) fn shutdown(fd: Fd, how: i32) -> Result<(), Errno> {
    let file = fd.file()?;
    if !(libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how) {
        return Err(libc::EINVAL);
    }
    with_files(|files| files.shut_down(file, how != libc::SHUT_WR, how != libc::SHUT_RD))
}

pub(crate) fn getsockname(fd: Fd, address: Ptr<u8>, length: Ptr<u32>) -> Result<(), Errno> {
    with_socket(fd, |file, family, _| {
        let unbound = || any(family).map_or(Address::Unix(Vec::new()), Address::Internet);
        let local = with_files(|files| files.local_address(file))?.unwrap_or_else(unbound);
        addresses::write_with_length(address, length, Some(&local), family)
    })
}

pub(crate) fn getpeername(fd: Fd, address: Ptr<u8>, length: Ptr<u32>) -> Result<(), Errno> {
    with_socket(fd, |file, family, _| {
        if with_files(|files| files.is_disconnected(file)) {
            return Err(libc::ENOTCONN);
        }
        addresses::write_with_length(
            address,
            length,
            Some(&with_files(|files| files.peer_address(file))?),
            family,
        )
    })
}

pub(crate) fn getsockopt(
    fd: Fd,
    level: i32,
    name: i32,
    value: Ptr<u8>,
    length: Ptr<u32>,
) -> Result<(), Errno> {
    let file = fd.file()?;
    let bytes = with_files(|files| files.option(file, (level, name)))?
        .ok_or_else(|| unsupported_option("getsockopt", level, name))?;
    length.write(value.write_bytes(&bytes, length.read()? as usize)? as u32)
}

pub(crate) fn setsockopt(fd: Fd, level: i32, name: i32, value: Ptr<u8>, length: u32) -> Result<(), Errno> {
    let file = fd.file()?;
    let set = |value: &[u8]| with_files(|files| files.set_option(file, (level, name), value));
    if value.with_bytes(length as usize, set)? {
        Ok(())
    } else {
        Err(unsupported_option("setsockopt", level, name))
    }
}

fn unsupported_option(call: &str, level: i32, name: i32) -> Errno {
    unsupported(format!("{call} with option {name} of level {level}"), libc::ENOPROTOOPT)
}

/// Records the calling process for the `SO_PEERCRED` of the socket's future peers.
fn set_credentials(file: FileId) {
    with_kernel(|kernel| {
        kernel.node.files.set_credentials(file, (kernel.process.id, kernel.process.credentials.effective()));
    });
}

/// Calls `f` with the socket of a descriptor, its family, and whether it is a stream.
pub(super) fn with_socket<R>(
    fd: Fd,
    f: impl FnOnce(FileId, Family, bool) -> Result<R, Errno>,
) -> Result<R, Errno> {
    let (file, (family, is_stream)) = with_kernel(|kernel| {
        fd.file_in(kernel).and_then(|file| Ok((file, kernel.node.files.socket_kind(file)?)))
    })?;
    holding(file, || f(file, family, is_stream))
}

/// Gives an Internet socket a free port, if it has none.
pub(super) fn bind_if_needed(file: FileId, family: Family) -> Result<(), Errno> {
    match any(family) {
        Some(address) if with_files(|files| files.needs_port(file)) => match bind_port(file, address) {
            // Another thread has begun to do the same.
            Err(libc::EINVAL) => finish(file, None, OnSignal::Continues),
            result => result,
        },
        _ => Ok(()),
    }
}

fn bind_port(file: FileId, address: SocketAddr) -> Result<(), Errno> {
    with_files(|files| files.bind(file, address))?;
    finish(file, None, OnSignal::Continues)
}

/// Waits for the result of a bind or a connect.
fn finish(file: FileId, deadline: Option<Duration>, on_signal: OnSignal) -> Result<(), Errno> {
    until_ready(&[(file, ready::OUT | ready::ALWAYS)], deadline, on_signal, |kernel| {
        kernel.node.files.finish(file)
    })
}

fn keep_boundaries(files: &mut Files, sockets: &[FileId], kind: Flags) {
    if kind.0 & !COMMON_FLAGS == libc::SOCK_SEQPACKET {
        for socket in sockets {
            files.keep_boundaries(*socket);
        }
    }
}

/// The unspecified address of an Internet family.
fn any(family: Family) -> Option<SocketAddr> {
    let ip: IpAddr = match family {
        Family::V4 => Ipv4Addr::UNSPECIFIED.into(),
        Family::V6 => Ipv6Addr::UNSPECIFIED.into(),
        Family::Unix | Family::Netlink => return None,
    };
    Some(SocketAddr::new(ip, 0))
}

/// The family of a new socket, and whether it is a stream. Other families and protocols fail as on a kernel that was
/// built without them.
fn describe(call: &str, family: i32, kind: Flags, protocol: i32) -> Result<(Family, bool), Errno> {
    let family = match family {
        libc::AF_INET => Family::V4,
        libc::AF_INET6 => Family::V6,
        libc::AF_UNIX => Family::Unix,
        libc::AF_NETLINK if protocol == libc::NETLINK_ROUTE => return Ok((Family::Netlink, false)),
        _ => return Err(refused(&format!("a socket of the address family {family}"), libc::EAFNOSUPPORT)),
    };
    match (kind.0 & !COMMON_FLAGS, protocol) {
        (libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Ok((family, true)),
        (libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Ok((family, false)),
        (libc::SOCK_SEQPACKET, 0) if family == Family::Unix => Ok((family, true)),
        (libc::SOCK_STREAM | libc::SOCK_DGRAM | libc::SOCK_SEQPACKET, _) => {
            Err(refused(&format!("a socket with the protocol {protocol}"), libc::EPROTONOSUPPORT))
        }
        (libc::SOCK_RAW, _) => Err(refused("a raw socket", libc::EPERM)),
        (kind, _) => Err(unsupported(format!("{call} with type {kind}"), libc::ESOCKTNOSUPPORT)),
    }
}

/// `net.core.somaxconn` of Linux.
const BACKLOG_MAX: u32 = 4096;
