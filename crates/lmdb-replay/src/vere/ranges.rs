//! Sets of event numbers as ranges.

use std::collections::BTreeMap;
use std::fmt;

/// A set of event numbers. Its memory grows with the number of gaps, not with the number of events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    pub(crate) fn insert(&mut self, number: u64) {
        // Most numbers continue the last range.
        match self.0.last_entry() {
            Some(mut last) if last.get().checked_add(1) == Some(number) => *last.get_mut() = number,
            _ => self.insert_range(number, number),
        }
    }

    /// Adds the numbers from `first` to `last`. If `last` is less than `first`, adds nothing.
    pub(crate) fn insert_range(&mut self, first: u64, last: u64) {
        if first > last {
            return;
        }
        let (mut first, mut last) = (first, last);
        // Merge the range before, if it overlaps or touches this one, and then all later ranges that do.
        let before = self.0.range(..first).next_back().map(|(start, end)| (*start, *end));
        if let Some((start, end)) = before
            && end.saturating_add(1) >= first
        {
            (first, last) = (start, last.max(end));
        }
        while let Some((&start, &end)) = self.0.range(first..=last.saturating_add(1)).next() {
            last = last.max(end);
            self.0.remove(&start);
        }
        self.0.insert(first, last);
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.0.range(..=number).next_back().is_some_and(|(_, end)| *end >= number)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of ranges.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The ranges in ascending order, as first and last number.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|(first, last)| (*first, *last))
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.0.first_key_value().map(|(first, _)| *first)
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.0.last_key_value().map(|(_, last)| *last)
    }

    pub(crate) fn extend(&mut self, other: &Self) {
        other.iter().for_each(|(first, last)| self.insert_range(first, last));
    }

    /// The numbers from `first` to `last` that are not in the set.
    pub(crate) fn missing(&self, first: u64, last: u64) -> Self {
        let mut missing = Self::default();
        let mut next = first;
        for (start, end) in self.iter().filter(|(_, end)| *end >= first) {
            if start > last || next > last {
                break;
            }
            if start > next {
                missing.insert_range(next, (start - 1).min(last));
            }
            match end.checked_add(1) {
                Some(after) => next = next.max(after),
                None => return missing,
            }
        }
        missing.insert_range(next, last);
        missing
    }
}

/// Writes `40, 93 to 140`. After 20 ranges, writes only the number of the others.
impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.iter().enumerate().take(SHOWN) {
            let separator = if at == 0 { "" } else { ", " };
            if first == last {
                write!(f, "{separator}{first}")?;
            } else {
                write!(f, "{separator}{first} to {last}")?;
            }
        }
        match self.0.len().checked_sub(SHOWN) {
            Some(more) if more > 0 => write!(f, " and {more} more ranges"),
            _ => Ok(()),
        }
    }
}

const SHOWN: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Every sequence of four small ranges gives the set of its numbers, in as few ranges as can be.
    #[test]
    fn ranges_are_the_sets_of_their_numbers() {
        let all: Vec<(u64, u64)> =
            (0..6).flat_map(|first| (first..6).map(move |last| (first, last))).collect();
        for a in &all {
            for b in &all {
                for c in &all {
                    let mut ranges = Ranges::default();
                    let mut bits = [false; 8];
                    for &(first, last) in [a, b, c] {
                        ranges.insert_range(first, last);
                        (first..=last).for_each(|number| bits[usize::try_from(number).unwrap()] = true);
                    }
                    let set: Vec<u64> =
                        (0..8).zip(bits).filter(|(_, bit)| *bit).map(|(number, _)| number).collect();
                    assert_eq!((0..8).filter(|number| ranges.contains(*number)).collect::<Vec<u64>>(), set);
                    let runs = 1 + set.windows(2).filter(|pair| pair[0] + 1 < pair[1]).count();
                    assert_eq!(ranges.iter().count(), runs);
                    let missing = ranges.missing(1, 6);
                    assert!((0..8).all(|number| {
                        missing.contains(number) == ((1..=6).contains(&number) && !ranges.contains(number))
                    }));
                }
            }
        }
    }

    #[test]
    fn ranges_include_the_greatest_numbers() {
        let mut ranges = Ranges::default();
        ranges.insert(u64::MAX);
        ranges.insert(u64::MAX - 1);
        assert_eq!(ranges.iter().collect::<Vec<_>>(), [(u64::MAX - 1, u64::MAX)]);
        assert_eq!(ranges.missing(u64::MAX - 2, u64::MAX).to_string(), (u64::MAX - 2).to_string());
    }
}
