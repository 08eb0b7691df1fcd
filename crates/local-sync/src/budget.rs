//! Lets an executor suspend a task whose calls never wait.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

/// A function for [`set_budget`]. It consumes one unit of the running task's cooperative scheduling budget.
/// If the budget is exhausted, it wakes the task and returns `Pending`.
pub type Budget = fn(&Context<'_>) -> Poll<()>;

/// Sets the cooperative scheduling budget of this thread, and returns the previous one. With `None`, the
/// default, a call that is immediately ready never yields.
///
/// An executor sets a budget so that a loop over a closed channel or a free lock cannot monopolize the
/// thread. A call that is immediately ready consults the budget once. If the budget is exhausted, the call
/// yields before it acquires or receives anything. A call that must wait joins its wait queue immediately.
pub fn set_budget(budget: Option<Budget>) -> Option<Budget> {
    BUDGET.replace(budget)
}

/// Spends the budget of one call. A caller that gets `Pending` must not ask again, because another future of its task
/// can spend the whole budget in each poll, and a nested executor gets no new budget.
#[inline]
pub(crate) fn poll_spend(cx: &Context<'_>) -> Poll<()> {
    BUDGET.get().map_or(Poll::Ready(()), |budget| budget(cx))
}

/// Spends the budget of one call. Returns whether the task has yielded, so that other tasks may have changed the state.
pub(crate) fn charge() -> impl Future<Output = bool> {
    let mut has_yielded = false;
    poll_fn(move |cx| {
        if !has_yielded && poll_spend(cx).is_pending() {
            has_yielded = true;
            return Poll::Pending;
        }
        Poll::Ready(has_yielded)
    })
}

/// Charges a call that has a result already. A yield could lose that result, so the next such call yields instead.
pub(crate) fn charge_afterwards() {
    IS_OVERDRAWN.set(poll_spend(&Context::from_waker(Waker::noop())).is_pending());
}

/// Yields for an earlier call of [`charge_afterwards`], if the budget is still spent.
pub(crate) async fn repay() {
    if IS_OVERDRAWN.take() {
        charge().await;
    }
}

thread_local! {
    static BUDGET: Cell<Option<Budget>> = const { Cell::new(None) };
    static IS_OVERDRAWN: Cell<bool> = const { Cell::new(false) };
}

#[cfg(test)]
mod tests;
