//! The futures of `read` and `write_all`.
//!
//! The task of each idle connection has space for the larger of them. As `async` blocks they would be several times as
//! large.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use samestep_provider_traits::{BufResult, IoBuf, IoBufMut};

use super::UringStream;
use super::waiters::Slot;
use crate::base::budget;

/// A read. It releases its handle when it completes.
pub(super) struct Read<B>(Option<(Reader, B)>);

/// A handle, and its slot among the stream's waiters once it had to wait.
struct Reader {
    stream: UringStream,
    slot: Option<Slot>,
}

/// A write of a whole buffer.
pub(super) enum WriteAll<B> {
    New(UringStream, B),
    /// One direct call did not send all bytes.
    ByRing(Pin<Box<dyn Future<Output = BufResult<(), B>>>>),
    Ended,
}

// Neither future pins its buffer.
impl<B> Unpin for Read<B> {}
impl<B> Unpin for WriteAll<B> {}

impl<B> Read<B> {
    pub(super) fn new(stream: UringStream, buf: B) -> Self {
        Self(Some((Reader { stream, slot: None }, buf)))
    }
}

impl<B: IoBufMut> Future for Read<B> {
    type Output = BufResult<usize, B>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let (reader, buf) = self.0.as_mut().expect("a read was polled after its end");
        let state = reader.stream.state();
        ready!(if buf.bytes_total() == 0 { budget::poll_spend(cx) } else { state.poll_read_budget(cx) });
        let Some(count) = state.try_read(buf) else {
            state.receiving.waiters.register(&mut reader.slot, cx.waker());
            return Poll::Pending;
        };
        let (_, buf) = self.0.take().expect("the read must still have its buffer");
        Poll::Ready((count, buf))
    }
}

impl Drop for Reader {
    #[inline]
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            self.stream.state().receiving.waiters.remove(slot);
        }
    }
}

impl<B: IoBuf> Future for WriteAll<B> {
    type Output = BufResult<(), B>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut rest = match std::mem::replace(&mut *self, Self::Ended) {
            Self::New(stream, buf) => match stream.state().try_send(buf.as_bytes()).unwrap_or(Ok(0)) {
                Ok(sent @ 1..) if sent == buf.bytes_init() => return Poll::Ready((Ok(()), buf)),
                Ok(sent) => Box::pin(send_rest(stream, buf, sent)),
                Err(error) => return Poll::Ready((Err(error), buf)),
            },
            Self::ByRing(rest) => rest,
            Self::Ended => panic!("a write was polled after its end"),
        };
        let polled = rest.as_mut().poll(cx);
        if polled.is_pending() {
            *self = Self::ByRing(rest);
        }
        polled
    }
}

/// Sends the bytes of `buf` after the first `sent`, through the ring.
async fn send_rest<B: IoBuf>(stream: UringStream, mut buf: B, mut sent: usize) -> BufResult<(), B> {
    let total = buf.bytes_init();
    if total == 0 {
        budget::charge().await;
    }
    while sent < total {
        let (count, rest) = stream.state().send_by_ring(buf.slice(sent..total)).await;
        buf = rest.into_inner();
        match count {
            Ok(0) => return (Err(io::Error::from(ErrorKind::WriteZero)), buf),
            Ok(count) => sent += count,
            Err(error) => return (Err(error), buf),
        }
    }
    (Ok(()), buf)
}
