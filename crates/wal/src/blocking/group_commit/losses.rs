//! Reports withdrawn records whose tickets have not returned the error.
//!
//! The owner of such a ticket may drop it unseen and rely on a sync. So each withdrawal has a number, and each handle
//! and each thread remembers the last number that it has seen. A sync fails if either is out of date.

use std::cell::RefCell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use crate::blocking::group_commit::Claim;
use crate::error::Failure;

/// The number of a log's last withdrawal. It changes under the main lock. Its address identifies the log.
#[derive(Debug, Default)]
pub(crate) struct LossCounter(Arc<AtomicU64>);

/// The withdrawn tickets that may not have returned their error, with the numbers of their withdrawals. Oldest first.
#[derive(Debug, Default)]
pub(crate) struct Losses(Vec<(u64, Arc<Claim>)>);

/// The withdrawals that one handle knows.
#[derive(Debug, Default)]
pub(crate) struct LossCursor {
    seen: AtomicU64,
    /// The number of the last withdrawal when the handle was last cloned.
    cloned_at: AtomicU64,
}

impl Losses {
    /// Records one withdrawal of `claims`.
    pub(super) fn record(&mut self, counter: &LossCounter, claims: Vec<Arc<Claim>>) {
        // A ticket that was dropped unseen never returns its error, so older ones no longer matter.
        let is_final =
            |claim: &mut Arc<Claim>| Arc::get_mut(claim).is_some_and(|it| it.unreported().is_some());
        let obsolete = self.0.iter_mut().rposition(|(_, claim)| is_final(claim));
        self.0.drain(..obsolete.unwrap_or(0));
        let number = counter.0.fetch_add(1, Relaxed) + 1;
        self.0.extend(claims.into_iter().map(|claim| (number, claim)));
        self.0.retain(|(_, claim)| claim.unreported().is_some());
    }

    /// Fails once for `handle` and once for this thread, if a withdrawn ticket has not returned its error.
    pub(crate) fn report(&self, counter: &LossCounter, handle: &LossCursor) -> Result<(), Failure> {
        let last = counter.0.load(Relaxed);
        let of_thread = counter.with_thread(|seen| std::mem::replace(seen, last));
        let seen = handle.seen.swap(last, Relaxed).min(of_thread.unwrap_or(last));
        let mut unseen = self.0.iter().rev().take_while(|(number, _)| *number > seen);
        unseen.find_map(|(_, claim)| claim.unreported()).cloned().map_or(Ok(()), Err)
    }
}

impl LossCounter {
    /// Makes later withdrawals concern this thread.
    pub(crate) fn register_thread(&self) {
        self.with_thread(|_| ());
    }

    /// Calls `visit` with the last number that this thread has seen. Returns `None` while the thread is exiting.
    fn with_thread<T>(&self, visit: impl FnOnce(&mut u64) -> T) -> Option<T> {
        let outcome = THREAD.try_with(|logs| {
            let mut logs = logs.borrow_mut();
            let found = logs.iter().rposition(|(log, _)| log.as_ptr() == Arc::as_ptr(&self.0));
            let at = found.unwrap_or_else(|| {
                logs.retain(|(log, _)| log.strong_count() > 0);
                logs.push((Arc::downgrade(&self.0), self.0.load(Relaxed)));
                logs.len() - 1
            });
            visit(&mut logs[at].1)
        });
        outcome.ok()
    }
}

impl LossCursor {
    /// The cursor of a clone. The first clone after a withdrawal reports it, because it may sync for this handle. Later
    /// clones do not: a handle that is only cloned would make all of them fail.
    pub(crate) fn fork(&self, counter: &LossCounter) -> Self {
        let cloned_at = self.cloned_at.fetch_max(counter.0.load(Relaxed), Relaxed);
        let seen = self.seen.load(Relaxed).max(cloned_at);
        Self { seen: AtomicU64::new(seen), cloned_at: AtomicU64::new(seen) }
    }
}

thread_local! {
    /// The logs that this thread has used, and the last number that it has seen of each.
    static THREAD: RefCell<Vec<(Weak<AtomicU64>, u64)>> = const { RefCell::new(Vec::new()) };
}
