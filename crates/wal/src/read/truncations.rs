//! The truncations of an open log, for followers.

use std::collections::VecDeque;

use samestep_replay_traits::Index;

/// The truncations that a follower may not have seen yet.
///
/// A follower only needs the lowest truncation since its last check. So a truncation is forgotten when an equal or
/// lower one follows.
///
/// The length of the list is limited. Beyond the limit, the two oldest truncations are merged into one with the lower
/// index and the later time. A follower that lags far may therefore be sent back too far, but never too little.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truncations {
    count: u64,
    /// Number of each truncation and its first removed index. Both are ascending.
    lowest: VecDeque<(u64, Index)>,
}

impl Truncations {
    /// Records that the entries from `from` on were removed.
    pub(crate) fn push(&mut self, from: Index) {
        self.count += 1;
        while self.lowest.back().is_some_and(|&(_, lowest)| lowest >= from) {
            self.lowest.pop_back();
        }
        self.lowest.push_back((self.count, from));
        if self.lowest.len() > KEPT_MAX
            && let (Some((_, from)), Some(second)) = (self.lowest.pop_front(), self.lowest.front_mut())
        {
            second.1 = from;
        }
    }

    /// Number of truncations so far.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The lowest truncation after the first `seen` ones.
    pub(crate) fn lowest_since(&self, seen: u64) -> Option<Index> {
        let position = self.lowest.partition_point(|&(number, _)| number <= seen);
        self.lowest.get(position).map(|&(_, from)| from)
    }
}

/// Maximum length of the list.
const KEPT_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares with a plain list, for every time at which a follower may have checked last.
    #[test]
    fn lowest_truncation_since_any_count_is_known() {
        let mut truncations = Truncations::default();
        let mut all = Vec::new();
        for number in 0..300_u64 {
            let from = Index::new(number * 7919 % 101 + number / 3);
            truncations.push(from);
            all.push(from);
            for seen in 0..=all.len() {
                let expected = all[seen..].iter().min().copied();
                assert_eq!(truncations.lowest_since(seen as u64), expected, "{all:?} since {seen}");
            }
        }
    }

    /// Beyond the limit, the answer may be too low but is never too high.
    #[test]
    fn compacted_list_never_overestimates_the_index() {
        let mut truncations = Truncations::default();
        for from in 0..3000 {
            truncations.push(Index::new(from));
        }
        for seen in 0..3000 {
            let found = truncations.lowest_since(seen).expect("there was one since");
            assert!(found.get() <= seen, "{found} since {seen}");
        }
        assert_eq!(truncations.lowest_since(2990), Some(Index::new(2990)));
        assert_eq!(truncations.lowest_since(3000), None);
    }
}
