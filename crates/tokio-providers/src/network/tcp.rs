//! TCP.

use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::net::{RecvFlags, Shutdown, sockopt};
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TcpListener, TcpStream};
use tokio::io::Interest;
use tokio::net;

use super::shared::{Direction, Shared};
use crate::budget;

/// A listening TCP socket of the operating system.
#[derive(Debug)]
pub struct TokioTcpListener {
    socket: Rc<Shared<net::TcpListener>>,
}

impl TokioTcpListener {
    pub(super) async fn bind(address: SocketAddr) -> io::Result<Self> {
        budget::charge().await;
        let socket = net::TcpListener::bind(address).await?;
        Ok(Self { socket: Rc::new(Shared::new(socket)) })
    }
}

impl TcpListener for TokioTcpListener {
    type Stream = TokioTcpStream;

    /// Accepts a connection as the trait describes. If a peer leaves before its connection is accepted, the connection
    /// is skipped. On platforms that do not report this, the connection is returned, and its first read returns the end
    /// of the stream.
    fn accept(&self) -> impl Future<Output = io::Result<(TokioTcpStream, SocketAddr)>> + use<> {
        let socket = Rc::clone(&self.socket);
        async move {
            let accepted = socket.when_ready(Direction::In, |socket, cx| {
                loop {
                    match ready!(socket.poll_accept(cx)) {
                        Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                        outcome => return Poll::Ready(outcome),
                    }
                }
            });
            let (stream, peer) = accepted.await?;
            // Fails if the peer is already gone. The first read reports that more precisely.
            let _ = stream.set_nodelay(true);
            Ok((TokioTcpStream::new(stream), peer))
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.with(net::TcpListener::local_addr)
    }

    /// Closes the listener as the trait describes. Calls of `accept` that still wait fail with
    /// [`NotConnected`](io::ErrorKind::NotConnected).
    async fn close(self) -> io::Result<()> {
        drop(self.socket.take());
        Ok(())
    }
}

impl Drop for TokioTcpListener {
    /// Waiting calls also hold the socket. It is closed here so that the port is free at once.
    fn drop(&mut self) {
        drop(self.socket.take());
    }
}

/// One end of a TCP connection of the operating system.
#[derive(Clone, Debug)]
pub struct TokioTcpStream {
    socket: Rc<Shared<net::TcpStream>>,
}

impl TokioTcpStream {
    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = budget::charge_error(net::TcpStream::connect(address).await).await?;
        stream.set_nodelay(true)?;
        Ok(Self::new(stream))
    }

    fn new(stream: net::TcpStream) -> Self {
        Self { socket: Rc::new(Shared::new(stream)) }
    }
}

impl TcpStream for TokioTcpStream {
    /// Reads as the trait describes. One call receives at most 64 KiB.
    fn read<B: IoBufMut>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let socket = Rc::clone(&self.socket);
        async move {
            let capacity = buf.bytes_total().min(READ_BYTES_MAX);
            if capacity == 0 {
                budget::charge().await;
                return (Ok(0), buf);
            }
            // Limits the buffer, because its uninitialised bytes are zeroed before each attempt.
            let mut part = buf.slice_mut(0..capacity);
            let outcome = socket.when_ready(Direction::In, |socket, cx| {
                loop {
                    ready!(socket.poll_read_ready(cx))?;
                    match part.fill_with(|bytes| socket.try_read(bytes)) {
                        Err(error) if should_retry(&error) => {}
                        outcome => return Poll::Ready(outcome),
                    }
                }
            });
            let outcome = outcome.await;
            (outcome, part.into_inner())
        }
    }

    /// Writes as the trait describes. If the future is dropped before it completes, nothing was sent.
    fn write<B: IoBuf>(&self, buf: B) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let socket = Rc::clone(&self.socket);
        async move {
            if buf.bytes_init() == 0 {
                budget::charge().await;
                return (Ok(0), buf);
            }
            let slices = [IoSlice::new(buf.as_bytes())];
            let outcome = socket.when_ready(Direction::Out, |socket, cx| send(socket, cx, &slices)).await;
            (outcome.map_err(as_send_error), buf)
        }
    }

    fn poll_recv<B: IoBufMut>(&self, cx: &mut Context<'_>, buf: &mut B) -> Option<Poll<io::Result<usize>>> {
        let capacity = buf.bytes_total().min(READ_BYTES_MAX);
        if capacity == 0 {
            return Some(Poll::Ready(Ok(0)));
        }
        Some(self.socket.poll(Direction::In, cx, |socket, cx| {
            loop {
                ready!(socket.poll_read_ready(cx))?;
                // A copy of the received bytes costs less than zeroing all of `buf` for each attempt.
                let mut bytes = Vec::with_capacity(capacity);
                let receive =
                    || Ok(rustix::net::recv(socket, spare_capacity(&mut bytes), RecvFlags::empty())?);
                match socket.try_io(Interest::READABLE, receive) {
                    Err(error) if should_retry(&error) => {}
                    outcome => return Poll::Ready(outcome.map(|_| buf.fill_from(&bytes))),
                }
            }
        }))
    }

    fn poll_send(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Option<Poll<io::Result<usize>>> {
        let Some(first) = slices.iter().position(|slice| !slice.is_empty()) else {
            return Some(Poll::Ready(Ok(0)));
        };
        let sent = self.socket.poll(Direction::Out, cx, |socket, cx| send(socket, cx, &slices[first..]));
        Some(sent.map_err(as_send_error))
    }

    fn shutdown(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let socket = Rc::clone(&self.socket);
        async move {
            let outcome = socket.with(|socket| shut(socket, Shutdown::Write));
            budget::charge().await;
            outcome
        }
    }

    /// Closes the connection as the trait describes. Waiting calls on other handles fail: reads with
    /// [`NotConnected`](io::ErrorKind::NotConnected), writes with [`BrokenPipe`](io::ErrorKind::BrokenPipe).
    async fn close(self) -> io::Result<()> {
        let Some(stream) = self.socket.take() else {
            budget::charge().await;
            return Ok(());
        };
        let pending_error = stream.take_error()?;
        // If received bytes were not read, closing resets the connection, and bytes in flight may be lost. So the end
        // of the stream is sent first.
        shut(&stream, Shutdown::Write)?;
        pending_error.map_or(Ok(()), Err)
    }

    /// Resets the connection as the trait describes. Waiting calls on other handles fail as after [`Self::close`].
    async fn reset(self) -> io::Result<()> {
        if let Some(stream) = self.socket.take() {
            // Some systems refuse the option if the connection is already gone. Then there is nothing to reset.
            let _ = sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
        } else {
            budget::charge().await;
        }
        Ok(())
    }

    /// Sends the first probe after half of `timeout`, and gives up after three. The kernel counts whole seconds, so the
    /// shortest timeout is 4 s.
    fn set_keep_alive(&self, timeout: Option<Duration>) {
        // Linux refuses longer times.
        let seconds = |time: Duration| Duration::from_secs(time.as_secs().clamp(1, i16::MAX as u64));
        // These calls fail only if the socket is closed.
        let _ = self.socket.with(|socket| {
            if let Some(timeout) = timeout {
                sockopt::set_tcp_keepidle(socket, seconds(timeout / 2))?;
                sockopt::set_tcp_keepintvl(socket, seconds(timeout / 6))?;
                sockopt::set_tcp_keepcnt(socket, 3)?;
            }
            Ok(sockopt::set_socket_keepalive(socket, timeout.is_some())?)
        });
    }

    /// The kernel counts milliseconds, from 1 to 24 days. Only Linux has the option.
    #[cfg(target_os = "linux")]
    fn set_user_timeout(&self, timeout: Duration) {
        let millis = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX).max(1);
        let _ = self.socket.with(|socket| Ok(sockopt::set_tcp_user_timeout(socket, millis.unsigned_abs())?));
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.with(net::TcpStream::local_addr)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket.with(net::TcpStream::peer_addr)
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

fn send(socket: &net::TcpStream, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_write_ready(cx))?;
        let sent = match slices {
            [bytes] => socket.try_write(bytes),
            _ => socket.try_write_vectored(slices),
        };
        match sent {
            Err(error) if should_retry(&error) => {}
            outcome => return Poll::Ready(outcome),
        }
    }
}

/// If another handle has closed the stream, a writer gets the same error as after a shutdown.
fn as_send_error(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::NotConnected => io::Error::new(io::ErrorKind::BrokenPipe, error),
        _ => error,
    }
}

/// Whether to try again, perhaps after waiting until the socket is ready.
fn should_retry(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

/// Shuts down one direction. Succeeds if the connection is already gone.
fn shut(stream: &net::TcpStream, how: Shutdown) -> io::Result<()> {
    match rustix::net::shutdown(stream, how) {
        Err(rustix::io::Errno::NOTCONN) | Ok(()) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// The usual size of a socket's receive buffer.
const READ_BYTES_MAX: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::{Duration, TcpStream, TokioTcpStream, net, sockopt};

    #[test]
    fn the_kernel_gets_the_keep_alive_of_a_stream() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        runtime.block_on(async {
            let listener = net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let stream =
                TokioTcpStream::new(net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let idle_time = || {
                stream
                    .socket
                    .with(|it| Ok(sockopt::socket_keepalive(it)?.then_some(sockopt::tcp_keepidle(it)?)))
                    .unwrap()
            };
            assert_eq!(idle_time(), None);
            stream.set_keep_alive(Some(Duration::from_secs(60)));
            assert_eq!(idle_time(), Some(Duration::from_secs(30)));
            stream.set_keep_alive(None);
            assert_eq!(idle_time(), None);
        });
    }
}
