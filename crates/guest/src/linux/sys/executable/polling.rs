//! Loops of Go around a `select` with a `default`.
//!
//! Go shuffles the cases with a random number, so such a loop has no cycle that [`spin`] could find. Each of these
//! statements traps instead, and a thread sleeps after a fixed number of them without a system call.
//!
//! The loop may also be one that computes. So a statement takes only a microsecond at first, and the sleeps grow slowly.

use std::cell::Cell;
use std::time::Duration;

use super::{spin, trap};
use crate::linux::process::{self, with_kernel};
use crate::linux::sys::dispatch;

thread_local! {
    /// [`dispatch::calls`] at the last statement, and the statements since that number changed.
    static STATEMENTS: Cell<(u64, u32)> = const { Cell::new((0, 0)) };
    /// The end of the last sleep in this process, and the number of sleeps that have closely followed each other.
    static SLEEPS: Cell<(Duration, u32)> = const { Cell::new((Duration::ZERO, 0)) };
}

/// Counts a statement. That has no effect unless the thread sleeps, and then it continues from here.
pub(super) fn count_statement() {
    let (calls, (calls_before, count)) = (dispatch::calls(), STATEMENTS.get());
    let count = if calls == calls_before { count + 1 } else { 1 };
    STATEMENTS.set((calls, count % STATEMENTS_MAX));
    if count < STATEMENTS_MAX {
        return;
    }
    trap::charge_clock_reads();
    // Go's runtime preempts the loop with a signal, so a system call does not show that the loop has ended.
    let now = with_kernel(|kernel| kernel.clocks().monotonic);
    let (last_end, sleeps) = SLEEPS.get();
    let sleeps = if now > last_end + GAP_MAX { 0 } else { sleeps };
    let doublings = sleeps / SLEEPS_PER_DOUBLING;
    if doublings >= spin::DOUBLINGS_MAX {
        process::end_stuck();
    }
    let time = spin::STALL_MIN * (1 << doublings);
    SLEEPS.set((now + time, sleeps + 1));
    process::stall(time);
    spin::restart_limit();
    trap::return_to_program()
}

const STATEMENTS_MAX: u32 = 1000;
const SLEEPS_PER_DOUBLING: u32 = 128;
const GAP_MAX: Duration = Duration::from_millis(10);
