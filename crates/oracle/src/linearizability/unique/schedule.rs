//! Looks for an order of the chains in which each value is overwritten in time for its mismatches.
//!
//! The chain with the earliest first return is tried first, which seldom needs backtracking. The search is incomplete
//! and takes a linear number of steps. An order that it finds is valid; a failure proves nothing.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::values::{Moment, Values};
use super::zones::Zone;

/// Whether a valid order was found. `zones` have passed [`super::zones::check`].
pub(super) fn finds_order(values: &Values, zones: &[Zone]) -> bool {
    let mut schedule = Schedule {
        values,
        zones,
        required: zones.partition_point(|zone| zone.first_return != Moment::NEVER),
        unplaced: (0..zones.len()).collect(),
        steps_left: STEPS_BASE + STEPS_PER_VALUE * values.by_id.len(),
    };
    schedule.run()
}

struct Schedule<'a> {
    values: &'a Values,
    zones: &'a [Zone],
    /// The number of chains that are not optional. They come first in `zones`.
    required: usize,
    unplaced: BTreeSet<usize>,
    steps_left: usize,
}

/// A prefix of an order.
struct Frame {
    /// The moment by which the next chain must begin.
    deadline: Moment,
    /// A hash of the set of placed chains. A collision only skips an order.
    placed: u64,
    /// The chain that was last tried as the next one.
    candidate: Option<usize>,
    tries: usize,
}

impl Schedule<'_> {
    fn run(&mut self) -> bool {
        let mut stack = vec![Frame { deadline: Moment::NEVER, placed: 0, candidate: None, tries: 0 }];
        let mut failed = BTreeSet::new();
        while self.steps_left > 0
            && let Some(frame) = stack.last_mut()
        {
            self.unplaced.extend(frame.candidate);
            let Some(index) = self.next_candidate(frame) else {
                failed.insert((frame.placed, frame.deadline));
                stack.pop();
                continue;
            };
            self.steps_left -= 1;
            self.unplaced.remove(&index);
            let placed = frame.placed ^ xxh3_64(&(index as u64).to_le_bytes());
            if let Some(deadline) = self.place(index, frame.deadline)
                && !failed.contains(&(placed, deadline))
            {
                if deadline == Moment::NEVER && self.first_return() == Moment::NEVER {
                    return true;
                }
                stack.push(Frame { deadline, placed, candidate: None, tries: 0 });
            }
        }
        false
    }

    /// Advances `frame` through the first required chains, and then through the first optional ones.
    fn next_candidate(&self, frame: &mut Frame) -> Option<usize> {
        let mut from = frame.candidate.map_or(0, |last| last + 1);
        if frame.tries >= REQUIRED_TRIES_MAX {
            from = from.max(self.required);
        }
        let index = *self.unplaced.range(from..).next()?;
        if index >= self.required {
            frame.tries = frame.tries.max(REQUIRED_TRIES_MAX);
            if frame.deadline == Moment::NEVER || frame.tries >= REQUIRED_TRIES_MAX + OPTIONAL_TRIES_MAX {
                return None;
            }
        }
        frame.tries += 1;
        frame.candidate = Some(index);
        Some(index)
    }

    /// Appends a chain that must begin by `deadline`. Returns the deadline for the next chain, or `None` if this one
    /// cannot come next.
    fn place(&mut self, index: usize, mut deadline: Moment) -> Option<Moment> {
        let values = self.values;
        let zone = &self.zones[index];
        let first_return = self.first_return();
        if first_return <= zone.last_invocation {
            return None;
        }
        let mut tail = zone.head;
        for id in values.chain(zone.head) {
            self.steps_left = self.steps_left.saturating_sub(1);
            if deadline < values.earliest_write(id) {
                return None;
            }
            deadline = values.overwrite_deadline(id, deadline.min(values.by_id[id].first_return));
            if deadline < values.by_id[id].last_invocation {
                return None;
            }
            tail = id;
        }
        // A pending compare-and-set can extend the chain. That postpones the deadline, and hinders no other chain.
        while deadline != Moment::NEVER {
            let successors = values.by_id[tail].pending_successors.iter();
            let in_time = successors.filter(|&&id| values.earliest_write(id) < deadline.min(first_return));
            let Some(best) = in_time.map(|&id| (values.overwrite_deadline(id, deadline), id)).max() else {
                break;
            };
            (deadline, tail) = best;
        }
        Some(deadline)
    }

    /// The first return of the chains that are not placed.
    fn first_return(&self) -> Moment {
        self.unplaced.first().map_or(Moment::NEVER, |&index| self.zones[index].first_return)
    }
}

const STEPS_BASE: usize = 1_000_000;
const STEPS_PER_VALUE: usize = 64;
const REQUIRED_TRIES_MAX: usize = 64;
const OPTIONAL_TRIES_MAX: usize = 4;
