//! Unix stream sockets.

use std::fmt;
use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::task::{Context, Poll};

use rustix::io::ioctl_fionbio;
use rustix::net::{SocketAddrUnix, SocketType};
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpStream};

use super::{pair, socket};
use crate::net::backoff::Backoff;
use crate::net::listener::Accepts;
use crate::net::{ListenOptions, UringStream};
use crate::shard::ShardCore;
use crate::sys::{Address, unless_would_block};

/// A listening Unix socket, from [`UringNetwork::bind_unix`](crate::UringNetwork::bind_unix). Accepts are
/// cancel-safe: if an accept's future is dropped, the next accept returns the connection.
pub struct UringUnixListener {
    accepts: Accepts,
}

/// One end of a Unix stream connection.
///
/// This type implements [`TcpStream`], so generic programs can use it like a TCP connection. If the future of
/// a read is dropped, no byte is lost. `local_addr` and `peer_addr` return an error, because Unix sockets
/// have no [`SocketAddr`]. Unix sockets cannot be reset either: `reset` closes the stream, and the peer sees
/// end of file.
#[derive(Clone)]
pub struct UringUnixStream(UringStream);

impl UringUnixListener {
    with_fd!(self, self.accepts.fd());

    pub(in crate::net) fn bind(core: &Rc<ShardCore>, path: &Path) -> io::Result<Self> {
        // The checks that a client makes, too.
        Address::unix(path)?;
        let fd = socket(SocketType::STREAM)?;
        rustix::net::bind(&fd, &SocketAddrUnix::new(path)?)?;
        Self::listen(core, fd, ListenOptions::new())
    }

    pub(in crate::net) fn listen(
        core: &Rc<ShardCore>,
        fd: OwnedFd,
        options: ListenOptions,
    ) -> io::Result<Self> {
        Ok(Self { accepts: Accepts::listen(Rc::clone(core), fd, options)? })
    }

    /// Waits for the next connection and returns it. If the future is dropped, the next call returns that connection.
    pub fn accept(&self) -> impl Future<Output = io::Result<UringUnixStream>> + use<> {
        self.accepts.next(|core, (fd, _)| Ok(UringUnixStream(UringStream::of_other_family(core, fd))))
    }

    /// Stops listening. Connections that [`Self::accept`] has not returned yet are closed. When `close` returns, new
    /// connections are refused.
    pub async fn close(self) -> io::Result<()> {
        self.accepts.close().await;
        Ok(())
    }
}

impl UringUnixStream {
    with_fd!(self, self.0.fd());

    /// Connects without the ring. A Unix socket connects at once, or fails with `EAGAIN` while the backlog is full.
    pub(in crate::net) async fn connect(core: Rc<ShardCore>, path: PathBuf) -> io::Result<Self> {
        Address::unix(&path)?;
        let (fd, address) = (socket(SocketType::STREAM)?, SocketAddrUnix::new(path)?);
        ioctl_fionbio(&fd, true)?;
        let mut backoff = Backoff::new(&core).await;
        while unless_would_block(rustix::net::connect(&fd, &address)).transpose()?.is_none() {
            backoff.wait().await;
        }
        ioctl_fionbio(&fd, false)?;
        Ok(Self::new(&core, fd))
    }

    pub(in crate::net) fn pair(core: &Rc<ShardCore>) -> io::Result<(Self, Self)> {
        let (one, other) = pair(SocketType::STREAM)?;
        Ok((Self::new(core, one), Self::new(core, other)))
    }

    pub(in crate::net) fn new(core: &Rc<ShardCore>, fd: OwnedFd) -> Self {
        Self(UringStream::of_other_family(Rc::clone(core), fd))
    }
}

impl TcpStream for UringUnixStream {
    fn read<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        self.0.read(buf)
    }

    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        self.0.write(buf)
    }

    fn write_all<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<(), B>> + use<B> {
        self.0.write_all(buf)
    }

    fn poll_recv<B: IoBufMut>(&self, cx: &mut Context<'_>, buf: &mut B) -> Option<Poll<io::Result<usize>>> {
        self.0.poll_recv(cx, buf)
    }

    fn poll_send(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        self.0.poll_send(cx, slices)
    }

    fn queue_send(&self, slices: &[IoSlice<'_>]) -> bool {
        self.0.queue_send(slices)
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.0.shutdown()
    }

    fn close(self) -> impl Future<Output = io::Result<()>> + use<> {
        self.0.close()
    }

    /// Fails with [`Unsupported`](io::ErrorKind::Unsupported), because Unix sockets have no [`SocketAddr`].
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Fails like [`Self::local_addr`], because Unix sockets have no [`SocketAddr`].
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_budget(cx)
    }
}

impl fmt::Debug for UringUnixListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringUnixListener").finish_non_exhaustive()
    }
}

impl fmt::Debug for UringUnixStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringUnixStream").finish_non_exhaustive()
    }
}
