//! The rolling hash of a run at intermediate points. It locates the first event that differs between two long runs
//! without keeping all events of either.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The rolling hash at regular intervals of `every` events. When there are [`CHECKPOINTS_MAX`] hashes, every second one
/// is removed, and the interval doubles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TraceCheckpoints {
    every: u64,
    hashes: Vec<u64>,
}

impl TraceCheckpoints {
    pub(crate) const fn new() -> Self {
        Self { every: EVENTS_BETWEEN_MIN, hashes: Vec::new() }
    }

    /// Notes that the hash after `count` events is `hash`. Must be called after each event.
    pub(crate) fn note(&mut self, count: u64, hash: u64) {
        if !count.is_multiple_of(self.every) {
            return;
        }
        self.hashes.push(hash);
        if self.hashes.len() == CHECKPOINTS_MAX {
            let mut index = 0;
            self.hashes.retain(|_| {
                index += 1;
                index % 2 == 0
            });
            self.every *= 2;
        }
    }

    /// A range of event numbers that contains the first difference, if there is one. If the shorter run has no
    /// difference up to its last checkpoint, the range is one interval and one event long.
    pub(crate) fn first_difference(&self, other: &Self) -> Range<u64> {
        let step = self.every.max(other.every);
        let at = |checkpoints: &Self, index: u64| {
            let index = usize::try_from((index + 1) * step / checkpoints.every - 1).ok()?;
            checkpoints.hashes.get(index).copied()
        };
        let mut index = 0;
        while let (Some(one), Some(another)) = (at(self, index), at(other, index)) {
            if one != another {
                return index * step..(index + 1) * step;
            }
            index += 1;
        }
        index * step..(index + 1) * step + 1
    }
}

const EVENTS_BETWEEN_MIN: u64 = 64;
const CHECKPOINTS_MAX: usize = 1024;

const _: () = assert!(CHECKPOINTS_MAX.is_multiple_of(2));

#[cfg(test)]
mod tests {
    use super::{CHECKPOINTS_MAX, TraceCheckpoints};

    /// A run of `count` events that differs from the others from event `differs` on.
    fn run(count: u64, differs: u64) -> TraceCheckpoints {
        let mut checkpoints = TraceCheckpoints::new();
        for event in 0..count {
            checkpoints.note(event + 1, if event < differs { event } else { !event });
        }
        checkpoints
    }

    #[test]
    fn the_first_difference_is_between_two_marks() {
        for (count, differs) in [(1_000, 0), (1_000, 63), (1_000, 64), (1_000, 999), (3_000_000, 2_345_678)] {
            let window = run(count, u64::MAX).first_difference(&run(count, differs));
            assert!(window.contains(&differs), "{differs} of {count}: {window:?}");
            assert!(window.end - window.start <= (count / 256).max(65), "{differs} of {count}: {window:?}");
        }
    }

    /// A run that ends early differs where it ends, even if the other run's checkpoints are farther apart.
    #[test]
    fn runs_of_other_lengths_differ_where_the_shorter_ends() {
        for (count, longer) in [(0, 1), (64, 65), (100, 1_000_000), (1_000_000, 1_000_001)] {
            for (one, other) in [(count, longer), (longer, count)] {
                let window = run(one, u64::MAX).first_difference(&run(other, u64::MAX));
                assert!(window.contains(&count), "{one} and {other}: {window:?}");
            }
        }
    }

    #[test]
    fn the_number_of_checkpoints_is_bounded() {
        assert!(run(10_000_000, u64::MAX).hashes.len() < CHECKPOINTS_MAX);
    }
}
