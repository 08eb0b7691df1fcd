//! The stream that hyper sees.
//!
//! After an upgrade, hyper passes the stream to a task that may run on any thread, but a provider's stream belongs to
//! one. So the task of the connection keeps an [`Owner`], with which it replaces the transport under the [`Socket`].

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::TcpStream;
use send_wrapper::SendWrapper;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::activity::Activity;
use super::lock;
use crate::PollStream;

/// hyper's handle of a connection.
pub(super) struct Socket<S>(Arc<Mutex<Shared<S>>>);

/// The handle of the connection's task. Its drop closes the connection.
pub(super) struct Owner<S>(Arc<Mutex<Shared<S>>>);

pub(super) trait Io: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

struct Shared<S> {
    transport: Transport<S>,
    activity: Arc<Activity>,
    is_socket_dropped: bool,
    /// The waker of each [`Waiter`].
    wakers: [Option<Waker>; 3],
}

enum Transport<S> {
    Local(SendWrapper<PollStream<S>>),
    /// The owner has taken the local stream, and prepares its replacement.
    Moving,
    Upgraded(Box<dyn Io + Send>),
    Closed,
}

#[derive(Clone, Copy)]
enum Waiter {
    Reader,
    Writer,
    Owner,
}

pub(super) fn socket<S: TcpStream>(stream: S, activity: Arc<Activity>) -> (Socket<S>, Owner<S>) {
    let transport = Transport::Local(SendWrapper::new(PollStream::new(stream)));
    let shared = Shared { transport, activity, is_socket_dropped: false, wakers: Default::default() };
    let shared = Arc::new(Mutex::new(shared));
    (Socket(Arc::clone(&shared)), Owner(shared))
}

impl<S> Owner<S> {
    /// If hyper has passed its handle on, takes the stream from it. Call this once, when hyper is done.
    pub(super) fn take_upgraded(&self) -> Option<PollStream<S>> {
        if lock(&self.0).is_socket_dropped {
            return None;
        }
        let Transport::Local(stream) = self.replace(Transport::Moving) else {
            unreachable!("a connection is upgraded only once")
        };
        Some(stream.take())
    }

    /// Lets the socket use `io`, and closes that when the socket is dropped.
    pub(super) async fn lend(&self, io: impl Io + Send + 'static) {
        self.replace(Transport::Upgraded(Box::new(io)));
        poll_fn(|cx| {
            let mut shared = lock(&self.0);
            if shared.is_socket_dropped {
                return Poll::Ready(());
            }
            shared.keep(Waiter::Owner, cx.waker());
            Poll::Pending
        })
        .await;
        self.replace(Transport::Closed);
    }

    fn replace(&self, transport: Transport<S>) -> Transport<S> {
        let mut shared = lock(&self.0);
        let former = mem::replace(&mut shared.transport, transport);
        let wakers = mem::take(&mut shared.wakers);
        drop(shared);
        wakers.into_iter().flatten().for_each(Waker::wake);
        former
    }
}

impl<S> Drop for Owner<S> {
    /// This also frees a local stream on its own thread.
    fn drop(&mut self) {
        self.replace(Transport::Closed);
    }
}

impl<S: 'static> Shared<S> {
    /// Polls the current transport. Returns `None` if the owner has closed the connection.
    fn poll<T>(
        &mut self,
        waiter: Waiter,
        cx: &mut Context<'_>,
        call: impl FnOnce(Pin<&mut (dyn Io + 'static)>, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<Option<T>> {
        let polled = match &mut self.transport {
            Transport::Local(stream) if stream.valid() => return call(Pin::new(&mut **stream), cx).map(Some),
            Transport::Local(_) | Transport::Moving => Poll::Pending,
            Transport::Upgraded(io) => call(Pin::new(&mut **io), cx).map(Some),
            Transport::Closed => Poll::Ready(None),
        };
        if polled.is_pending() {
            self.keep(waiter, cx.waker());
        }
        polled
    }
}

impl<S> Shared<S> {
    fn local(&mut self) -> Option<&mut PollStream<S>> {
        match &mut self.transport {
            Transport::Local(stream) if stream.valid() => Some(stream),
            _ => None,
        }
    }

    fn keep(&mut self, waiter: Waiter, waker: &Waker) {
        match &mut self.wakers[waiter as usize] {
            Some(kept) => kept.clone_from(waker),
            empty => *empty = Some(waker.clone()),
        }
    }
}

impl<S> Drop for Socket<S> {
    fn drop(&mut self) {
        let mut shared = lock(&self.0);
        shared.is_socket_dropped = true;
        let owner = shared.wakers[Waiter::Owner as usize].take();
        drop(shared);
        owner.into_iter().for_each(Waker::wake);
    }
}

impl<S: 'static> AsyncRead for Socket<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = lock(&self.0).poll(Waiter::Reader, cx, |io, cx| io.poll_read(cx, buf));
        read.map(|read| read.unwrap_or(Ok(())))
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
        let mut shared = lock(&self.0);
        let Some(stream) = shared.local() else {
            let written = shared.poll(Waiter::Writer, cx, |io, cx| io.poll_write_vectored(cx, slices));
            return written.map(unless_closed);
        };
        let written = hyper::rt::Write::poll_write_vectored(Pin::new(&mut *stream), cx, slices);
        let is_blocked = written.is_pending() || stream.has_queued();
        shared.activity.note_write(is_blocked);
        written
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = lock(&self.0);
        let has_queued = shared.local().is_some_and(|stream| stream.has_queued());
        let flushed = shared.poll(Waiter::Writer, cx, AsyncWrite::poll_flush);
        if has_queued {
            shared.activity.note_write(flushed.is_pending());
        }
        flushed.map(unless_closed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        lock(&self.0).poll(Waiter::Writer, cx, AsyncWrite::poll_shutdown).map(unless_closed)
    }
}

fn unless_closed<T>(result: Option<io::Result<T>>) -> io::Result<T> {
    result
        .unwrap_or_else(|| Err(io::Error::new(ErrorKind::BrokenPipe, "the server has closed the connection")))
}
