//! The budget of one poll of a task, for operations that complete without waiting.
//!
//! With it, a task handles a backlog of events in one poll, and a source that is always ready still cannot keep the
//! shard. It belongs to the thread, because a channel does not know the shard that polls it.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::task::{Context, Poll};

/// Operations per poll.
const OPERATIONS: i64 = 128;
/// A transfer counts as one more operation per this many bytes.
const BYTES_PER_OPERATION: usize = 16 * 1024;
/// After this many refusals the budget is renewed. A task that runs another executor does not return to the shard.
const REFUSALS_MAX: i64 = 1024;

thread_local! {
    /// Unlimited outside of a shard. Counts the refusals below zero.
    static LEFT: Cell<i64> = const { Cell::new(i64::MAX) };
}

/// Gives the next poll its full budget.
#[inline]
pub(crate) fn renew() {
    LEFT.set(OPERATIONS);
}

/// Removes the limit, when the thread stops running tasks.
pub(crate) fn lift() {
    LEFT.set(i64::MAX);
}

/// Takes one operation from the budget. Returns `false` if none is left.
#[inline]
pub(crate) fn spend() -> bool {
    let left = LEFT.get();
    LEFT.set(if left > -REFUSALS_MAX { left - 1 } else { OPERATIONS });
    left > 0
}

/// Like [`spend`], but yields if no operation is left.
#[inline]
pub(crate) fn poll_spend(cx: &Context<'_>) -> Poll<()> {
    if spend() {
        return Poll::Ready(());
    }
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// Like [`poll_spend`], but yields at most once: another future of the task can spend the whole budget in each poll.
pub(crate) fn charge() -> impl Future<Output = ()> {
    let mut is_charged = false;
    poll_fn(move |cx| if std::mem::replace(&mut is_charged, true) { Poll::Ready(()) } else { poll_spend(cx) })
}

/// Returns `checked`. An error ends its call without any I/O, so it is [charged](charge).
pub(crate) async fn charge_error<T>(checked: io::Result<T>) -> io::Result<T> {
    if checked.is_err() {
        charge().await;
    }
    checked
}

/// Charges the bytes that an operation has copied.
#[inline]
pub(crate) fn spend_bytes(bytes: usize) {
    let operations = i64::try_from(bytes / BYTES_PER_OPERATION).unwrap_or(OPERATIONS);
    LEFT.set(LEFT.get() - operations.min(OPERATIONS));
}
