//! The writes that a sync must wait for.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;

use super::wait::Waiters;

/// Writes in flight on one open file.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    next: Cell<u64>,
    in_flight: RefCell<BTreeSet<u64>>,
    /// Error of a write whose future was dropped. The next sync reports it.
    orphan_error: RefCell<Option<io::Error>>,
    waiters: Waiters,
}

impl Writes {
    pub(crate) fn begin(&self) -> u64 {
        let number = self.next.get();
        self.next.set(number + 1);
        self.in_flight.borrow_mut().insert(number);
        number
    }

    pub(crate) fn end(&self, number: u64) {
        self.in_flight.borrow_mut().remove(&number);
        self.waiters.notify();
    }

    /// Stores the error of a write whose future was dropped.
    pub(crate) fn keep_error(&self, error: &io::Error) {
        self.orphan_error.replace(Some(error.kind().into()));
    }

    /// Waits for all writes that were started before this call.
    pub(crate) async fn wait_for_earlier(&self) {
        let begun = self.next.get();
        self.waiters.until(|| self.in_flight.borrow().first().is_none_or(|oldest| *oldest >= begun)).await;
    }

    /// Takes the error that [`Self::keep_error`] stored, if any.
    pub(crate) fn take_orphan_error(&self) -> io::Result<()> {
        self.orphan_error.take().map_or(Ok(()), Err)
    }
}
