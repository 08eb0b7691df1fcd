//! The table of a ring's registered files.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Rings;
use super::abi::{ANY_SLOT, Struct, UserMemory, require};
use crate::kernel::FileId;
use crate::wire::Errno;

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// 0 if the ring has no table.
    count: u32,
    files: BTreeMap<u32, FileId>,
    /// The slots that the kernel may choose.
    allocatable: Range<u32>,
    /// The search for a free slot begins here.
    hint: u32,
}

impl Rings<'_> {
    /// The file of a descriptor, or of a slot.
    pub(super) fn file_of(&self, ring: FileId, number: i32, is_slot: bool) -> Result<FileId, Errno> {
        if is_slot {
            self.state.rings[&ring].slots.files.get(&number.cast_unsigned()).copied().ok_or(libc::EBADF)
        } else {
            Ok(self.process.descriptors.get(number)?.file)
        }
    }

    /// Makes the table from an array of descriptors. If that is null, all slots are empty.
    pub(super) fn register_slots(
        &mut self,
        ring: FileId,
        array: u64,
        count: u32,
        memory: &dyn UserMemory,
    ) -> Result<(), Errno> {
        if self.ring(ring).slots.count > 0 {
            return Err(libc::EBUSY);
        }
        require(count > 0)?;
        if u64::from(count) > self.process.limit(libc::RLIMIT_NOFILE)[0] {
            return Err(libc::EMFILE);
        }
        self.ring(ring).slots = Slots { count, allocatable: 0..count, ..Slots::default() };
        if array != 0
            && let Err(errno) =
                (0..count).try_for_each(|index| self.update_slot(ring, 0, array, index, memory))
        {
            return self.unregister_slots(ring).and(Err(errno));
        }
        self.ring(ring).slots.hint = 0;
        Ok(())
    }

    pub(super) fn unregister_slots(&mut self, ring: FileId) -> Result<(), Errno> {
        let slots = std::mem::take(&mut self.ring(ring).slots);
        slots.check(0)?;
        slots.into_files().for_each(|file| self.files.release(file));
        Ok(())
    }

    /// Fills the slots from `first` on, or free ones. Returns the number of descriptors before the first error.
    pub(super) fn update_slots(
        &mut self,
        ring: FileId,
        first: u32,
        array: u64,
        count: u32,
        memory: &dyn UserMemory,
    ) -> Result<i32, Errno> {
        require(count > 0)?;
        let last = if first == ANY_SLOT { 0 } else { first.checked_add(count).ok_or(libc::EOVERFLOW)? - 1 };
        self.ring(ring).slots.check(last)?;
        for index in 0..count {
            if let Err(errno) = self.update_slot(ring, first, array, index, memory) {
                return if index == 0 { Err(errno) } else { Ok(index.cast_signed()) };
            }
        }
        Ok(count.cast_signed())
    }

    fn update_slot(
        &mut self,
        ring: FileId,
        first: u32,
        array: u64,
        index: u32,
        memory: &dyn UserMemory,
    ) -> Result<(), Errno> {
        const EMPTY: i32 = -1;
        const SKIP: i32 = -2;
        let file = match Struct::<4>::read_element(memory, array, index)?.u32(0).cast_signed() {
            SKIP if first != ANY_SLOT => return Ok(()),
            EMPTY if first != ANY_SLOT => None,
            descriptor if self.find(descriptor).is_ok() => return Err(libc::EBADF),
            descriptor => Some(self.file_of(ring, descriptor, false)?),
        };
        let slot = if first == ANY_SLOT {
            let slot = self.ring(ring).slots.find_free()?;
            memory.write(array + u64::from(index) * 4, &slot.to_ne_bytes())?;
            slot
        } else {
            first + index
        };
        self.set_slot(ring, slot, file);
        Ok(())
    }

    /// Moves a new descriptor into the table. `wanted` counts from 1. Returns the result of its operation.
    pub(super) fn move_to_slot(&mut self, ring: FileId, descriptor: i32, wanted: u32) -> Result<i32, Errno> {
        let file = self.process.descriptors.remove(descriptor)?.file;
        let slots = &self.ring(ring).slots;
        let slot = if wanted == ANY_SLOT { slots.find_free() } else { slots.check(wanted - 1) };
        if let Ok(slot) = slot {
            self.set_slot(ring, slot, Some(file));
        }
        self.files.release(file);
        slot.map(|slot| if wanted == ANY_SLOT { slot.cast_signed() } else { 0 })
    }

    pub(super) fn close_slot(&mut self, ring: FileId, slot: u32) -> Result<i32, Errno> {
        self.ring(ring).slots.check(slot)?;
        self.file_of(ring, slot.cast_signed(), true)?;
        self.set_slot(ring, slot, None);
        Ok(0)
    }

    fn set_slot(&mut self, ring: FileId, slot: u32, new: Option<FileId>) {
        let slots = &mut self.ring(ring).slots;
        slots.hint = slot + u32::from(new.is_some());
        let old = slots.files.remove(&slot);
        if let Some(new) = new {
            slots.files.insert(slot, new);
            self.files.retain(new);
        }
        if let Some(old) = old {
            self.files.release(old);
        }
    }
}

impl Slots {
    pub(super) fn into_files(self) -> impl Iterator<Item = FileId> {
        self.files.into_values()
    }

    pub(super) fn set_allocatable(&mut self, first: u32, count: u32) -> Result<(), Errno> {
        let end = first.checked_add(count).ok_or(libc::EOVERFLOW)?;
        require(end <= self.count)?;
        self.allocatable = first..end;
        self.hint = first;
        Ok(())
    }

    fn check(&self, slot: u32) -> Result<u32, Errno> {
        if self.count == 0 { Err(libc::ENXIO) } else { require(slot < self.count).map(|()| slot) }
    }

    fn find_free(&self) -> Result<u32, Errno> {
        let Range { start, end } = self.allocatable;
        let hint = self.hint.clamp(start, end);
        (hint..end).chain(start..hint).find(|slot| !self.files.contains_key(slot)).ok_or(libc::ENFILE)
    }
}
