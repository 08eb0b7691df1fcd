//! Gives tasks that tokio does not run its budget of operations.
//!
//! tokio's channels and locks yield after 128 operations in one poll, but only on a thread that has a budget. tokio has
//! no call that sets one. A [`RestoreOnPending`] does it when dropped: it restores the budget from before its creation.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use tokio::task::LocalSet;
use tokio::task::coop::{RestoreOnPending, poll_proceed, unconstrained};

/// Holds a full budget.
pub(super) struct Budget(Cell<Option<RestoreOnPending>>);

impl Budget {
    /// Takes the budget from a task of a `LocalSet`, which needs no runtime.
    pub(super) fn new() -> Self {
        let tasks = LocalSet::new();
        let mut task = pin!(unconstrained(tasks.run_until(tasks.spawn_local(poll_fn(poll_proceed)))));
        loop {
            if let Poll::Ready(full) = task.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return Self(Cell::new(full.ok()));
            }
        }
    }

    /// Calls `poll` with a full budget. Afterwards, the thread has its former budget.
    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let with_budget = poll_fn(|cx| {
            drop(self.0.take());
            if let Poll::Ready(full) = poll_proceed(cx) {
                self.0.set(Some(full));
            }
            poll(cx)
        });
        // `unconstrained` saves the thread's budget, and restores it even after a panic.
        pin!(unconstrained(with_budget)).poll(cx)
    }
}

impl Drop for Budget {
    /// Nothing would refill a budget that stays on the thread.
    fn drop(&mut self) {
        self.0.get_mut().iter().for_each(RestoreOnPending::made_progress);
    }
}
