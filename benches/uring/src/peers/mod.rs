//! The interface through which rows use a runtime, and one file per runtime.

/// The buffer part of [`Peer`], for runtimes that bring no buffers for direct files.
#[cfg(feature = "peers")]
macro_rules! buffers_of_pages {
    ($file:ty) => {
        type Buf = Pages;

        fn buf(&self, _: &$file, len: usize) -> Pages {
            Pages::new(len)
        }

        fn bytes(buf: &Pages) -> &[u8] {
            buf.bytes()
        }

        fn bytes_mut(buf: &mut Pages) -> &mut [u8] {
            buf.bytes_mut()
        }
    };
}

/// The channel part of [`Peer`], for channels that need no set-up on their thread. Runtimes without channels use
/// tokio's, which work with any waker.
macro_rules! channels {
    ($sender:ty, $receiver:ty, $channel:expr) => {
        type Tx = $sender;
        type Rx = $receiver;
        type Sender = $sender;
        type Receiver = $receiver;

        fn channel() -> (Self::Tx, Self::Rx) {
            $channel
        }

        async fn connect(tx: Self::Tx, rx: Self::Rx) -> (Self::Sender, Self::Receiver) {
            (tx, rx)
        }

        async fn send(sender: &mut Self::Sender, value: u64) {
            sender.send(value).await.expect("the other end is there");
        }

        async fn receive(receiver: &mut Self::Receiver) -> Option<u64> {
            receiver.recv().await
        }
    };
}

#[cfg(feature = "peers")]
mod compio;
pub(crate) mod fio;
#[cfg(feature = "peers")]
pub(crate) mod glommio;
#[cfg(feature = "peers")]
mod monoio;
pub(crate) mod ours;
#[cfg(feature = "peers")]
mod tokio;
#[cfg(feature = "peers")]
mod tokio_uring;

use std::fmt::Debug;
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

pub(crate) use self::ours::Ours;
#[cfg(feature = "peers")]
pub(crate) use self::{
    compio::Compio, glommio::Glommio, monoio::Monoio, tokio::Tokio, tokio_uring::TokioUring,
};

/// A handle to a runtime. Each row is written once over this trait. Each runtime implements it as its users would write
/// the code. Errors panic, because a measurement runs in its own process.
pub(crate) trait Peer: Clone + 'static {
    /// The handle of a task that returns a number.
    type Join: Future<Output = u64>;
    type File: Clone + 'static;
    /// A buffer for direct reads and writes.
    type Buf: 'static;
    type Listener: 'static;
    type Stream: 'static;
    /// The ends of a channel between threads, before and after they are connected on their thread.
    type Tx: Send + 'static;
    type Rx: Send + 'static;
    type Sender: 'static;
    type Receiver: 'static;

    /// Creates a runtime on this thread and runs `work` on it.
    fn run<F>(setup: Setup, work: impl FnOnce(Self) -> F) -> F::Output
    where
        F: Future + 'static,
        F::Output: 'static;

    fn spawn(&self, future: impl Future<Output = u64> + 'static) -> Self::Join;

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + 'static;

    /// Opens an existing file for reading and writing.
    async fn open(&self, path: &Path, access: Access) -> Self::File;

    fn buf(&self, file: &Self::File, len: usize) -> Self::Buf;

    fn bytes(buf: &Self::Buf) -> &[u8];

    /// The bytes of a buffer, to fill it before a write.
    fn bytes_mut(buf: &mut Self::Buf) -> &mut [u8];

    /// Reads into the buffer at `offset`, and returns the number of bytes.
    async fn read(&self, file: &Self::File, buf: Self::Buf, offset: u64) -> (usize, Self::Buf);

    async fn write(&self, file: &Self::File, buf: Self::Buf, offset: u64) -> (usize, Self::Buf);

    async fn sync(&self, file: &Self::File);

    /// Writes the buffer and makes its bytes durable.
    async fn write_and_sync(&self, file: &Self::File, buf: Self::Buf, offset: u64) -> (usize, Self::Buf) {
        let written = self.write(file, buf, offset).await;
        self.sync(file).await;
        written
    }

    /// Listens on a free loopback port and returns the port.
    async fn bind(&self) -> (Self::Listener, u16);

    async fn accept(&self, listener: &Self::Listener) -> Self::Stream;

    /// Echoes all bytes until the peer closes the stream, and returns their number.
    fn echo(&self, stream: Self::Stream) -> impl Future<Output = u64> + 'static;

    fn channel() -> (Self::Tx, Self::Rx);

    async fn connect(tx: Self::Tx, rx: Self::Rx) -> (Self::Sender, Self::Receiver);

    async fn send(sender: &mut Self::Sender, value: u64);

    async fn receive(receiver: &mut Self::Receiver) -> Option<u64>;

    /// Number of `io_uring_enter` calls so far, if the runtime counts them.
    fn enters(&self) -> Option<u64> {
        None
    }

    /// Number of operations on the ring so far, if the runtime counts them.
    fn operations(&self) -> Option<u64> {
        None
    }
}

/// The handle of a task, for runtimes that report a cancelled task as an error.
pub(crate) struct Join<H>(H);

impl<H, E> Future for Join<H>
where
    H: Future<Output = Result<u64, E>> + Unpin,
    E: Debug,
{
    type Output = u64;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<u64> {
        Pin::new(&mut self.0).poll(cx).map(|ended| ended.expect("it is not cancelled"))
    }
}

/// The settings of a runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setup {
    /// Default settings, without timers if they are optional.
    Plain,
    /// Default settings, with timers.
    Timers,
    /// Our runtime, with a longer slack of timers.
    CoarseTimers,
    /// Default settings, with a pool for blocking jobs if that is optional.
    #[cfg_attr(not(feature = "peers"), expect(dead_code, reason = "only a peer needs it"))]
    Pool,
    /// Our runtime, on its threads driver.
    Threads,
    /// Pinned to this core. Spins for a millisecond before it sleeps, if the runtime can.
    Spinning(usize),
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Through the page cache, or for a device.
    Cached,
    /// With `O_DIRECT`.
    Direct,
}

/// How long runtimes that can spin do so before they sleep.
pub(crate) const SPIN: Duration = Duration::from_millis(1);
/// `O_DIRECT`, in the type that the standard library takes.
#[cfg(feature = "peers")]
pub(crate) const DIRECT: i32 = rustix::fs::OFlags::DIRECT.bits().cast_signed();
/// Size of a request, and of a connection's buffer.
pub(crate) const ECHO_BYTES: usize = 64;
/// Capacity of a channel between threads, in values.
pub(crate) const CHANNEL_VALUES: usize = 64;
