//! Copies bytes between an upgraded stream that cannot leave its thread, and a handler on any thread.

use std::future::pending;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use samestep_provider_traits::{TcpStream, TimeProvider};
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, copy, duplex, split,
};

use super::socket::Owner;
use super::{GRACE, lock, unless_interrupted};
use crate::PollStream;

/// The handler's end. A flush waits for the relay, so a drop loses no flushed byte.
struct Pipe {
    duplex: DuplexStream,
    unsent: Arc<Mutex<Unsent>>,
}

/// The bytes that the handler has written and the stream has not taken.
#[derive(Default)]
struct Unsent {
    bytes: usize,
    flusher: Option<Waker>,
}

/// Relays until the handler has dropped its socket, or a send fails.
pub(super) async fn relay<S: TcpStream>(stream: PollStream<S>, owner: &Owner<S>, time: &impl TimeProvider) {
    let (handler_end, own_end) = duplex(PIPE_BYTES);
    let unsent = Arc::new(Mutex::new(Unsent::default()));
    let (mut from_peer, mut to_peer) = split(stream);
    let (mut from_handler, mut to_handler) = split(own_end);
    let mut sent = pin!(async {
        let mut buf = vec![0; COPY_BYTES];
        while let count @ 1.. = from_handler.read(&mut buf).await? {
            to_peer.write_all(&buf[..count]).await?;
            to_peer.flush().await?;
            let flusher = lock(&unsent).note_sent(count);
            flusher.into_iter().for_each(Waker::wake);
        }
        to_peer.shutdown().await
    });
    let mut dropped = pin!(owner.lend(Pipe { duplex: handler_end, unsent: Arc::clone(&unsent) }));
    let outbound = async {
        match unless_interrupted(sent.as_mut(), dropped.as_mut()).await {
            // The handler may still read.
            Some(Ok(())) => dropped.await,
            Some(Err(_)) => {}
            // Only bytes without a flush are left. They must not keep the socket of a stalled client open.
            None => _ = time.timeout(GRACE, sent).await,
        }
    };
    let inbound = async {
        // After an error, the handler sees the end of the stream, and its next write ends the relay.
        let _ = copy(&mut from_peer, &mut to_handler).await;
        let _ = to_handler.shutdown().await;
        pending::<()>().await;
    };
    unless_interrupted(outbound, inbound).await;
}

impl Unsent {
    /// Returns the waker of a flush that is now complete.
    fn note_sent(&mut self, count: usize) -> Option<Waker> {
        self.bytes -= count;
        self.flusher.take_if(|_| self.bytes == 0)
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.duplex).poll_read(cx, buf)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        // The lock keeps the relay from subtracting these bytes before they are added.
        let mut unsent = lock(&this.unsent);
        let count = ready!(Pin::new(&mut this.duplex).poll_write(cx, bytes))?;
        unsent.bytes += count;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut unsent = lock(&self.unsent);
        if unsent.bytes == 0 {
            return Poll::Ready(Ok(()));
        }
        unsent.flusher = Some(cx.waker().clone());
        Poll::Pending
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.duplex).poll_shutdown(cx)
    }
}

/// The most bytes that wait in each direction between the handler and the relay.
const PIPE_BYTES: usize = 64 * 1024;
const COPY_BYTES: usize = 16 * 1024;
