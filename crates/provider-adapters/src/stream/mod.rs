//! A stream for traits whose buffers are borrowed during a poll.

mod direct;
mod reading;
#[cfg(test)]
mod tests;
mod writing;

use std::fmt;
use std::io;
use std::task::{Context, Poll, ready};

use samestep_provider_traits::{IoBufMut, TcpStream};

use crate::lent::Lent;
use direct::{DirectReading, DirectWriting};
use reading::Reading;
use writing::Writing;

/// Wraps a [`TcpStream`] to implement the I/O traits of tokio, futures or hyper. Enable feature `tokio-io`,
/// `futures-io` or `hyper`.
///
/// If the stream supports [`poll_send`](TcpStream::poll_send), as those of all providers in this project do,
/// a write passes its bytes straight to the socket. Those bytes need no flush, and are delivered even if the
/// stream is dropped. If the stream supports [`poll_recv`](TcpStream::poll_recv), as on uring-rt and tokio, a
/// read fills the caller's buffer. An idle `PollStream` then holds no buffer. Through hyper's trait, a short
/// reply may be [queued](TcpStream::queue_send) until the next flush.
///
/// Otherwise bytes are copied through internal buffers, one for reading and two for writing:
///
/// - Reads prefetch data, up to the size of the read buffer.
/// - A write copies bytes into the free space of the buffer, and starts to send them immediately. Later
///   polls, including polls for reading, send the rest. **Flush** before you drop the value: if unsent bytes
///   remain, the drop resets the connection.
///
/// Cancelling a read loses no data. After a send fails, every later write, flush and shutdown fails.
pub struct PollStream<S> {
    stream: S,
    reading: Mode<DirectReading<S>, Reading>,
    writing: Mode<DirectWriting<S>, Writing>,
    poll_budget: fn(&S, &mut Context<'_>) -> Poll<()>,
    /// Whether the last call moved no byte. Such a call may not reach the stream, so the next one spends budget here.
    may_spin: bool,
}

enum Mode<D, B> {
    Direct(D),
    Buffered(Box<B>),
}

// Everything that is pinned is in a box of its own.
impl<S> Unpin for PollStream<S> {}

impl<S: TcpStream> PollStream<S> {
    /// Wraps `stream`, with buffers of 16 KiB if the stream needs buffering.
    pub fn new(stream: S) -> Self {
        Self::with_buffer_bytes(stream, BUFFER_BYTES)
    }

    /// Wraps `stream`, with buffers of `buffer_bytes` if the stream needs buffering.
    ///
    /// # Panics
    ///
    /// If `buffer_bytes` is zero.
    pub fn with_buffer_bytes(stream: S, buffer_bytes: usize) -> Self {
        assert!(buffer_bytes > 0, "buffer_bytes must be at least 1");
        let reading = DirectReading::new(&stream, buffer_bytes)
            .map_or_else(|| Mode::Buffered(Box::new(Reading::new(&stream, buffer_bytes))), Mode::Direct);
        let writing = DirectWriting::new(&stream)
            .map_or_else(|| Mode::Buffered(Box::new(Writing::new(&stream, buffer_bytes))), Mode::Direct);
        Self { stream, reading, writing, poll_budget: S::poll_budget, may_spin: false }
    }

    /// The wrapped stream. Do not read from it directly: the `PollStream` would miss those bytes, and may already have
    /// buffered earlier ones.
    pub fn stream(&self) -> &S {
        &self.stream
    }
}

impl<S> PollStream<S> {
    /// Fills the front of `buf`, and returns the number of bytes.
    pub(crate) fn poll_read_into(&mut self, cx: &mut Context<'_>, buf: &mut Lent) -> Poll<io::Result<usize>> {
        if buf.bytes_total() == 0 {
            ready!(self.poll_spin(cx));
            self.may_spin = true;
            return Poll::Ready(Ok(0));
        }
        if let (Mode::Direct(reading), Mode::Direct(_)) = (&mut self.reading, &self.writing)
            && reading.is_empty()
        {
            return reading.poll_read(&self.stream, cx, buf);
        }
        let count = buf.fill_from(ready!(self.poll_fill(cx))?);
        self.consume(count);
        Poll::Ready(Ok(count))
    }

    /// Bytes that were received and not yet consumed. Empty at the end of the stream.
    pub(crate) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        ready!(self.poll_spin(cx));
        if let Mode::Buffered(writing) = &mut self.writing {
            writing.send_for_writer(cx);
        }
        let filled = match &mut self.reading {
            Mode::Direct(reading) => reading.poll_fill(&self.stream, cx),
            Mode::Buffered(reading) => reading.poll_fill(cx),
        };
        if let (Poll::Ready(_), Mode::Buffered(writing)) = (&filled, &mut self.writing) {
            writing.clear_reader();
        }
        self.may_spin = filled.is_ready();
        filled
    }

    /// Marks the first `count` bytes as read.
    pub(crate) fn consume(&mut self, count: usize) {
        self.may_spin &= count == 0;
        match &mut self.reading {
            Mode::Direct(reading) => reading.consume(count),
            Mode::Buffered(reading) => reading.consume(count),
        }
    }

    /// [Queues](TcpStream::queue_send) a reply if the stream takes it, and returns its length. Only hyper gets this,
    /// because it always flushes.
    #[cfg(feature = "hyper")]
    pub(crate) fn queue(&mut self, slices: &[io::IoSlice<'_>]) -> Option<usize> {
        let Mode::Direct(writing) = &mut self.writing else { return None };
        let len =
            writing.queue(&self.stream, slices).then(|| slices.iter().map(|slice| slice.len()).sum())?;
        self.may_spin = false;
        Some(len)
    }

    /// Whether a queued reply was not flushed yet.
    #[cfg(feature = "serve")]
    pub(crate) fn has_queued(&self) -> bool {
        matches!(&self.writing, Mode::Direct(writing) if writing.has_queued)
    }

    /// Takes bytes while the buffer has capacity. Returns their number, which is at least one unless `bytes` is empty.
    pub(crate) fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    /// The same as [`Self::poll_write`], for several slices in order.
    pub(crate) fn poll_write_vectored(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_spin(cx));
        let written = match &mut self.writing {
            Mode::Direct(writing) => writing.poll_write(&self.stream, cx, slices),
            Mode::Buffered(writing) => writing.poll_write(cx, &mut slices.iter().map(|slice| &**slice)),
        };
        self.may_spin = matches!(written, Poll::Ready(Ok(0) | Err(_)));
        written
    }

    /// Waits until the stream has all written bytes.
    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_spin(cx));
        let flushed = match &mut self.writing {
            Mode::Direct(writing) => writing.poll_flush(&self.stream, cx),
            Mode::Buffered(writing) => writing.poll_flush(cx),
        };
        self.may_spin = flushed.is_ready();
        flushed
    }

    /// Flushes, and then ends the stream.
    pub(crate) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_spin(cx));
        let shut = match &mut self.writing {
            Mode::Direct(writing) => writing.poll_shutdown(&self.stream, cx),
            Mode::Buffered(writing) => writing.poll_shutdown(cx),
        };
        self.may_spin = shut.is_ready();
        shut
    }

    /// Spends budget if the last call moved no byte. A call yields at most once.
    fn poll_spin(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if std::mem::take(&mut self.may_spin) {
            (self.poll_budget)(&self.stream, cx)
        } else {
            Poll::Ready(())
        }
    }
}

impl<S: fmt::Debug> fmt::Debug for PollStream<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PollStream").field("stream", &self.stream).finish_non_exhaustive()
    }
}

/// The largest message of common protocols (a TLS record), and a few network packets.
const BUFFER_BYTES: usize = 16 * 1024;
