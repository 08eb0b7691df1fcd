//! Decisions about threads: which one runs next, and when one is preempted.
//!
//! The node makes each decision as a number, whose ordinary value is 0. With zeros alone, a thread runs until it
//! waits, and then the thread that was ready first runs. So a simulator can search for the fewest other values that
//! make a program fail.

use std::collections::VecDeque;

use super::ThreadId;
use super::strategy::priorities::Priorities;
use crate::wire::Decision;

/// Decisions that the node has made in advance.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    next: VecDeque<u64>,
    preemptions: VecDeque<u64>,
    /// Number of calls in the current stretch at which a preemption was possible.
    calls: u64,
    /// Number of such calls since the start.
    all_calls: u64,
    /// The preempted call of the current stretch, from 1. 0 if none is preempted.
    preempted: u64,
    /// Number of consecutive calls of one thread while another could run.
    calls_in_a_row: u32,
    /// If set, they pick the next thread, and the decisions of `next` are first priorities.
    priorities: Option<Priorities>,
}

impl Schedule {
    /// The kind of the next decision, if it is missing.
    pub(super) fn missing(&self) -> Option<Decision> {
        if self.next.is_empty() {
            Some(Decision::Next)
        } else if self.calls == 0 && self.preemptions.is_empty() {
            Some(Decision::Call)
        } else {
            None
        }
    }

    pub(super) fn add_picks(&mut self, decisions: Vec<u64>) {
        self.next.extend(decisions);
    }

    pub(super) fn add_preemptions(&mut self, decisions: Vec<u64>) {
        self.preemptions.extend(decisions);
    }

    pub(super) fn use_priorities(&mut self) {
        self.priorities = Some(Priorities::default());
    }

    pub(super) fn has_priorities(&self) -> bool {
        self.priorities.is_some()
    }

    /// Gives a thread its first priority.
    pub(super) fn rank(&mut self, thread: ThreadId) {
        if let Some(priorities) = &mut self.priorities {
            priorities.add(thread, self.next.pop_front().unwrap_or(0));
        }
    }

    /// The thread was preempted.
    pub(super) fn demote(&mut self, thread: ThreadId) {
        if let Some(priorities) = &mut self.priorities {
            priorities.drop_to_lowest(thread);
        }
    }

    /// The thread has ended.
    pub(super) fn remove(&mut self, thread: ThreadId) {
        if let Some(priorities) = &mut self.priorities {
            priorities.remove(thread);
        }
    }

    pub(super) fn is_outranked(&self, running: ThreadId, ready: &[ThreadId]) -> bool {
        self.priorities.as_ref().is_some_and(|priorities| priorities.is_outranked(running, ready))
    }

    /// The index of the thread that runs next. `ready` is in the order in which they became ready.
    pub(super) fn pick_ready(&mut self, ready: &[ThreadId]) -> usize {
        let Some(priorities) = &mut self.priorities else { return self.pick(ready.len()) };
        self.calls_in_a_row = 0;
        priorities.pick(ready)
    }

    /// Picks one of `count` threads, in the order in which they became ready. A single thread needs no decision.
    pub(super) fn pick(&mut self, count: usize) -> usize {
        self.calls_in_a_row = 0;
        if count < 2 {
            return 0;
        }
        let decision = self.next.pop_front().unwrap_or(0);
        usize::try_from(decision % count as u64).expect("a remainder of `count` must fit a usize")
    }

    /// Number of allocations that may pass without a decision. `can_switch` says whether another thread is ready.
    ///
    /// A switch costs as much as hundreds of allocations, so a long stress test is preempted at ever fewer of them.
    pub(super) fn skipped_allocations_max(&self, can_switch: bool) -> u32 {
        let doublings =
            if can_switch { (self.all_calls / DOUBLING_CALLS).min(DOUBLINGS_MAX) } else { DOUBLINGS_MAX };
        (1 << doublings) - 1
    }

    /// Counts skipped allocations towards the thread's time slice.
    pub(super) fn count_skipped(&mut self, allocations: u32) {
        self.calls_in_a_row += allocations;
    }

    /// Whether the thread is preempted at this call.
    pub(super) fn preempts(&mut self) -> bool {
        if self.calls == 0 {
            self.preempted = self.preemptions.pop_front().unwrap_or(0);
        }
        self.calls += 1;
        self.all_calls += 1;
        self.calls_in_a_row += 1;
        let is_preempted = self.calls == self.preempted || self.calls_in_a_row >= CALLS_IN_A_ROW_MAX;
        if self.calls == Decision::CALLS_PER_DECISION {
            self.calls = 0;
        }
        is_preempted
    }
}

/// Number of calls after which a thread that never waits is preempted in any case.
const CALLS_IN_A_ROW_MAX: u32 = 10_000;
/// Number of calls with a decision after which the share of allocations with a decision halves.
const DOUBLING_CALLS: u64 = 1 << 16;
const DOUBLINGS_MAX: u64 = 8;
