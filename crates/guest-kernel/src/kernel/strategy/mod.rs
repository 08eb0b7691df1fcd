//! The search for thread bugs: where a thread is preempted, for how long, and which one runs instead.
//!
//! Each process draws one [`Strategy`] when it starts its second thread. If the node decides 0 throughout, no strategy
//! is on, and only [`spin`] preempts a thread at an atomic operation.

pub(super) mod priorities;
mod spin;
mod stalls;
mod weights;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::ThreadId;
use crate::wire::Strategy;
pub(super) use spin::Round;
use spin::Spins;
use stalls::Stalls;
use weights::Weights;

/// A thread is about to run an atomic operation.
#[derive(Clone, Copy, Debug)]
pub struct Visit {
    /// Identifies the instruction and, roughly, its caller.
    pub context: usize,
    /// Whether the instruction is the hint of a spin loop.
    pub is_pause: bool,
    /// Whether the standard library starts or ends a thread, counts references, or checks a lock for poison.
    pub is_bookkeeping: bool,
    /// Changes with each system call and allocation of the process.
    pub calls: u64,
}

/// The answer to a [`Visit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Number of following visits of the context that the kernel need not see.
    pub skipped: u16,
    /// Whether the node must decide about a preemption here.
    pub is_candidate: bool,
    /// Whether the thread has run enough atomic operations to suggest that it spins.
    pub ends_round: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preemption {
    /// Whether the operation runs first. The code up to the next operation may use shared memory too.
    pub is_after: bool,
    /// The time for which the thread does not run, even if no other one can.
    pub stall: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Strategies {
    weights: Weights,
    /// See [`NodeConfig::counts_delays`](crate::wire::NodeConfig::counts_delays).
    pub(super) counts_delays: bool,
    pub(super) stalls: Stalls,
    pub(super) spins: Spins,
    /// Decisions about the next candidates.
    pub(super) decisions: VecDeque<u64>,
    /// Number of traps per site that has no space for a jump.
    pub(super) traps: BTreeMap<usize, u32>,
}

impl Strategies {
    pub(super) fn new(seed: u64, has_chaos: bool) -> Self {
        Self {
            weights: Weights::new(seed),
            counts_delays: false,
            stalls: Stalls::new(has_chaos),
            spins: Spins::default(),
            decisions: VecDeque::new(),
            traps: BTreeMap::new(),
        }
    }

    pub(super) fn set(&mut self, strategy: Strategy) {
        self.weights.set_odds(strategy.odds);
        self.stalls.set_enabled(strategy.has_stalls && !self.counts_delays);
    }

    /// The thread has ended.
    pub(super) fn remove(&mut self, thread: ThreadId) {
        self.spins.remove(thread);
        self.stalls.note_wait(thread);
    }

    /// `can_switch` says whether another thread is ready.
    pub(super) fn visit(&mut self, thread: ThreadId, visit: Visit, can_switch: bool, now: Duration) -> Plan {
        let stride_max = if visit.is_pause { spin::PAUSES_UNSEEN_MAX } else { spin::VISITS_UNSEEN_MAX };
        // Only a visit that the kernel sees can have a delay.
        let stride_max = if self.counts_delays {
            stride_max.min(self.weights.dense_stride(visit.context))
        } else {
            stride_max
        };
        let seen = self.weights.visit(visit.context, stride_max);
        Plan {
            skipped: seen.next_stride - 1,
            is_candidate: seen.is_due
                && (can_switch || self.stalls.is_allowed(thread, now))
                && self.weights.admits(visit.is_bookkeeping),
            ends_round: self.spins.count(thread, visit, seen.stride),
        }
    }

    /// Takes the node's decision about a candidate. 0 lets the thread run on, and 1 is the simplest preemption.
    pub(super) fn decide(&mut self, thread: ThreadId, now: Duration) -> Option<Preemption> {
        let decision = self.decisions.pop_front()?.checked_sub(1)?;
        Some(Preemption { is_after: decision % 2 == 1, stall: self.stalls.take(thread, decision / 2, now) })
    }
}
