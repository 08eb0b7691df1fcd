//! hyper's runtime traits.

#![expect(
    clippy::disallowed_types,
    reason = "hyper's timer trait uses `Instant`; here, each is a fixed instant plus the provider's time"
)]

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Executor, Read, ReadBufCursor, Sleep, Timer, Write};
use samestep_provider_traits::{TaskProvider, TimeProvider};
use send_wrapper::SendWrapper;

use crate::{PollStream, lent};

impl<S> Read for PollStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        lent::to_hyper(buf, |buf| self.poll_read_into(cx, buf))
    }
}

impl<S> Write for PollStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Write::poll_write_vectored(self, cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.queue(slices).map_or_else(|| this.poll_write_vectored(cx, slices), |len| Poll::Ready(Ok(len)))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_shutdown(cx)
    }
}

impl<S: 'static> PollStream<S> {
    /// Makes the stream `Send`, which hyper's `with_upgrades` requires. Keep the upgraded connection on this
    /// thread: the stream panics if another thread uses or drops it.
    ///
    /// The upgraded connection still queues short writes, so flush it before you drop it. If the socket's
    /// send buffer is too full for a queued write when the connection is dropped, the connection is reset.
    /// The reset also discards earlier bytes that are not sent yet.
    pub fn into_send(self) -> impl Read + Write + Send + Unpin + 'static {
        OnThread(SendWrapper::new(self))
    }
}

struct OnThread<S>(SendWrapper<PollStream<S>>);

impl<S> Read for OnThread<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_read(cx, buf)
    }
}

impl<S> Write for OnThread<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Write::poll_write(Pin::new(&mut *self.0), cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Write::poll_write_vectored(Pin::new(&mut *self.0), cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        (*self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        (*self.0).poll_shutdown(cx)
    }
}

impl<S> Unpin for OnThread<S> {}

/// Runs hyper's tasks on a [`TaskProvider`]. Each task is named `hyper`.
///
/// ```
/// use std::time::Duration;
///
/// use hyper::rt::{Executor, Timer};
/// use samestep_provider_adapters::{HyperExecutor, HyperTimer};
/// use samestep_provider_traits::Providers;
/// use samestep_tokio_providers::{TokioProviders, TokioRuntime};
///
/// let world = TokioProviders::new(".", 7);
/// let executor = HyperExecutor::new(world.task().clone());
/// let timer = HyperTimer::new(world.time().clone());
/// // hyper's connection builders take both, and call them like this.
/// TokioRuntime::new()?.block_on(async {
///     executor.execute(async { println!("in a task") });
///     timer.sleep(Duration::from_millis(1)).await;
/// });
/// # Ok::<_, std::io::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct HyperExecutor<T> {
    tasks: T,
}

impl<T: TaskProvider> HyperExecutor<T> {
    /// Creates an executor that spawns hyper's tasks on `tasks`.
    pub fn new(tasks: T) -> Self {
        Self { tasks }
    }
}

impl<T, F> Executor<F> for HyperExecutor<T>
where
    T: TaskProvider,
    F: Future + 'static,
    F::Output: 'static,
{
    fn execute(&self, future: F) {
        drop(self.tasks.spawn("hyper", future));
    }
}

/// Gives hyper the clock and the timers of a [`TimeProvider`].
///
/// hyper requires timers that are `Send`, and the timers of a `TimeProvider` are not. So the timer and its sleeps are
/// wrapped. They panic if they are used or dropped on a thread other than the one that created them.
///
/// hyper represents time as [`Instant`]. The timer reads one `Instant` when it is created and adds the provider's
/// time to it. So hyper's behaviour depends on the provider alone.
pub struct HyperTimer<T> {
    pub(crate) time: SendWrapper<T>,
    /// An instant and the provider's time at that instant.
    origin: (Instant, Duration),
}

impl<T: TimeProvider> HyperTimer<T> {
    /// Creates a timer that uses the clock and timers of `time`.
    #[expect(clippy::disallowed_methods, reason = "any instant will do: only differences to it are used")]
    pub fn new(time: T) -> Self {
        let origin = (Instant::now(), time.now());
        Self { time: SendWrapper::new(time), origin }
    }

    /// Converts `instant` to the provider's time. An instant before the origin has already passed.
    pub(crate) fn provider_time(&self, instant: Instant) -> Duration {
        self.origin.1.saturating_add(instant.saturating_duration_since(self.origin.0))
    }
}

impl<T: TimeProvider> Timer for HyperTimer<T> {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        // hyper's duration starts now, the provider's at the first poll.
        let deadline = self.time.now().saturating_add(duration);
        Box::pin(HyperSleep::new(self.time.sleep_until(deadline)))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(HyperSleep::new(self.time.sleep_until(self.provider_time(deadline))))
    }

    fn now(&self) -> Instant {
        let (instant, at) = self.origin;
        instant + (self.time.now() - at)
    }
}

impl<T: TimeProvider> Clone for HyperTimer<T> {
    fn clone(&self) -> Self {
        Self { time: SendWrapper::new((*self.time).clone()), origin: self.origin }
    }
}

impl<T> fmt::Debug for HyperTimer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HyperTimer").finish_non_exhaustive()
    }
}

/// A sleep of any provider. Boxed, because the wrapper cannot return a pinned reference to its contents.
pub(crate) struct HyperSleep {
    sleep: SendWrapper<Pin<Box<dyn Future<Output = ()>>>>,
}

impl HyperSleep {
    pub(crate) fn new(sleep: impl Future<Output = ()> + 'static) -> Self {
        Self { sleep: SendWrapper::new(Box::pin(sleep)) }
    }
}

impl Future for HyperSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.sleep.as_mut().poll(cx)
    }
}

impl Sleep for HyperSleep {}
