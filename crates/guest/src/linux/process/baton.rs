//! The right to run, which one thread of a process has at a time.
//!
//! The state of the process travels with the baton, so the running thread needs no lock for it.

use std::sync::{Condvar, Mutex, PoisonError};

use crate::linux::kernel::ThreadId;

/// The reason for which a thread of the machine wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// The program goes on.
    Run,
    /// The thread describes its wait for `lock`, and gives the baton to `reporter`.
    Describe { reporter: ThreadId, lock: u64 },
}

/// One thread's place to wait for its next order, and for the state `T`.
pub(super) struct Baton<T> {
    given: Mutex<Option<(Order, T)>>,
    is_given: Condvar,
}

impl<T> Baton<T> {
    pub(super) fn new() -> Self {
        Self { given: Mutex::new(None), is_given: Condvar::new() }
    }

    pub(super) fn give(&self, order: Order, state: T) {
        *self.given.lock().unwrap_or_else(PoisonError::into_inner) = Some((order, state));
        self.is_given.notify_one();
    }

    pub(super) fn take(&self) -> (Order, T) {
        let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(given) = given.take() {
                return given;
            }
            given = self.is_given.wait(given).unwrap_or_else(PoisonError::into_inner);
        }
    }
}
