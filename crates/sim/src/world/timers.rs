//! Sleeping tasks and delayed timers.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use samestep_provider_traits::simulator::spend_budget;

use crate::kernel::event_queue::EventId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::task_waker::{TaskRef, WorldId};
use crate::kernel::time::SimTime;
use crate::kernel::{NodeId, Wait};
use crate::net::ChaosConfiguration;
use crate::random::choice::{Chance, ChoiceFamily};
use crate::world::WorldState;
use crate::world::due_event::{Due, TimerDue};
use crate::world::registry::{BootId, enter, try_enter};

/// A future that completes at a given simulated time. Dropping the future cancels its timer.
#[must_use = "futures do nothing unless polled"]
pub struct SleepFuture {
    boot_id: BootId,
    until: Until,
    timer: Option<EventId>,
}

#[derive(Clone, Copy, Debug)]
enum Until {
    /// This long after the first poll.
    After(Duration),
    /// When the monotonic clock of the node shows this time.
    At(Duration),
}

impl SleepFuture {
    /// Completes when `duration` has passed since the first poll.
    pub(crate) const fn after(boot_id: BootId, duration: Duration) -> Self {
        Self { boot_id, until: Until::After(duration), timer: None }
    }

    /// Completes at `deadline`.
    pub(crate) const fn at(boot_id: BootId, deadline: Duration) -> Self {
        Self { boot_id, until: Until::At(deadline), timer: None }
    }

    fn start(&mut self, waker: Waker) -> (Poll<()>, Option<Waker>) {
        let (boot_id, until) = (self.boot_id, self.until);
        let (poll, timer, rest) = enter(boot_id.world, |core| {
            if !core.is_there(boot_id) {
                return (Poll::Pending, None, Some(waker));
            }
            let kernel = &mut core.kernel;
            let deadline = match (until, boot_id.node.map(|node| core.clocks.monotonic(node))) {
                (Until::After(duration), Some(clock)) => clock.end_of_sleep(kernel, duration),
                (Until::At(deadline), Some(clock)) => clock.time_of(kernel, deadline),
                (Until::After(duration), None) => kernel.now.after(duration),
                (Until::At(deadline), None) => SimTime::ZERO.after(deadline),
            };
            if deadline == SimTime::MAX {
                // There is no event, so a world in which only such sleeps are left is idle.
                core.kernel.wait(Wait::Timer { until: deadline });
                return (Poll::Pending, None, Some(waker));
            }
            let deadline = if deadline > core.kernel.now {
                core.buggified(deadline, boot_id.node)
            } else if let Some(pause_end) = core.handle_due_sleep() {
                pause_end
            } else {
                return (Poll::Ready(()), None, Some(waker));
            };
            let task = core.kernel.task;
            let due = Due::Timer(TimerDue { waker, node: boot_id.node, task });
            core.kernel.wait(Wait::Timer { until: deadline });
            (Poll::Pending, Some(core.kernel.events.put(deadline, due)), None)
        });
        self.timer = timer;
        (poll, rest)
    }
}

impl Future for SleepFuture {
    type Output = ();

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(timer) = self.timer else { return self.begin(cx) };
        // Most sleeps are polled twice: at the start and at the end.
        if enter(self.boot_id.world, |core| core.kernel.events.get_mut(timer).is_some()) {
            return self.wait(cx, timer);
        }
        self.timer = None;
        self.until = Until::At(Duration::ZERO);
        Poll::Ready(())
    }
}

impl SleepFuture {
    #[inline(never)]
    fn begin(&mut self, cx: &Context<'_>) -> Poll<()> {
        let waker = TaskRef::clone_of(cx.waker()).unwrap_or_else(|| cx.waker().clone());
        let (poll, rest) = self.start(waker);
        drop(rest);
        poll
    }

    /// Continues to wait for `timer`, which has not fired.
    #[cold]
    fn wait(&self, cx: &Context<'_>, timer: EventId) -> Poll<()> {
        let world = self.boot_id.world;
        let wakes_another = enter(world, |core| match core.kernel.events.get_mut(timer) {
            Some(Due::Timer(due)) => !due.waker.will_wake(cx.waker()),
            _ => false,
        });
        if wakes_another {
            let waker = cx.waker().clone();
            let old = enter(world, |core| match core.kernel.events.get_mut(timer) {
                Some(Due::Timer(due)) => std::mem::replace(&mut due.waker, waker),
                _ => waker,
            });
            drop(old);
        }
        enter(world, |core| {
            let until = core.kernel.events.due_time(timer).unwrap_or(core.kernel.now);
            core.kernel.wait(Wait::Timer { until });
        });
        Poll::Pending
    }

    #[inline(never)]
    fn cancel(&mut self) {
        if let Some(timer) = self.timer.take() {
            // Drop the waker while nothing is borrowed.
            drop(try_enter(self.boot_id.world, |core| core.kernel.events.cancel(timer)));
        }
    }
}

impl Drop for SleepFuture {
    #[inline]
    fn drop(&mut self) {
        if self.timer.is_some() {
            self.cancel();
        }
    }
}

impl fmt::Debug for SleepFuture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SleepFuture").field("until", &self.until).finish_non_exhaustive()
    }
}

impl WorldId {
    /// Counts a call that may complete without waiting. If the polled task loops over such calls, pauses the task.
    #[inline(never)]
    pub(crate) fn poll_budget(self, cx: &Context<'_>) -> Poll<()> {
        let pause_end = try_enter(self, |core| {
            core.call_budget.handle_call(core.kernel.task?.0, core.polls, core.kernel.now.since_start())
        });
        let Some(pause_end) = pause_end.flatten() else { return Poll::Ready(()) };
        let until = SimTime::ZERO.after(pause_end);
        let waker = cx.waker().clone();
        enter(self, |WorldState { kernel, .. }| {
            kernel.wait(Wait::Timer { until });
            kernel.events.put(until, Due::Timer(TimerDue { waker, node: kernel.node, task: kernel.task }));
        });
        Poll::Pending
    }

    /// Like [`Self::poll_budget`], but pauses at most once.
    pub(crate) fn spend_budget(self) -> impl Future<Output = ()> + Unpin {
        spend_budget(move |cx| self.poll_budget(cx))
    }
}

/// The faults of timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeChaos {
    /// The probability that a sleep takes longer.
    pub(crate) delay: Chance,
    /// The maximum extra time.
    pub(crate) delay_nanos_max: u64,
    /// The maximum lead of [`timer`](crate::SimTimeProvider::timer).
    pub(crate) drift_nanos_max: u64,
}

impl TimeChaos {
    /// The timer faults that `chaos` enables.
    pub(crate) fn of(chaos: &ChaosConfiguration) -> Self {
        let delay = if chaos.buggified_delay_enabled { chaos.buggified_delay_probability } else { 0.0 };
        let drift = if chaos.clock_drift_enabled { chaos.clock_drift_max } else { Duration::ZERO };
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self {
            delay: Chance::from_probability(delay),
            delay_nanos_max: nanos(chaos.buggified_delay_max),
            drift_nanos_max: nanos(drift),
        }
    }

    /// Exact timers without faults.
    pub(crate) const fn none() -> Self {
        Self { delay: Chance::NEVER, delay_nanos_max: 0, drift_nanos_max: 0 }
    }
}

impl WorldState {
    /// Counts a due sleep of the polled task. If the sleep must wait, returns its new deadline.
    #[cold]
    fn handle_due_sleep(&mut self) -> Option<SimTime> {
        let task = self.kernel.task?;
        let pause_end = self.due_sleeps.handle_sleep(task.0, self.polls, self.kernel.now.since_start())?;
        Some(SimTime::ZERO.after(pause_end))
    }

    /// Returns the deadline, or a later one if the sleep is delayed.
    #[inline]
    fn buggified(&mut self, deadline: SimTime, node: Option<NodeId>) -> SimTime {
        let TimeChaos { delay, delay_nanos_max, .. } = self.time_chaos;
        if delay.is_never() || delay_nanos_max == 0 {
            return deadline;
        }
        self.delayed(deadline, node)
    }

    fn delayed(&mut self, deadline: SimTime, node: Option<NodeId>) -> SimTime {
        let TimeChaos { delay, delay_nanos_max, .. } = self.time_chaos;
        let site = node.map_or(0, |node| node.0 + 1);
        if self.kernel.spared.network || !self.kernel.choices.happens(ChoiceFamily::Latency, site, delay) {
            return deadline;
        }
        let ratio = self.kernel.choices.pick(ChoiceFamily::Latency, site, 1 << 32);
        let longer = scale_by_power(delay_nanos_max, ratio);
        if longer > 0 {
            self.kernel.fault(FaultFamily::BuggifiedDelay, node, || {
                format!("{:.3?} longer", Duration::from_nanos(longer))
            });
        }
        deadline.after_nanos(longer)
    }
}

/// `max` times the 1000th power of `ratio` / 2^32. The result is nearly always close to 0 and rarely close to `max`,
/// as in FoundationDB's `delay`. Integer arithmetic gives the same result on every machine.
fn scale_by_power(max: u64, ratio: u64) -> u64 {
    let mut power = 1_u64 << 32;
    let mut square = ratio;
    let mut exponent = DELAY_EXPONENT;
    while exponent > 0 {
        if exponent & 1 == 1 {
            power = (power * square) >> 32;
        }
        square = (square * square) >> 32;
        exponent >>= 1;
    }
    u64::try_from((u128::from(max) * u128::from(power)) >> 32).unwrap_or(max)
}

const DELAY_EXPONENT: u32 = 1000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use samestep_provider_traits::{JoinHandle, TimeProvider};

    use super::scale_by_power;
    use crate::{SimTimeProvider, SimWorld};

    #[test]
    fn a_sleep_to_the_end_of_time_never_ends() {
        let world = SimWorld::new();
        let time = SimTimeProvider::new(&world);
        let task = world.spawn(None, "sleeper", async move {
            time.sleep(Duration::from_secs(1)).await;
            time.sleep(Duration::MAX).await;
        });
        world.run_until_empty();
        assert!(!task.is_finished());
        assert_eq!(world.now(), Duration::from_secs(1));
    }

    /// 0.999^1000 = 0.367695, 0.9999^1000 = 0.904833, 0.99^1000 = 0.0000431712.
    #[test]
    fn powers_are_those_of_reals() {
        let ratio = |thousandths: u64| (thousandths << 32) / 10_000;
        let near = |value: u64, expected: u64| assert!(value.abs_diff(expected) <= 5, "{value}");
        near(scale_by_power(1_000_000, ratio(9_990)), 367_695);
        near(scale_by_power(1_000_000, ratio(9_999)), 904_833);
        near(scale_by_power(1_000_000, ratio(9_900)), 43);
        assert_eq!(scale_by_power(1_000_000, 0), 0);
        assert_eq!(scale_by_power(1_000_000, ratio(5_000)), 0);
    }
}
