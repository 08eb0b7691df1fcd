//! Spends tokio's budget for calls that tokio does not count, so that a loop over such calls yields.

use std::io;
use std::task::{Context, Poll};

use tokio::task::{coop, yield_now};

/// Takes one operation from the task's budget. Yields if none is left.
pub(crate) fn poll_spend(cx: &mut Context<'_>) -> Poll<()> {
    coop::poll_proceed(cx).map(|budget| budget.made_progress())
}

/// Like [`poll_spend`], but yields at most once: the future inside a timeout can spend the whole budget in each poll.
pub(crate) async fn charge() {
    if coop::has_budget_remaining() {
        coop::consume_budget().await;
    } else {
        yield_now().await;
    }
}

/// Returns `checked`. An error ends its call without any I/O, so it is [charged](charge).
pub(crate) async fn charge_error<T>(checked: io::Result<T>) -> io::Result<T> {
    if checked.is_err() {
        charge().await;
    }
    checked
}
