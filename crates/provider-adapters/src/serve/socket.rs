//! The stream that hyper sees.
//!
//! After an upgrade, hyper hands the stream to a task that may run on any thread, but a provider's stream belongs to
//! one. So the task of the connection takes the stream back, leaves a pipe in its place, and relays between the two.

use std::future::{Future, pending};
use std::io::{self, IoSlice};
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use samestep_provider_traits::TcpStream;
use send_wrapper::SendWrapper;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, copy, duplex, split};
use tokio::sync::oneshot;

use super::unless_interrupted;
use crate::PollStream;

/// A connection. The task of the connection has one handle, and hyper has the other.
pub(super) struct Socket<S>(Arc<Mutex<Transport<S>>>);

enum Transport<S> {
    /// With the wakers of other threads, which wait for the pipe.
    Local(SendWrapper<PollStream<S>>, Vec<Waker>),
    Piped {
        pipe: DuplexStream,
        /// Its drop shows the relay that the handler has dropped the connection.
        _in_use: oneshot::Sender<()>,
    },
}

trait Io: AsyncRead + AsyncWrite + Unpin {
    /// See [`PollStream::poll_batch`].
    fn poll_batch(&self, _: &Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

impl Io for DuplexStream {}

impl<S> Io for PollStream<S> {
    fn poll_batch(&self, cx: &Context<'_>) -> Poll<()> {
        Self::poll_batch(self, cx)
    }
}

impl<S: TcpStream> Socket<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(Transport::Local(SendWrapper::new(PollStream::new(stream)), Vec::new()))))
    }

    /// If hyper has passed its handle on, returns the future that relays the bytes. Call this when hyper is done.
    pub(super) fn into_relay(self) -> Option<impl Future<Output = ()>> {
        // If the other handle is gone, this one frees the stream here, on its own thread.
        let this = Self(Arc::try_unwrap(self.0).err()?);
        let ((pipe, own_end), (in_use, dropped)) = (duplex(PIPE_BYTES), oneshot::channel());
        let local = mem::replace(&mut *this.lock(), Transport::Piped { pipe, _in_use: in_use });
        let Transport::Local(stream, waiting) = local else {
            unreachable!("a connection is upgraded only once")
        };
        waiting.into_iter().for_each(Waker::wake);
        let ((mut from_peer, mut to_peer), (mut from_handler, mut to_handler)) =
            (split(stream.take()), split(own_end));
        Some(async move {
            let outbound = async {
                copy(&mut from_handler, &mut to_peer).await?;
                to_peer.shutdown().await?;
                // The handler may still read.
                let _ = dropped.await;
                io::Result::Ok(())
            };
            let inbound = async {
                // After an error, the handler sees the end of the stream, and its next write ends the relay.
                let _ = copy(&mut from_peer, &mut to_handler).await;
                let _ = to_handler.shutdown().await;
                pending::<()>().await;
            };
            unless_interrupted(outbound, inbound).await;
        })
    }
}

impl<S: 'static> Socket<S> {
    fn lock(&self) -> MutexGuard<'_, Transport<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        call: impl FnOnce(Pin<&mut (dyn Io + 'static)>, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        match &mut *self.lock() {
            Transport::Local(stream, waiting) if !stream.valid() => {
                waiting.push(cx.waker().clone());
                Poll::Pending
            }
            Transport::Local(stream, _) => call(Pin::new(&mut **stream), cx),
            Transport::Piped { pipe, .. } => call(Pin::new(pipe), cx),
        }
    }
}

impl<S> Clone for Socket<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: 'static> AsyncRead for Socket<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, |io, cx| io.poll_read(cx, buf))
    }
}

impl<S: 'static> AsyncWrite for Socket<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, |io, cx| {
            ready!(io.poll_batch(cx));
            io.poll_write_vectored(cx, slices)
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, AsyncWrite::poll_shutdown)
    }
}

/// The most bytes that wait in each direction between the handler and the relay.
const PIPE_BYTES: usize = 64 * 1024;
