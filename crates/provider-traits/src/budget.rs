//! Suspends loops over calls that complete without waiting.

use std::future::{Future, poll_fn};
use std::task::{Context, Poll};

/// Calls `poll_budget` at the first poll, and is ready at all later polls.
///
/// A call waits for budget at most once, because another future of its task can spend the whole budget in each poll.
pub fn spend_budget(poll_budget: impl FnOnce(&mut Context<'_>) -> Poll<()>) -> impl Future<Output = ()> {
    let mut poll_budget = Some(poll_budget);
    poll_fn(move |cx| poll_budget.take().map_or(Poll::Ready(()), |poll_budget| poll_budget(cx)))
}
