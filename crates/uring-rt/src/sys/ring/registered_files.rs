//! Tracks the files that are registered with a ring, and their slots in its table.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::fd::RawFd;

/// The table of slots. The kernel keeps a file open while it is in one.
#[derive(Debug, Default)]
pub(crate) struct FileSlots {
    /// Indexed by descriptor, as these are small numbers. Holds the slot plus one, or 0 for no slot.
    slots: Vec<u16>,
    /// The number of descriptors that have a slot.
    files: usize,
    /// The slot of each fence, by its number. The descriptor of a fence may be closed while it has a slot.
    fences: BTreeMap<u64, u16>,
    /// The slots that were never used, and those that are free again.
    unused: Range<u16>,
    free: Vec<u16>,
}

impl FileSlots {
    /// Creates a table of `count` free slots.
    pub(crate) fn new(count: u16) -> Self {
        Self { unused: 0..count, ..Self::default() }
    }

    /// Assigns a free slot to `fd`. Returns `None` if no slot is free, or if the descriptor is too large.
    ///
    /// # Panics
    ///
    /// If `fd` has a slot already.
    pub(crate) fn take(&mut self, fd: RawFd) -> Option<u16> {
        assert_eq!(self.of(fd), None, "a file must be registered only once");
        let index = usize::try_from(fd).ok().filter(|fd| *fd < DESCRIPTORS_MAX)?;
        let slot = self.take_free()?;
        self.files += 1;
        if self.slots.len() <= index {
            self.slots.resize(index + 1, 0);
        }
        self.slots[index] = slot + 1;
        Some(slot)
    }

    /// Frees the slot of `fd`, and returns it if there was one.
    pub(crate) fn release(&mut self, fd: RawFd) -> Option<u16> {
        let slot = self.of(fd)?;
        self.slots[usize::try_from(fd).ok()?] = 0;
        self.files -= 1;
        self.free.push(slot);
        Some(slot)
    }

    pub(crate) fn has_fence(&self, number: u64) -> bool {
        self.fences.contains_key(&number)
    }

    /// Like [`Self::take`], for a fence without a slot.
    pub(crate) fn take_for_fence(&mut self, number: u64) -> Option<u16> {
        self.take_free().inspect(|slot| _ = self.fences.insert(number, *slot))
    }

    /// Like [`Self::release`], for a fence.
    pub(crate) fn release_fence(&mut self, number: u64) -> Option<u16> {
        self.fences.remove(&number).inspect(|slot| self.free.push(*slot))
    }

    fn take_free(&mut self) -> Option<u16> {
        self.free.pop().or_else(|| self.unused.next())
    }

    /// Whether no slot is left for a file that only wants the speed. The other slots are for the fences of locks.
    pub(crate) fn is_full(&self) -> bool {
        self.free.is_empty() && self.unused.is_empty() || self.files >= FILES_MAX
    }

    /// The slot of `fd`, if it has one. Costs a load and a compare.
    pub(crate) fn of(&self, fd: RawFd) -> Option<u16> {
        let found = self.slots.get(usize::try_from(fd).ok()?)?;
        found.checked_sub(1)
    }
}

/// Descriptors from this one on get no slot, which limits the length of `slots`.
const DESCRIPTORS_MAX: usize = 1 << 26;
const FILES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::FileSlots;

    #[test]
    fn slots_are_allocated_and_freed() {
        let mut slots = FileSlots::new(2);
        assert_eq!((slots.take(70), slots.take(3), slots.take(4)), (Some(0), Some(1), None));
        assert_eq!((slots.of(70), slots.of(3), slots.of(4), slots.of(-1)), (Some(0), Some(1), None, None));
        assert_eq!((slots.release(70), slots.release(70), slots.of(70)), (Some(0), None, None));
        assert_eq!((slots.take(1 << 26), slots.take(5), slots.of(3)), (None, Some(0), Some(1)));
        assert_eq!((FileSlots::default().take(1), FileSlots::default().of(1)), (None, None));
    }

    #[test]
    #[should_panic(expected = "a file must be registered only once")]
    fn a_file_is_in_one_slot() {
        let mut slots = FileSlots::new(2);
        let _ = (slots.take(1), slots.take(1));
    }
}
