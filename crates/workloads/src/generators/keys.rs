//! A few keys in use, so that calls conflict. Old keys keep their values for the final reads.

use std::ops::Range;

use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::one_of;

pub(super) struct Keys {
    in_use: Vec<Key>,
    /// The lowest key that was never used.
    next: u64,
    /// With few writes per key, many transactions create a key.
    writes_max: u32,
}

struct Key {
    key: u64,
    writes: u32,
}

impl Keys {
    pub(super) fn draw(test: &mut Test) -> Self {
        let count = one_of(test, [3, 1, 8]);
        Self {
            in_use: (0..count).map(|key| Key { key, writes: 0 }).collect(),
            next: count,
            writes_max: one_of(test, [16, 2, 16]),
        }
    }

    pub(super) fn any(&self, random: &SimRandomProvider) -> u64 {
        self.in_use[random.random_range(0..self.in_use.len())].key
    }

    /// Counts a confirmed write, and replaces the key if it has enough.
    pub(super) fn count_write(&mut self, key: u64) {
        let Some(index) = self.in_use.iter().position(|used| used.key == key) else { return };
        self.in_use[index].writes += 1;
        if self.in_use[index].writes == self.writes_max {
            self.in_use[index] = Key { key: self.unused(), writes: 0 };
        }
    }

    pub(super) const fn unused(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    pub(super) const fn all(&self) -> Range<u64> {
        0..self.next
    }
}
