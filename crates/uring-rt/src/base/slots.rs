//! A table of slots with generations. Completions refer to a slot by a key, which may be stale.
//!
//! A key consists of an index and the slot's generation. When a slot is freed its generation changes, so a late
//! completion for the earlier value finds nothing.

use std::fmt;

/// Identifies one value in one slot. Used as the ring's `user_data`: index in the lower half, generation in the upper.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key(u64);

impl Key {
    /// Restores a key from the `bits` that were given to the kernel. Any bits are allowed: a key that matches no value
    /// finds nothing.
    pub(crate) const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The key as the kernel gets it. Never one of the reserved values, see [`GENERATION_MAX`].
    pub(crate) const fn to_bits(self) -> u64 {
        self.0
    }

    /// The index of the slot, which is reused for later values.
    pub(crate) const fn slot(self) -> usize {
        self.index() as usize
    }

    const fn new(index: u32, generation: u32) -> Self {
        Self(index as u64 | (generation as u64) << 32)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the index is the lower half of the key")]
    const fn index(self) -> u32 {
        self.0 as u32
    }

    const fn generation(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index(), self.generation())
    }
}

/// The table. It grows as needed; its owner limits the number of values.
#[derive(Debug)]
pub(crate) struct Slots<T> {
    entries: Vec<Slot<T>>,
    free: Option<u32>,
    len: usize,
}

#[derive(Debug)]
struct Slot<T> {
    generation: u32,
    state: State<T>,
}

#[derive(Debug)]
enum State<T> {
    Full(T),
    /// An empty slot, with the next one on the free list.
    Free(Option<u32>),
}

impl<T> Slots<T> {
    pub(crate) const fn new() -> Self {
        Self { entries: Vec::new(), free: None, len: 0 }
    }

    #[inline]
    pub(crate) fn insert(&mut self, value: T) -> Key {
        self.len += 1;
        // The value is written in one place only, so that the compiler can build it there without a copy.
        let index = match self.free {
            Some(index) => index,
            None => self.grow(),
        };
        let slot = &mut self.entries[index as usize];
        let State::Free(next) = slot.state else { unreachable!("a slot on the free list must be free") };
        self.free = next;
        slot.state = State::Full(value);
        Key::new(index, slot.generation)
    }

    /// Adds a free slot. Called only if there is no other.
    #[cold]
    fn grow(&mut self) -> u32 {
        let index = u32::try_from(self.entries.len()).expect("a table must have fewer than 2^32 slots");
        self.entries.push(Slot { generation: 1, state: State::Free(None) });
        index
    }

    /// Removes and returns the value of `key`, or `None` if the key is stale.
    #[inline]
    pub(crate) fn remove(&mut self, key: Key) -> Option<T> {
        let slot = self.entries.get_mut(key.index() as usize)?;
        if slot.generation != key.generation() || matches!(slot.state, State::Free(_)) {
            return None;
        }
        slot.generation = if slot.generation == GENERATION_MAX { 1 } else { slot.generation + 1 };
        let State::Full(value) = std::mem::replace(&mut slot.state, State::Free(self.free)) else {
            unreachable!("the slot was checked to be full");
        };
        self.free = Some(key.index());
        self.len -= 1;
        Some(value)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: Key) -> Option<&mut T> {
        match self.entries.get_mut(key.index() as usize)? {
            Slot { generation, state: State::Full(value) } if *generation == key.generation() => Some(value),
            _ => None,
        }
    }

    pub(crate) fn get(&self, key: Key) -> Option<&T> {
        match self.entries.get(key.index() as usize)? {
            Slot { generation, state: State::Full(value) } if *generation == key.generation() => Some(value),
            _ => None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The values with their keys, in the order of their slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Key, &T)> {
        (0..).zip(&self.entries).filter_map(|(index, slot)| match &slot.state {
            State::Full(value) => Some((Key::new(index, slot.generation), value)),
            State::Free(_) => None,
        })
    }
}

/// The last generation; after it, generations start over at 1. The driver uses generation 0 and those above this one
/// for submissions without a slot.
pub(crate) const GENERATION_MAX: u32 = u32::MAX - 1;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::{GENERATION_MAX, Key, Slots};

    #[test]
    fn a_stale_key_finds_nothing() {
        let mut slots = Slots::new();
        let first = slots.insert("first");
        assert_eq!(slots.remove(first), Some("first"));
        let second = slots.insert("second");
        assert_eq!(second.index(), first.index(), "the slot is used again");
        assert_eq!(slots.get_mut(first), None);
        assert_eq!(slots.remove(first), None);
        assert_eq!(slots.get(second), Some(&"second"));
        assert_eq!(slots.get(Key::from_bits(7)), None, "a key that was never given out");
    }

    #[test]
    fn generations_wrap_below_the_reserved_keys() {
        let mut slots = Slots::new();
        let key = slots.insert(());
        slots.remove(key);
        slots.entries[0].generation = GENERATION_MAX;
        let last = slots.insert(());
        assert_eq!(last.generation(), GENERATION_MAX);
        slots.remove(last);
        assert_eq!(slots.insert(()).generation(), 1);
    }

    proptest! {
        /// Compares inserts and removals with those of a map. At the end, every key ever returned is tried.
        #[test]
        fn slots_behave_like_a_map(script in prop::collection::vec((any::<bool>(), any::<usize>()), 0..200)) {
            let (mut slots, mut model, mut given) = (Slots::new(), BTreeMap::new(), Vec::new());
            for (number, (is_insert, which)) in script.into_iter().enumerate() {
                if is_insert || given.is_empty() {
                    let key = slots.insert(number);
                    prop_assert!(!given.contains(&key), "a key was given out twice");
                    given.push(key);
                    model.insert(key, number);
                } else {
                    let key = given[which % given.len()];
                    prop_assert_eq!(slots.remove(key), model.remove(&key));
                }
                prop_assert_eq!(slots.len(), model.len());
            }
            for key in given {
                prop_assert_eq!(slots.get(key), model.get(&key));
            }
            prop_assert_eq!(slots.iter().count(), model.len());
        }
    }
}
