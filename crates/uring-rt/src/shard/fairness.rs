//! Ends a turn of the event loop early if events wait behind tasks that keep becoming ready.
//!
//! A *round* polls the tasks that were ready at its start. Those were woken before any event that arrives meanwhile, so a
//! round is not interrupted. If events wait at its end, the turn ends, and their tasks run before the next round.

use std::cell::Cell;

use super::ShardCore;
use crate::base::budget;
use crate::sys::{ReadyList, TaskRef};

/// The times that decide whether a check for events is worth its cost.
#[derive(Default)]
pub(super) struct Pace {
    /// The last turns used all their polls, in less than [`FAST_TURN_NS`] each. Even a read of the clock would slow such a
    /// loop, so this many further turns pass without one.
    fast_turns_left: Cell<u64>,
    full_turn_ended_ns: Cell<u64>,
    check_due_ns: Cell<u64>,
    /// The budget that the running task had spent when one of its file operations last checked for events.
    checked_at_spent: Cell<i64>,
    /// The last of the ready tasks at the end of a round. Up to that task, its queue goes behind the tasks that events wake.
    overtaken: Cell<Option<TaskRef>>,
}

impl Pace {
    #[inline]
    pub(super) fn is_fast(&self) -> bool {
        self.fast_turns_left.get() > 0
    }
}

impl ShardCore {
    /// Records the end of a turn's polls. A turn is full if it has used all of them.
    #[inline]
    pub(super) fn note_turn(&self, is_full: bool) {
        let pace = &self.pace;
        let left = match pace.fast_turns_left.get() {
            _ if !is_full => 0,
            left @ 2.. => left - 1,
            left => {
                let (now_ns, turns) = (self.now_ns(), if left == 0 { 1 } else { FAST_TURNS });
                let took_ns = now_ns.saturating_sub(pace.full_turn_ended_ns.replace(now_ns));
                if took_ns < turns * FAST_TURN_NS { FAST_TURNS } else { 0 }
            }
        };
        pace.fast_turns_left.set(left);
    }

    /// Whether the turn ends at the end of a round, after which the tasks of `ready` are ready.
    #[cold]
    pub(super) fn should_end_turn(&self, ready: &ReadyList) -> bool {
        let has_events = !ready.is_empty() && self.has_overdue_events();
        if has_events {
            self.pace.overtaken.set(ready.last());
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
        let (spent, checked_at) = (budget::spent(), &self.pace.checked_at_spent);
        if spent <= OPERATIONS_FREE {
            checked_at.set(0);
            return false;
        }
        if !self.queue_now.borrow().is_empty() {
            return true;
        }
        if spent.abs_diff(checked_at.get()) < OPERATIONS_PER_CHECK {
            return false;
        }
        checked_at.set(spent);
        self.has_overdue_events()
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
/// A fast loop reads the clock once in this many turns.
const FAST_TURNS: u64 = 4;
const CHECK_INTERVAL_NS: u64 = 8_000;
/// The part of a poll's budget that file operations may use although others wait.
const OPERATIONS_FREE: i64 = 5;
/// A read of the clock costs a twentieth of a short cached read, so several such reads share one.
const OPERATIONS_PER_CHECK: u64 = 4;
