//! Walks through the combinations of the values that a Compose file varies.

use crate::campaign::search::branches::index;
use crate::random::choice::Tape;
use crate::random::setup_sites::{SETTINGS, key};
use crate::random::stream::Stream;

pub(super) struct Combinations {
    /// For each value of each variable, the number of its uses.
    uses: Vec<Vec<u64>>,
    /// The combinations that this round has not used yet, each as the indices of its values.
    left: Vec<Vec<usize>>,
    random: Stream,
}

impl Combinations {
    /// `counts` has the number of values of each variable.
    pub(super) fn new(master_seed: u64, counts: &[usize]) -> Self {
        let random = Stream::from_seed(master_seed).fork("combinations");
        Self { uses: counts.iter().map(|count| vec![0; *count]).collect(), left: Vec::new(), random }
    }

    /// The entries of the next one. It has the least used values, so even a short search meets each value.
    pub(super) fn next(&mut self) -> Tape {
        if self.left.is_empty() {
            self.left = self.uses.iter().fold(vec![Vec::new()], |starts, values| {
                starts
                    .iter()
                    .flat_map(|start| (0..values.len()).map(move |it| [&start[..], &[it]].concat()))
                    .collect()
            });
            for last in 1..self.left.len() {
                self.left.swap(last, index(&mut self.random, last + 1));
            }
        }
        let uses = |position: &usize| {
            self.left[*position].iter().zip(&self.uses).map(|(value, uses)| uses[*value]).sum::<u64>()
        };
        let position = (0..self.left.len()).min_by_key(uses).expect("each variable must have a value");
        let values = self.left.swap_remove(position);
        values.iter().zip(&mut self.uses).for_each(|(value, uses)| uses[*value] += 1);
        SETTINGS.map(key).zip(values.into_iter().map(|value| value as u64)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Combinations, Tape};

    #[test]
    fn each_round_has_all_combinations_and_begins_with_all_values() {
        let mut combinations = Combinations::new(1, &[3, 2, 3]);
        for _ in 0..2 {
            let round: Vec<Tape> = (0..18).map(|_| combinations.next()).collect();
            assert_eq!(round.iter().collect::<BTreeSet<_>>().len(), 18);
            assert_eq!(round[..3].iter().flatten().collect::<BTreeSet<_>>().len(), 8);
        }
    }
}
