//! The budget of one poll of a task, for operations that complete without waiting.
//!
//! With it, a task handles a backlog of events in one poll, and a source that is always ready still cannot keep the
//! shard. It belongs to the thread, because a channel does not know the shard that polls it.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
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
    /// The last call of [`charge_afterwards`] found no budget.
    static IS_OVERDRAWN: Cell<bool> = const { Cell::new(false) };
}

/// Gives the next poll its full budget.
#[inline]
pub(crate) fn renew() {
    LEFT.set(OPERATIONS);
}

/// The budget of the code that has called `block_on`. Dropping this value restores it.
pub(crate) struct Outer(i64);

impl Outer {
    pub(crate) fn save() -> Self {
        Self(LEFT.get())
    }
}

impl Drop for Outer {
    fn drop(&mut self) {
        LEFT.set(self.0);
    }
}

/// Takes one operation from the budget. Returns `false` if none is left.
#[inline]
pub(crate) fn spend() -> bool {
    let left = LEFT.get();
    LEFT.set(if left > -REFUSALS_MAX { left - 1 } else { OPERATIONS });
    left > 0
}

/// The number of operations that the current poll has taken from its budget.
#[inline]
pub(crate) fn spent() -> i64 {
    OPERATIONS.saturating_sub(LEFT.get())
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
    let mut charge = Charge::default();
    poll_fn(move |cx| charge.poll(cx))
}

/// The state of [`charge`], for calls that are polled by hand.
#[derive(Debug, Default)]
pub(crate) struct Charge {
    has_yielded: bool,
}

impl Charge {
    /// Spends the budget of one call. After `Pending`, the next poll is ready.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.has_yielded = !self.has_yielded && poll_spend(cx).is_pending();
        if self.has_yielded { Poll::Pending } else { Poll::Ready(()) }
    }
}

/// Awaits `call`, and [charges](charge) it if it did not wait. A drop during the yield loses the output, so the caller
/// must be able to get that output again.
pub(crate) async fn charge_if_ready<T>(call: impl Future<Output = T>) -> T {
    let (mut call, mut polls) = (pin!(call), 0_u8);
    let output = poll_fn(|cx| {
        polls = polls.saturating_add(1);
        call.as_mut().poll(cx)
    })
    .await;
    if polls == 1 {
        charge().await;
    }
    output
}

/// Charges a call that has the output of a foreign future. A yield could lose that output, so the next such call yields
/// instead, in [`repay`].
#[inline]
pub(crate) fn charge_afterwards() {
    IS_OVERDRAWN.set(!spend());
}

/// Yields for an earlier call of [`charge_afterwards`], if the budget is still spent.
pub(crate) async fn repay() {
    if IS_OVERDRAWN.take() {
        charge().await;
    }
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
