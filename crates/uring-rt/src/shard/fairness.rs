//! Ends a turn of the event loop early if events wait behind tasks that keep becoming ready.
//!
//! A *round* polls the tasks that were ready at its start. Those were woken before any event that arrives meanwhile, so a
//! round is not interrupted. If events wait at its end, the turn ends, and their tasks run before the next round.

use std::cell::Cell;

use super::ShardCore;
use crate::base::budget;
use crate::sys::TaskRef;

/// The times that decide whether a check for events is worth its cost.
#[derive(Default)]
pub(super) struct Pace {
    /// The last turn used all its polls in less than [`FAST_TURN_NS`]. Even a read of the clock would slow such a loop.
    is_fast: Cell<bool>,
    full_turn_ended_ns: Cell<u64>,
    check_due_ns: Cell<u64>,
    /// The last of the ready tasks at the end of a round. Up to that task, its queue goes behind the tasks that events wake.
    overtaken: Cell<Option<TaskRef>>,
}

impl Pace {
    #[inline]
    pub(super) fn is_fast(&self) -> bool {
        self.is_fast.get()
    }
}

impl ShardCore {
    /// Records the end of a turn's polls. A turn is full if it has used all of them.
    #[inline]
    pub(super) fn note_turn(&self, is_full: bool) {
        let pace = &self.pace;
        pace.is_fast.set(
            is_full && {
                let now_ns = self.now_ns();
                now_ns.saturating_sub(pace.full_turn_ended_ns.replace(now_ns)) < FAST_TURN_NS
            },
        );
    }

    /// Whether the turn ends at the end of a round, after which the tasks up to `last` are ready.
    #[inline(never)]
    pub(super) fn should_end_turn(&self, last: &TaskRef) -> bool {
        let has_events = self.has_overdue_events();
        if has_events {
            self.pace.overtaken.set(Some(last.clone()));
        }
        has_events
    }

    /// Lets the tasks that events have woken run before those that were ready when the turn ended early.
    #[inline]
    pub(super) fn run_events_first(&self) {
        if let Some(last) = self.pace.overtaken.take() {
            last.move_to_back_with_earlier();
        }
    }

    /// Whether the running task should let the next turn pass before a file operation that it does itself. A few operations
    /// per poll are always allowed, so that a small file is opened, read and closed in one.
    #[inline]
    pub(crate) fn should_give_way(&self) -> bool {
        if self.needs_preempt() || !budget::spend() {
            return true;
        }
        budget::spent() > OPERATIONS_FREE
            && (!self.queue_now.borrow().is_empty() || self.has_overdue_events())
    }

    /// Whether an event or a submission waits. Checks at most once per [`CHECK_INTERVAL_NS`], because the threads driver needs a system call.
    fn has_overdue_events(&self) -> bool {
        let driver = self.driver.borrow();
        if !driver.is_real() {
            return false;
        }
        let now_ns = self.now_ns();
        if now_ns < self.pace.check_due_ns.get() {
            return false;
        }
        self.pace.check_due_ns.set(now_ns.saturating_add(CHECK_INTERVAL_NS));
        self.remote.has_woken()
            || driver.has_work()
            || self.next_event().is_some_and(|due_ns| due_ns <= now_ns)
    }
}

/// A full turn that takes less than this delays events too little to be ended early.
const FAST_TURN_NS: u64 = 20_000;
const CHECK_INTERVAL_NS: u64 = 8_000;
/// The part of a poll's budget that file operations may use although others wait.
const OPERATIONS_FREE: i64 = 5;
