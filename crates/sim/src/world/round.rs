//! A queue that allows removal at any position.

/// Slots of tasks in insertion order. Any of them can be removed.
///
/// A removed slot leaves a gap. In a short queue, the nth remaining slot is found by a linear search. A long one
/// uses a tree of counts (Fenwick, "A new data structure for cumulative frequency tables", 1994).
#[derive(Debug, Default)]
pub(crate) struct Round {
    slots: Vec<u32>,
    /// All indices before this one are gaps.
    first: usize,
    left: usize,
    /// A Fenwick tree: `counts[i]` is the number of remaining slots in the `i & i.wrapping_neg()` indices that end
    /// before index `i`. Empty until it is needed.
    counts: Vec<u32>,
}

impl Round {
    /// Marks a gap.
    pub(crate) const GONE: u32 = u32::MAX;

    /// The number of remaining slots.
    pub(super) const fn len(&self) -> usize {
        self.left
    }

    /// Whether no slot remains.
    pub(super) const fn is_empty(&self) -> bool {
        self.left == 0
    }

    /// Adds a slot and returns its index.
    pub(super) fn push(&mut self, slot: u32) -> u32 {
        let index = self.slots.len();
        self.slots.push(slot);
        self.left += 1;
        self.counts.clear();
        u32::try_from(index).expect("a round must have fewer than 2^32 indices")
    }

    /// The slot at `index`.
    pub(super) fn slot(&self, index: u32) -> u32 {
        self.slots[index as usize]
    }

    /// The index of the first slot for which `is_it` returns `true`.
    pub(super) fn find(&self, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let mut indices = (self.first..).zip(&self.slots[self.first..]);
        let (index, _) = indices.find(|(_, slot)| **slot != Self::GONE && is_it(**slot))?;
        u32::try_from(index).ok()
    }

    /// Removes and returns the nth remaining slot, counted from 0.
    pub(super) fn take(&mut self, nth: usize) -> Option<u32> {
        if nth >= self.left {
            return None;
        }
        let index = if nth == 0 {
            self.first
        } else if self.slots.len() - self.first <= FEW {
            let left = (self.first..self.slots.len()).filter(|index| self.slots[*index] != Self::GONE);
            left.into_iter().nth(nth)?
        } else {
            self.index_of(nth)
        };
        let slot = self.slots[index];
        self.remove(u32::try_from(index).ok()?);
        Some(slot)
    }

    /// Removes the slot at `index`.
    pub(super) fn remove(&mut self, index: u32) {
        let index = index as usize;
        debug_assert_ne!(self.slots[index], Self::GONE, "a slot must be removed only once");
        self.slots[index] = Self::GONE;
        self.left -= 1;
        if self.left == 0 {
            self.slots.clear();
            self.counts.clear();
            self.first = 0;
            return;
        }
        while self.slots[self.first] == Self::GONE {
            self.first += 1;
        }
        let mut node = index + 1;
        while let Some(count) = self.counts.get_mut(node) {
            *count -= 1;
            node += node.isolate_lowest_one();
        }
    }

    /// The index of the nth remaining slot.
    fn index_of(&mut self, nth: usize) -> usize {
        if self.counts.is_empty() {
            self.count();
        }
        let (mut index, mut rest) = (0, nth);
        let mut step = (self.counts.len() - 1).next_power_of_two();
        while step > 0 {
            if let Some(count) = self.counts.get(index + step).map(|count| *count as usize)
                && count <= rest
            {
                index += step;
                rest -= count;
            }
            step /= 2;
        }
        index
    }

    #[cold]
    fn count(&mut self) {
        self.counts = vec![0; self.slots.len() + 1];
        for node in 1..self.counts.len() {
            self.counts[node] += u32::from(self.slots[node - 1] != Self::GONE);
            let above = node + node.isolate_lowest_one();
            if above < self.counts.len() {
                self.counts[above] += self.counts[node];
            }
        }
    }
}

const FEW: usize = 64;

#[cfg(test)]
mod tests {
    use super::Round;
    use crate::random::stream::{Stream, scale};

    /// Compares the queue with a plain list.
    #[test]
    fn take_counts_only_remaining_slots() {
        let mut random = Stream::from_seed(3);
        for size in [1, 5, 64, 65, 100, 1000] {
            let (mut round, mut list) = (Round::default(), Vec::new());
            for slot in 0..size {
                assert_eq!(round.push(slot + 7), slot);
                list.push(slot + 7);
            }
            while !list.is_empty() {
                let mut draw =
                    |bound: usize| usize::try_from(scale(random.next_u64(), bound as u64)).unwrap();
                let nth = draw(list.len());
                let slot = list.remove(nth);
                if draw(4) == 0 {
                    let index = round.find(|other| other == slot).unwrap();
                    assert_eq!(round.slot(index), slot);
                    round.remove(index);
                } else {
                    assert_eq!(round.take(nth), Some(slot));
                }
                if draw(size as usize) == 0 {
                    let slot = 10_000 + u32::try_from(list.len()).unwrap();
                    if !list.contains(&slot) && list.len() > 3 {
                        round.push(slot);
                        list.push(slot);
                    }
                }
                assert_eq!(round.len(), list.len());
            }
            assert!(round.is_empty() && round.take(0).is_none());
        }
    }
}
