//! Unix datagram sockets. Unlike UDP they lose no datagram, because a sender waits while the receiver is full.

use std::fmt;
use std::future::Future;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::net::{SocketAddrUnix, SocketType};
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut};

use super::{pair, socket};
use crate::net::datagram::Datagrams;
use crate::shard::ShardCore;
use crate::sys::Address;

/// A Unix datagram socket, from [`UringNetwork::bind_unix_datagram`](crate::UringNetwork::bind_unix_datagram),
/// [`unix_datagram`](crate::UringNetwork::unix_datagram) or
/// [`unix_datagram_pair`](crate::UringNetwork::unix_datagram_pair).
///
/// Datagrams arrive whole and in order, and none is lost: a send waits until the receiver has buffer space.
/// Receives are cancel-safe: if a receive's future is dropped, the next receive returns the datagram. If the
/// future of a send is dropped, the datagram may or may not have been sent.
pub struct UringUnixDatagram(Datagrams);

impl UringUnixDatagram {
    with_fd!(self, self.0.fd());

    pub(in crate::net) fn bind(core: &Rc<ShardCore>, path: &Path) -> io::Result<Self> {
        // The checks that a sender makes, too.
        Address::unix(path)?;
        let fd = socket(SocketType::DGRAM)?;
        rustix::net::bind(&fd, &SocketAddrUnix::new(path)?)?;
        Ok(Self::new(core, fd))
    }

    pub(in crate::net) fn new(core: &Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self(Datagrams::new(Rc::clone(core), fd, DATAGRAM_BYTES_MAX))
    }

    pub(in crate::net) fn unbound(core: &Rc<ShardCore>) -> io::Result<Self> {
        Ok(Self::new(core, socket(SocketType::DGRAM)?))
    }

    pub(in crate::net) fn pair(core: &Rc<ShardCore>) -> io::Result<(Self, Self)> {
        let (one, other) = pair(SocketType::DGRAM)?;
        Ok((Self::new(core, one), Self::new(core, other)))
    }

    /// Connects this socket to the socket at `path`. From then on [`Self::send`] sends to that socket, and datagrams of
    /// other senders are not received.
    ///
    /// # Errors
    ///
    /// [`NotFound`](io::ErrorKind::NotFound) if the path does not exist.
    /// [`ConnectionRefused`](io::ErrorKind::ConnectionRefused) if the file at the path is left from a closed socket.
    pub fn connect(&self, path: &Path) -> io::Result<()> {
        Address::unix(path)?;
        Ok(rustix::net::connect(&*self.0.fd()?, &SocketAddrUnix::new(path)?)?)
    }

    /// Sends one datagram to the other end of a pair, or to the socket to which this one is [connected](Self::connect).
    ///
    /// # Errors
    ///
    /// [`NotConnected`](io::ErrorKind::NotConnected) if the socket is not connected.
    /// [`ConnectionRefused`](io::ErrorKind::ConnectionRefused) or
    /// [`ConnectionReset`](io::ErrorKind::ConnectionReset) if the receiver was closed. `EMSGSIZE` if the
    /// datagram does not fit into the socket's send buffer, which holds about 200 KiB by default.
    pub fn send<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        self.0.send(buf, None)
    }

    /// Sends one datagram to the socket at `path`. While the receiver's buffer is full, this retries at
    /// intervals of up to 50 ms. After [`Self::connect`], [`Self::send`] continues as soon as there is space.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::connect`] and [`Self::send`].
    pub fn send_to<B: IoBuf>(
        &self,
        buf: B,
        path: &Path,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        self.0.send_to_path(buf, path.to_owned())
    }

    /// Receives one datagram into the front of `buf`. Returns its length, and the sender's path if the sender has one.
    /// Bytes that do not fit are lost, and the length is then that of the buffer.
    ///
    /// # Errors
    ///
    /// [`InvalidData`](io::ErrorKind::InvalidData) if the datagram is longer than 256 KiB. The datagram is lost.
    pub fn recv_from<B: IoBufMut>(
        &self,
        buf: B,
    ) -> impl Future<Output = BufResult<(usize, Option<PathBuf>), B>> + use<B> {
        self.0.receive(buf, |message| Ok(message.sender_path()))
    }

    /// Closes the socket. Calls that still wait for a datagram fail with
    /// [`NotConnected`](io::ErrorKind::NotConnected). The socket's file is not removed; the program must
    /// remove it.
    pub async fn close(self) -> io::Result<()> {
        self.0.close().await;
        Ok(())
    }
}

impl fmt::Debug for UringUnixDatagram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringUnixDatagram").finish_non_exhaustive()
    }
}

/// Longer than the system's default limit.
const DATAGRAM_BYTES_MAX: usize = 256 * 1024;
