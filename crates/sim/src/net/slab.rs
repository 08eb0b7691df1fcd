//! Reusable slots whose values keep their memory. Ids detect that a slot was reused.

/// Identifies a value in a slot. The generation grows with each use of the slot, so an old id finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SlotId {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

/// Values in slots. A released slot keeps its value, so that the next use takes over the buffers.
#[derive(Debug, Default)]
pub(crate) struct Slab<T> {
    entries: Vec<Entry<T>>,
    free: Vec<u32>,
}

#[derive(Debug)]
struct Entry<T> {
    generation: u32,
    is_live: bool,
    value: T,
}

impl<T: Default> Slab<T> {
    /// Claims a slot. Its value is a default one, or the one that the previous use left.
    ///
    /// # Panics
    ///
    /// If 2^32 slots are in use.
    pub(crate) fn claim(&mut self) -> (SlotId, &mut T) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry { generation: 0, is_live: false, value: T::default() });
            u32::try_from(self.entries.len() - 1).expect("a slab must have fewer than 2^32 slots")
        });
        let entry = &mut self.entries[slot as usize];
        entry.is_live = true;
        (SlotId { slot, generation: entry.generation }, &mut entry.value)
    }

    /// Ends a slot's use.
    pub(crate) fn release(&mut self, id: SlotId) {
        let entry = &mut self.entries[id.slot as usize];
        debug_assert!(
            entry.is_live && entry.generation == id.generation,
            "only a slot in use can be released"
        );
        entry.is_live = false;
        entry.generation = entry.generation.wrapping_add(1);
        self.free.push(id.slot);
    }

    /// The value of `id`, or `None` if its slot was released.
    #[inline]
    pub(crate) fn get(&self, id: SlotId) -> Option<&T> {
        // The generation of a free slot is one that no id has yet.
        let entry = self.entries.get(id.slot as usize)?;
        if entry.generation == id.generation { Some(&entry.value) } else { None }
    }

    /// The value of `id`, or `None` if its slot was released.
    #[inline]
    pub(crate) fn get_mut(&mut self, id: SlotId) -> Option<&mut T> {
        let entry = self.entries.get_mut(id.slot as usize)?;
        if entry.generation == id.generation { Some(&mut entry.value) } else { None }
    }

    /// Ids of the slots in use, ordered by slot.
    pub(crate) fn ids(&self) -> Vec<SlotId> {
        let live = self.entries.iter().zip(0..).filter(|(entry, _)| entry.is_live);
        live.map(|(entry, slot)| SlotId { slot, generation: entry.generation }).collect()
    }

    /// Values of the slots in use, ordered by slot.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().filter(|entry| entry.is_live).map(|entry| &entry.value)
    }
}

#[cfg(test)]
mod tests {
    use super::Slab;

    #[test]
    fn a_reused_slot_has_a_new_id_and_keeps_its_buffer() {
        let mut slab = Slab::<Vec<u8>>::default();
        let (first, value) = slab.claim();
        value.extend([0; 100]);
        slab.release(first);
        assert_eq!(slab.get(first), None);
        let (second, value) = slab.claim();
        assert!(value.capacity() >= 100, "a reused slot must keep its buffer");
        assert_eq!(second.slot, first.slot);
        assert_ne!(second, first);
        assert_eq!(slab.ids(), [second]);
        assert_eq!(slab.get_mut(first), None);
    }
}
