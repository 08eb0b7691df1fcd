//! Groups: records that become durable or fail together, and the threads and futures that wait for them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::PoisonError;
use std::task::Waker;
use std::time::Duration;

use crate::blocking::sync::{Condvar, Mutex, MutexGuard, OnceLock};
use crate::error::Failure;

/// A group is settled once, for all waiting threads and futures. Threads sleep on the outcome itself. On platforms
/// with a futex, settling wakes all of them with one system call, or with none if no thread waits.
#[derive(Debug, Default)]
pub(crate) struct Group {
    outcome: OnceLock<Result<(), Failure>>,
    wakeups: Mutex<Wakeups>,
    /// Wakes the standby: see [`Self::guard`].
    called: Condvar,
}

/// The waiting futures and the standby, which are woken individually.
#[derive(Debug, Default)]
struct Wakeups {
    /// Wakers of futures. Each future keeps the position that it got at its first poll.
    wakers: Vec<Waker>,
    standby_sleeps: bool,
    /// The standby was woken before it slept, so it must not sleep.
    is_standby_called: bool,
}

impl Group {
    pub(crate) fn outcome(&self) -> Option<&Result<(), Failure>> {
        self.outcome.get()
    }

    /// Sleeps until the group is settled. Another thread must be responsible for settling it.
    pub(crate) fn wait(&self) -> &Result<(), Failure> {
        self.outcome.wait()
    }

    /// Sleeps until the group is settled, [`Self::wake_standby`] is called, or `timeout` has passed. It may also
    /// return early. Only one thread may call this at a time: the standby, which ensures that some thread settles
    /// the group.
    pub(crate) fn guard(&self, timeout: Option<Duration>) {
        let mut wakeups = self.wakeups();
        if !wakeups.is_standby_called && self.outcome.get().is_none() {
            wakeups.standby_sleeps = true;
            wakeups = match timeout {
                None => self.called.wait(wakeups).unwrap_or_else(PoisonError::into_inner),
                Some(timeout) => {
                    self.called.wait_timeout(wakeups, timeout).unwrap_or_else(PoisonError::into_inner).0
                }
            };
            wakeups.standby_sleeps = false;
        }
        wakeups.is_standby_called = false;
    }

    /// Wakes the standby, because there is no leader.
    pub(crate) fn wake_standby(&self) {
        let mut wakeups = self.wakeups();
        wakeups.is_standby_called = true;
        let sleeps = wakeups.standby_sleeps;
        drop(wakeups);
        if sleeps {
            self.called.notify_one();
        }
    }

    /// Settles the group and wakes all waiting threads and futures. A second outcome is ignored.
    pub(crate) fn settle(&self, outcome: Result<(), Failure>) {
        let _earlier = self.outcome.set(outcome);
        // A future that registers later, or a standby that sleeps later, first checks the outcome under this lock.
        let mut wakeups = self.wakeups();
        let (wakers, sleeps) = (std::mem::take(&mut wakeups.wakers), wakeups.standby_sleeps);
        drop(wakeups);
        if sleeps {
            self.called.notify_one();
        }
        for waker in wakers {
            // If a waker panics, against its contract, the others must still be woken.
            let _panic = catch_unwind(AssertUnwindSafe(|| waker.wake()));
        }
    }

    /// Registers `waker`, to be woken when the group is settled. `waker_slot` holds this future's index among the
    /// wakers. Returns `false` if the group is settled already: the waker is then not registered.
    pub(crate) fn register(&self, waker_slot: &mut Option<usize>, waker: &Waker) -> bool {
        let mut wakeups = self.wakeups();
        if self.outcome.get().is_some() {
            return false;
        }
        if let Some(known) = waker_slot.and_then(|at| wakeups.wakers.get_mut(at)) {
            known.clone_from(waker);
        } else {
            *waker_slot = Some(wakeups.wakers.len());
            wakeups.wakers.push(waker.clone());
        }
        true
    }

    /// Resets a settled group for reuse.
    pub(crate) fn reset(&mut self) {
        self.outcome.take();
        *self.wakeups.get_mut().unwrap_or_else(PoisonError::into_inner) = Wakeups::default();
    }

    fn wakeups(&self) -> MutexGuard<'_, Wakeups> {
        self.wakeups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
