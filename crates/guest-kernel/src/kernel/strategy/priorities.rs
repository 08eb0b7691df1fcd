//! Runs the ready thread with the highest priority. A preempted thread drops to the lowest one.
//!
//! With even chances, a thread is rarely left behind for long, but many bugs need that (Burckhardt and others, "A
//! randomized scheduler with probabilistic guarantees of finding bugs", 2010, known as PCT).

use std::collections::BTreeMap;

use crate::kernel::ThreadId;

#[derive(Debug, Default)]
pub(in crate::kernel) struct Priorities {
    ranks: BTreeMap<ThreadId, i64>,
    /// The rank of the thread that dropped last. Ranks of new threads are not negative.
    lowest: i64,
    picks: u32,
}

impl Priorities {
    /// Gives a thread its first priority. Of equal threads, the one that was ready first runs.
    pub(in crate::kernel) fn add(&mut self, thread: ThreadId, decision: u64) {
        self.ranks.insert(thread, decision.cast_signed());
    }

    pub(in crate::kernel) fn remove(&mut self, thread: ThreadId) {
        self.ranks.remove(&thread);
    }

    pub(in crate::kernel) fn drop_to_lowest(&mut self, thread: ThreadId) {
        self.lowest -= 1;
        self.ranks.insert(thread, self.lowest);
    }

    /// Whether one of `ready` must take over from `running`.
    pub(in crate::kernel) fn is_outranked(&self, running: ThreadId, ready: &[ThreadId]) -> bool {
        ready.iter().any(|thread| self.rank(*thread) > self.rank(running))
    }

    /// The index of the next thread in `ready`, which is in the order of arrival.
    pub(in crate::kernel) fn pick(&mut self, ready: &[ThreadId]) -> usize {
        let best = (0..ready.len()).rev().max_by_key(|index| self.rank(ready[*index])).unwrap_or(0);
        self.picks = if best == 0 { 0 } else { self.picks + 1 };
        // Two threads that wake each other must not starve a third.
        if self.picks == PASSED_OVER_MAX {
            self.drop_to_lowest(ready[best]);
            self.picks = 0;
        }
        best
    }

    fn rank(&self, thread: ThreadId) -> i64 {
        self.ranks.get(&thread).copied().unwrap_or(0)
    }
}

/// Number of consecutive picks that may pass over the thread that has been ready longest.
const PASSED_OVER_MAX: u32 = 256;
