//! Clocks and timers.

use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::mem;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, SystemTime};

/// Clocks and timers of one node.
///
/// # Due sleeps
///
/// A sleep is *due* if its duration is zero, or if its deadline has passed at its first poll. It usually returns
/// immediately. But a loop of due sleeps, or of expired timeouts, must let other tasks run and time pass. So a provider
/// suspends such a loop at intervals, and sleeps with later deadlines may end meanwhile.
///
/// On the simulated clocks of Samestep, a task gets 128 due sleeps in one poll, and 1,024 such polls at one instant.
/// The next due sleep takes 1 µs. While the loop continues, that pause doubles up to 1 ms.
pub trait TimeProvider: Clone + 'static {
    /// Time since the provider started. Never goes back. The resolution is that of the platform's clock.
    fn now(&self) -> Duration;

    /// The time of the wall clock. It may be wrong, drift, and jump in either direction, so never measure with it.
    fn wall_clock(&self) -> SystemTime;

    /// Waits until `duration` has passed since the first poll, never less. A sleep of zero is [due](Self#due-sleeps).
    ///
    /// Dropping the future cancels the timer.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<Self>;

    /// Waits until [`now`](Self::now) is at least `deadline`. Both count from the provider's start. If the deadline has
    /// passed, the sleep is [due](Self#due-sleeps).
    ///
    /// Sleeps on one node end in the order of their deadlines. Equal deadlines may end in any order.
    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<Self>;

    /// Runs `future` for at most `limit` after the first poll, then drops it.
    ///
    /// Even with a limit of zero, `future` is polled before it is dropped. If it is not ready, the task yields, and
    /// `future` is polled again. So a loop can check for a result with a limit of zero, and other tasks still run.
    ///
    /// # Errors
    ///
    /// [`Elapsed`] if `limit` passed first.
    fn timeout<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + use<Self, F> {
        let sleep = self.sleep(limit);
        async move {
            let mut future = pin!(future);
            let mut sleep = pin!(sleep);
            let mut is_to_yield = limit.is_zero();
            poll_fn(|cx| {
                if let Poll::Ready(output) = future.as_mut().poll(cx) {
                    return Poll::Ready(Ok(output));
                }
                if mem::take(&mut is_to_yield) {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                sleep.as_mut().poll(cx).map(|()| Err(Elapsed { limit }))
            })
            .await
        }
    }
}

/// The error that [`timeout`](TimeProvider::timeout) returns if its limit passes first. Converts into an [`io::Error`]
/// of kind [`TimedOut`](io::ErrorKind::TimedOut).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed {
    limit: Duration,
}

impl Elapsed {
    /// Creates the error, for providers that implement [`timeout`](TimeProvider::timeout) themselves.
    pub fn new(limit: Duration) -> Self {
        Self { limit }
    }

    /// The time limit that passed.
    pub fn limit(&self) -> Duration {
        self.limit
    }
}

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the operation timed out after {:?}", self.limit)
    }
}

impl std::error::Error for Elapsed {}

impl From<Elapsed> for io::Error {
    fn from(elapsed: Elapsed) -> Self {
        io::Error::new(io::ErrorKind::TimedOut, elapsed)
    }
}
