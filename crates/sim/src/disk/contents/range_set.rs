//! A set of byte offsets, stored as ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The end of each range by its start. Ranges are not empty, and neither overlap nor touch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::disk) struct RangeSet(BTreeMap<u64, u64>);

impl RangeSet {
    pub(in crate::disk) fn insert(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some((&other, &other_end)) = self.0.range(..=end).next_back().filter(|it| *it.1 >= start) {
            self.0.remove(&other);
            start = start.min(other);
            end = end.max(other_end);
        }
        self.0.insert(start, end);
    }

    pub(in crate::disk) fn remove(&mut self, range: &Range<u64>) {
        while let Some(other) = self.last_overlap(range) {
            self.0.remove(&other.start);
            self.insert(other.start..range.start);
            self.insert(range.end..other.end);
        }
    }

    pub(in crate::disk) fn overlaps(&self, range: &Range<u64>) -> bool {
        self.last_overlap(range).is_some()
    }

    pub(in crate::disk) fn iter(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    /// The parts of `range` that are not in the set, in order.
    pub(in crate::disk) fn gaps(&self, mut range: Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        while let Some(other) = self.last_overlap(&range) {
            gaps.push(other.end..range.end);
            range.end = other.start;
        }
        gaps.push(range);
        gaps.into_iter().rev().filter(|gap| !gap.is_empty()).collect()
    }

    fn last_overlap(&self, range: &Range<u64>) -> Option<Range<u64>> {
        let (&start, &end) = self.0.range(..range.end).next_back()?;
        (range.start < end && !range.is_empty()).then_some(start..end)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::RangeSet;
    use crate::random::stream::{Stream, scale};

    #[test]
    fn ranges_match_a_set_of_numbers() {
        let mut random = Stream::from_seed(1);
        let mut draw = |bound| scale(random.next_u64(), bound);
        let (mut ranges, mut numbers) = (RangeSet::default(), BTreeSet::new());
        for _ in 0..2000 {
            let start = draw(60);
            let range = start..start + draw(12);
            assert_eq!(ranges.overlaps(&range), range.clone().any(|number| numbers.contains(&number)));
            let absent = range.clone().filter(|number| !numbers.contains(number));
            assert!(ranges.gaps(range.clone()).into_iter().flatten().eq(absent));
            if draw(2) == 0 {
                ranges.insert(range.clone());
                numbers.extend(range);
            } else {
                ranges.remove(&range);
                numbers.retain(|number| !range.contains(number));
            }
            assert!(ranges.iter().flatten().eq(numbers.iter().copied()));
            assert!(ranges.iter().all(|range| !numbers.contains(&range.end)), "ranges must not touch");
        }
    }
}
