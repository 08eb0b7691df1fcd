//! The clock.

use std::fmt;
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::{Duration, SystemTime};

use samestep_provider_traits::TimeProvider;

use crate::executor::{Core, TimerKey};

/// The clock of a [`MemoryWorld`](crate::MemoryWorld). Time advances only when no task can run, and then jumps to the
/// next timer. The wall clock starts at the first of January 2000, UTC. A sleep of [`Duration::MAX`] never ends.
#[derive(Clone)]
pub struct MemoryTimeProvider {
    pub(crate) core: Rc<Core>,
}

impl MemoryTimeProvider {
    pub(crate) fn new(core: Rc<Core>) -> Self {
        Self { core }
    }
}

impl fmt::Debug for MemoryTimeProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryTimeProvider").field("now", &self.core.now()).finish()
    }
}

impl TimeProvider for MemoryTimeProvider {
    fn now(&self) -> Duration {
        self.core.now()
    }

    fn wall_clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + WALL_CLOCK_START + self.core.now()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        let core = Rc::clone(&self.core);
        async move {
            let deadline = core.now().saturating_add(duration);
            Timer { core, key: None }.reach(deadline).await;
        }
    }

    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<> {
        Timer { core: Rc::clone(&self.core), key: None }.reach(deadline)
    }
}

/// A timer that is removed when it is dropped.
struct Timer {
    core: Rc<Core>,
    key: Option<TimerKey>,
}

impl Timer {
    async fn reach(mut self, mut deadline: Duration) {
        if deadline <= self.core.now() {
            deadline = self.core.handle_due_sleep().unwrap_or(deadline);
        }
        poll_fn(
            |cx| if self.core.now() >= deadline { Poll::Ready(()) } else { self.wait(deadline, cx.waker()) },
        )
        .await;
    }

    fn wait(&mut self, deadline: Duration, waker: &Waker) -> Poll<()> {
        // There is no timer, so the clock does not jump to the end of time.
        if deadline >= END_OF_TIME {
            return Poll::Pending;
        }
        match self.key {
            Some(key) => self.core.set_timer_waker(key, waker),
            None => self.key = Some(self.core.add_timer(deadline, waker.clone())),
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.core.remove_timer(key);
        }
    }
}

/// Sleeps until this time or a later one never end.
const END_OF_TIME: Duration = Duration::from_secs(u64::MAX);
/// From 1970 to 2000.
pub(crate) const WALL_CLOCK_START: Duration = Duration::from_secs(946_684_800);
