//! A sequence of steps, in a form that fits into an environment variable.

use std::fmt;

use samestep_provider_traits::SeededRandom;

use super::Generator;

/// Some of the steps that a seed draws.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    /// Has one bit for each step that the case includes.
    kept: u64,
}

impl Case {
    pub(super) fn whole<G: Generator>(seed: u64) -> Self {
        let count = G::draw(&SeededRandom::new(seed)).len();
        assert!((1..=64).contains(&count), "a sequence has 1 to 64 steps");
        Self { seed, kept: u64::MAX >> (64 - count) }
    }

    pub(super) fn parse(text: &str) -> Self {
        let (seed, kept) = text.split_once(':').unwrap();
        Self { seed: seed.parse().unwrap(), kept: u64::from_str_radix(kept, 16).unwrap() }
    }

    pub(super) fn steps<G: Generator>(self) -> Vec<G::Step> {
        let all = G::draw(&SeededRandom::new(self.seed)).into_iter().enumerate();
        all.filter(|(index, _)| self.kept >> index & 1 == 1).map(|(_, step)| step).collect()
    }

    /// The case with only its first `count` steps.
    pub(super) fn prefix(self, count: usize) -> Self {
        Self { kept: self.bits().take(count).sum(), ..self }
    }

    /// The case without its step at `index`.
    pub(super) fn without(self, index: usize) -> Self {
        Self { kept: self.kept & !self.bits().nth(index).unwrap(), ..self }
    }

    /// The case with the steps that both have.
    pub(super) fn common(self, other: Self) -> Self {
        Self { kept: self.kept & other.kept, ..self }
    }

    pub(super) fn len(self) -> usize {
        self.bits().count()
    }

    fn bits(self) -> impl Iterator<Item = u64> {
        (0..64).map(|index| 1 << index).filter(move |bit| self.kept & bit != 0)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:x}", self.seed, self.kept)
    }
}
