//! Clocks and timers.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_gettime};
use samestep_provider_traits::{Elapsed, TimeProvider};

use crate::base::budget;
use crate::base::slots::Key;
use crate::shard::ShardCore;

/// The time provider of one shard. Its monotonic clock begins at zero when the runtime starts. Timers are
/// cheap: they are entries in a timer wheel, and only the earliest one is armed in the kernel.
///
/// # Example
///
/// Run a job at a fixed rate, and set a timeout on a future:
///
/// ```
/// use std::future::pending;
/// use std::time::Duration;
///
/// use samestep_provider_traits::{Providers, TimeProvider};
/// use samestep_uring_rt::Runtime;
///
/// let runtime = Runtime::new()?;
/// let world = runtime.providers(".", 7)?;
/// let (time, period) = (world.time(), Duration::from_millis(2));
/// runtime.block_on(async {
///     // Deadlines do not drift if a tick is late. Repeated calls of `sleep` would.
///     let start = time.now();
///     for tick in 1..=3 {
///         time.sleep_until(start + period * tick).await;
///         assert!(time.now() >= start + period * tick);
///     }
///     assert_eq!(time.timeout(period, async { 42 }).await, Ok(42));
///     assert!(time.timeout(period, pending::<()>()).await.is_err());
/// });
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct UringTime(pub(crate) Rc<ShardCore>);

impl TimeProvider for UringTime {
    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_clock(&self) -> SystemTime {
        let now = Duration::try_from(clock_gettime(ClockId::Realtime))
            .expect("the system clock must be set to 1970 or later");
        SystemTime::UNIX_EPOCH + now
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        Sleep { core: Rc::clone(&self.0), state: State::Unset(Until::After(duration)) }
    }

    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<> {
        Sleep { core: Rc::clone(&self.0), state: State::Unset(Until::Deadline(deadline)) }
    }

    /// Limits a future's time as the trait describes. With a limit of zero the shard checks once for completions, so
    /// that bytes which have arrived are found.
    fn timeout<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + use<F> {
        let core = Rc::clone(&self.0);
        async move {
            budget::repay().await;
            let (mut future, mut sleep) = (pin!(future), pin!(UringTime(Rc::clone(&core)).sleep(limit)));
            let (mut looks_until, mut is_first_poll) = (None, true);
            poll_fn(|cx| {
                if let Poll::Ready(output) = future.as_mut().poll(cx) {
                    if is_first_poll {
                        budget::charge_afterwards();
                    }
                    return Poll::Ready(Ok(output));
                }
                is_first_poll = false;
                if limit.is_zero() {
                    let turns = core.counters.turns.get();
                    // The next turn submits the operations that the poll started, and reaps those that end at once.
                    if turns < *looks_until.get_or_insert(turns + 1) {
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    return Poll::Ready(Err(Elapsed::new(limit)));
                }
                sleep.as_mut().poll(cx).map(|()| Err(Elapsed::new(limit)))
            })
            .await
        }
    }
}

impl fmt::Debug for UringTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringTime").field("now", &self.0.now()).finish_non_exhaustive()
    }
}

/// A timer that is set at the first poll.
struct Sleep {
    core: Rc<ShardCore>,
    state: State,
}

enum State {
    Unset(Until),
    Set(Key),
    Over(budget::Charge),
}

#[derive(Clone, Copy)]
enum Until {
    After(Duration),
    Deadline(Duration),
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match self.state {
            State::Unset(until) => {
                let now = self.core.now();
                let deadline = match until {
                    Until::After(duration) => now.saturating_add(duration),
                    Until::Deadline(deadline) => deadline,
                };
                if deadline <= now {
                    // A periodic task that is late never waits, so it must yield.
                    self.state = State::Over(budget::Charge::default());
                    return self.poll(cx);
                }
                let deadline_ns = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX);
                let key = self.core.timers.borrow_mut().set(deadline_ns, Some(cx.waker().clone()));
                self.state = State::Set(key);
                Poll::Pending
            }
            State::Set(key) => {
                let before = {
                    let mut timers = self.core.timers.borrow_mut();
                    match timers.get_mut(key) {
                        Some(Some(waker)) if waker.will_wake(cx.waker()) => return Poll::Pending,
                        Some(waker) => Some(waker.replace(cx.waker().clone())),
                        None => None,
                    }
                };
                if before.is_some() {
                    return Poll::Pending;
                }
                // The timer has fired, and left the wheel.
                self.state = State::Over(budget::Charge::default());
                Poll::Ready(())
            }
            // A loop may poll a sleep that has ended again and again.
            State::Over(ref mut charge) => charge.poll(cx),
        }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let State::Set(key) = self.state {
            let waker = self.core.timers.borrow_mut().cancel(key);
            drop(waker);
        }
    }
}
