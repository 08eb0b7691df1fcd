//! UDP sockets.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use rustix::net::SocketType;
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, UdpSocket};

use super::{local_addr, socket};
use crate::net::datagram::Datagrams;
use crate::shard::ShardCore;
use crate::sys::Address;

/// A UDP socket. Receives are cancel-safe: if a receive's future is dropped, the next receive returns the
/// datagram.
pub struct UringSocket(Datagrams);

impl UringSocket {
    with_fd!(self, self.0.fd());

    pub(super) fn bind(core: Rc<ShardCore>, address: SocketAddr) -> io::Result<Self> {
        let fd = socket(address, SocketType::DGRAM)?;
        rustix::net::bind(&fd, &address)?;
        Ok(Self::new(core, fd))
    }

    pub(super) fn new(core: Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self(Datagrams::new(core, fd, DATAGRAM_BYTES_MAX))
    }
}

impl UdpSocket for UringSocket {
    fn send_to<B: IoBuf>(
        &self,
        buf: B,
        target: SocketAddr,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        self.0.send(buf, Some(Address::new(target)))
    }

    fn recv_from<B: IoBufMut>(
        &self,
        buf: B,
    ) -> impl Future<Output = BufResult<(usize, SocketAddr), B>> + use<B> {
        self.0.receive(buf, |message| message.sender().ok_or_else(|| io::ErrorKind::Unsupported.into()))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        local_addr(&*self.0.fd()?)
    }

    /// Closes the socket as the trait describes. Calls that still wait for a datagram fail with
    /// [`NotConnected`](io::ErrorKind::NotConnected).
    async fn close(self) -> io::Result<()> {
        self.0.close().await;
        Ok(())
    }
}

impl fmt::Debug for UringSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringSocket").field("local_addr", &self.local_addr().ok()).finish_non_exhaustive()
    }
}

/// The longest datagram.
const DATAGRAM_BYTES_MAX: usize = 65_535;
