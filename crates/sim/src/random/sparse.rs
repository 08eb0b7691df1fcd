//! A list in which most entries may never be used.

use std::collections::BTreeMap;

/// Values by number, each created on first use.
///
/// The first numbers share one array. Above them, only the numbers that were used take memory, apart from an index with
/// four bytes per number below [`INDEXED_MAX`].
#[derive(Debug)]
pub(crate) struct Sparse<T> {
    near: Vec<T>,
    /// For each number, the index of its value in `far` plus 1, or 0 if it has no value.
    index: Vec<u32>,
    /// The same for the numbers from [`INDEXED_MAX`] on.
    high_index: BTreeMap<u32, u32>,
    far: Vec<T>,
}

impl<T> Sparse<T> {
    /// An empty list.
    pub(crate) const fn new() -> Self {
        Self { near: Vec::new(), index: Vec::new(), high_index: BTreeMap::new(), far: Vec::new() }
    }

    /// The value of `number`, if it exists.
    #[inline]
    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        if let Some(value) = self.near.get(number as usize) {
            return Some(value);
        }
        let entry = self.index.get(number as usize).or_else(|| self.high_index.get(&number))?;
        self.far.get(entry.checked_sub(1)? as usize)
    }

    /// The value of `number`. `make` creates a missing value from its number.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn get_or_make(&mut self, number: u32, make: impl Fn(u32) -> T) -> &mut T {
        if (number as usize) < self.near.len() {
            return &mut self.near[number as usize];
        }
        self.far_or_make(number, make)
    }

    /// All existing values, in no particular order.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.near.iter_mut().chain(&mut self.far)
    }

    #[cold]
    #[inline(never)]
    fn far_or_make(&mut self, number: u32, make: impl Fn(u32) -> T) -> &mut T {
        if number < NEAR_MAX {
            let first_missing = u32::try_from(self.near.len()).unwrap_or(NEAR_MAX);
            self.near.extend((first_missing..=number).map(make));
            return &mut self.near[number as usize];
        }
        let entry = if number < INDEXED_MAX {
            let at = number as usize;
            if at >= self.index.len() {
                // Zeroed memory that is never touched takes no pages.
                let mut index = vec![0; (at + 1).next_power_of_two()];
                index[..self.index.len()].copy_from_slice(&self.index);
                self.index = index;
            }
            &mut self.index[at]
        } else {
            self.high_index.entry(number).or_default()
        };
        if *entry == 0 {
            self.far.push(make(number));
            *entry = u32::try_from(self.far.len()).expect("a list must have fewer than 2^32 values");
        }
        &mut self.far[*entry as usize - 1]
    }
}

const NEAR_MAX: u32 = 1024;
/// Limits the index to 64 MiB. Linux refuses an allocation beyond the host's memory, even if nothing touches it.
const INDEXED_MAX: u32 = 1 << 24;

#[cfg(test)]
mod tests {
    use super::{INDEXED_MAX, Sparse};

    #[test]
    fn each_number_has_its_own_value_near_and_far() {
        let mut sparse = Sparse::new();
        let numbers = [5, 0, 1023, 1024, 8_000_000, 1025, 5, 1024, 8_000_000];
        for number in numbers {
            assert_eq!(*sparse.get_or_make(number, |number| (number, 0)), (number, 0));
        }
        for number in numbers {
            sparse.get_or_make(number, |_| panic!("the value must exist")).1 += 1;
        }
        assert_eq!(sparse.get(8_000_000), Some(&(8_000_000, 2)));
        assert_eq!((sparse.get(1026), sparse.get(9_000_000)), (None, None));
        assert_eq!(sparse.iter_mut().map(|(_, count)| *count).sum::<u32>(), 9);
        assert_eq!(sparse.far.len(), 3, "the list created values that were not requested");
    }

    #[test]
    fn high_numbers_do_not_grow_the_index() {
        let mut sparse = Sparse::new();
        for number in [999_000_000, u32::MAX, INDEXED_MAX, 999_000_000] {
            sparse.get_or_make(number, |number| number);
            assert_eq!(sparse.get(number), Some(&number));
        }
        assert_eq!(sparse.get(999_000_001), None);
        assert_eq!(sparse.far, [999_000_000, u32::MAX, INDEXED_MAX]);
        assert!(sparse.index.is_empty());
    }
}
