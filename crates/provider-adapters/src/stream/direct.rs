//! Both sides of a stream that has `poll_recv` and `poll_send`.
//!
//! They keep the stream's methods as function pointers, because the traits of a `PollStream<S>` have no bound on `S`.

use std::io::{self, IoSlice};
use std::task::{Context, Poll, Waker, ready};

use samestep_provider_traits::{IoBufMut, TcpStream};

use super::writing::{Failure, ShutdownFuture, already_shut_down};
use crate::lent::Lent;

type Count = Poll<io::Result<usize>>;

/// The receiving side.
pub(super) struct DirectReading<S> {
    to_reader: fn(&S, &mut Context<'_>, &mut Lent) -> Count,
    to_buffer: fn(&S, &mut Context<'_>, &mut Vec<u8>) -> Count,
    /// Only a reader that asks for a buffer gets one. It is freed when the reader has to wait.
    buffer: Vec<u8>,
    buffer_bytes: usize,
    consumed: usize,
}

/// The sending side.
pub(super) struct DirectWriting<S> {
    send: fn(&S, &mut Context<'_>, &[IoSlice<'_>]) -> Count,
    #[cfg(feature = "hyper")]
    queue: fn(&S, &[IoSlice<'_>]) -> bool,
    /// The socket may not have the last bytes yet.
    pub(super) has_queued: bool,
    begin_shutdown: fn(&S) -> ShutdownFuture,
    is_shut: bool,
    /// The shutdown while it is in flight.
    shutdown: Option<ShutdownFuture>,
    failure: Option<Box<Failure>>,
}

impl<S> DirectReading<S> {
    /// Returns `None` if the stream has no `poll_recv`.
    pub(super) fn new(stream: &S, buffer_bytes: usize) -> Option<Self>
    where
        S: TcpStream,
    {
        let mut buffer = Vec::new();
        let _nothing = stream.poll_recv(&mut Context::from_waker(Waker::noop()), &mut buffer)?;
        Some(Self { to_reader: receive, to_buffer: receive, buffer, buffer_bytes, consumed: 0 })
    }

    /// Whether all received bytes were consumed.
    pub(super) fn is_empty(&self) -> bool {
        self.consumed == self.buffer.len()
    }

    /// Receives past the buffer, which must be [empty](Self::is_empty).
    pub(super) fn poll_read(&mut self, stream: &S, cx: &mut Context<'_>, buf: &mut Lent) -> Count {
        (self.buffer, self.consumed) = (Vec::new(), 0);
        (self.to_reader)(stream, cx, buf)
    }

    pub(super) fn poll_fill(&mut self, stream: &S, cx: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        if self.is_empty() {
            let mut buffer = std::mem::take(&mut self.buffer);
            self.consumed = 0;
            buffer.clear();
            buffer.reserve_exact(self.buffer_bytes);
            ready!((self.to_buffer)(stream, cx, &mut buffer))?;
            self.buffer = buffer;
        }
        Poll::Ready(Ok(&self.buffer[self.consumed..]))
    }

    /// # Panics
    ///
    /// If fewer than `count` bytes are available.
    pub(super) fn consume(&mut self, count: usize) {
        let rest = self.buffer.len() - self.consumed;
        assert!(count <= rest, "`consume` was called with {count} bytes, but only {rest} are buffered");
        self.consumed += count;
    }
}

impl<S> DirectWriting<S> {
    /// Returns `None` if the stream has no `poll_send`.
    pub(super) fn new(stream: &S) -> Option<Self>
    where
        S: TcpStream,
    {
        let _nothing = stream.poll_send(&mut Context::from_waker(Waker::noop()), &[])?;
        Some(Self {
            send: |stream, cx, slices| stream.poll_send(cx, slices).expect("`poll_send` must stay available"),
            #[cfg(feature = "hyper")]
            queue: S::queue_send,
            has_queued: false,
            begin_shutdown: |stream| Box::pin(stream.shutdown()),
            is_shut: false,
            shutdown: None,
            failure: None,
        })
    }

    pub(super) fn poll_write(&mut self, stream: &S, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Count {
        if self.is_shut {
            return Poll::Ready(Err(already_shut_down()));
        }
        self.poll_send(stream, cx, slices)
    }

    /// Returns whether the stream has taken all bytes.
    #[cfg(feature = "hyper")]
    pub(super) fn queue(&mut self, stream: &S, slices: &[IoSlice<'_>]) -> bool {
        let is_queued = !self.is_shut && self.failure.is_none() && (self.queue)(stream, slices);
        self.has_queued |= is_queued;
        is_queued
    }

    pub(super) fn poll_flush(&mut self, stream: &S, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_queued {
            ready!(self.poll_send(stream, cx, &[]))?;
            self.has_queued = false;
        }
        Poll::Ready(self.check())
    }

    fn poll_send(&mut self, stream: &S, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Count {
        self.check()?;
        (self.send)(stream, cx, slices)
            .map_err(|error| self.failure.insert(Box::new(Failure::new(error))).report())
    }

    /// Returns the error of an earlier send.
    fn check(&mut self) -> io::Result<()> {
        self.failure.as_mut().map_or(Ok(()), |failure| Err(failure.report()))
    }

    pub(super) fn poll_shutdown(&mut self, stream: &S, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(stream, cx))?;
        if !std::mem::replace(&mut self.is_shut, true) {
            self.shutdown = Some((self.begin_shutdown)(stream));
        }
        let Some(shutdown) = &mut self.shutdown else { return Poll::Ready(Ok(())) };
        let outcome = ready!(shutdown.as_mut().poll(cx));
        self.shutdown = None;
        Poll::Ready(outcome)
    }
}

fn receive<S: TcpStream, B: IoBufMut>(stream: &S, cx: &mut Context<'_>, buf: &mut B) -> Count {
    stream.poll_recv(cx, buf).expect("`poll_recv` must stay available")
}
