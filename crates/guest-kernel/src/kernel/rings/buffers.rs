//! Registered buffers, and groups of provided buffers.

use std::collections::{BTreeMap, VecDeque};

use super::abi::{Entry, Span, Struct, UserMemory, require, sqe};
use super::{Copies, Operation, OperationId, Rings};
use crate::wire::Errno;

#[derive(Debug, Default)]
pub(super) struct Buffers {
    pub(super) registered: Vec<Span>,
    groups: BTreeMap<u16, Group>,
}

#[derive(Debug)]
enum Group {
    /// From `PROVIDE_BUFFERS`.
    List(VecDeque<Provided>),
    /// A `struct io_uring_buf_ring` in the program's memory.
    Ring { address: u64, entries: u32, head: u16 },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Provided {
    span: Span,
    pub(super) id: u16,
}

impl Rings<'_> {
    /// The arguments of the next attempt. Takes a provided buffer if the operation needs one.
    pub(super) fn select_buffer(
        &mut self,
        id: OperationId,
        memory: &dyn UserMemory,
    ) -> Result<Copies, Errno> {
        let &mut Operation { ring, entry, buffer, .. } = self.operation(id);
        if entry.has(sqe::BUFFER_SELECT) && buffer.is_none() {
            let group = self.ring(ring).buffers.groups.get_mut(&entry.buffer);
            self.operation(id).buffer =
                Some(group.and_then(|group| group.take(memory)).ok_or(libc::ENOBUFS)?);
        }
        let operation = self.operation(id);
        let mut copies = operation.copies.clone();
        if let Some(buffer) = operation.buffer {
            copies.vector = vec![Span { length: operation.capacity(), ..buffer.span }];
        }
        if operation.moved > 0 {
            copies.advance(operation.moved.cast_unsigned().into());
        }
        Ok(copies)
    }

    /// Returns a buffer without data to the front of its group.
    pub(super) fn recycle_buffer(&mut self, id: OperationId) {
        let &mut Operation { ring, entry, moved, .. } = self.operation(id);
        let Some(buffer) = self.operation(id).buffer.take_if(|_| moved == 0) else { return };
        match self.ring(ring).buffers.groups.get_mut(&entry.buffer) {
            Some(Group::List(list)) => list.push_front(buffer),
            Some(Group::Ring { head, .. }) => *head = head.wrapping_sub(1),
            None => {}
        }
    }
}

impl Operation {
    /// The bytes that it can move in all. With a provided buffer, the length 0 means the whole buffer.
    pub(super) fn capacity(&self) -> u64 {
        match (self.buffer, self.copies.length()) {
            (None, length) => length,
            (Some(buffer), 0) => buffer.span.length,
            (Some(buffer), length) => buffer.span.length.min(length),
        }
    }
}

impl Buffers {
    pub(super) fn check_registered(&self, entry: &Entry) -> Result<(), Errno> {
        let span = self.registered.get(usize::from(entry.buffer)).ok_or(libc::EFAULT)?;
        let end =
            entry.address.checked_sub(span.address).and_then(|start| start.checked_add(entry.length.into()));
        if end.is_some_and(|end| end <= span.length) { Ok(()) } else { Err(libc::EFAULT) }
    }

    /// Replaces registered buffers from the index `first` on, with an array of `struct iovec`.
    pub(super) fn update(
        &mut self,
        first: u32,
        array: u64,
        count: u32,
        memory: &dyn UserMemory,
    ) -> Result<i32, Errno> {
        if self.registered.is_empty() {
            return Err(libc::ENXIO);
        }
        let spans =
            self.registered.get_mut(first as usize..first as usize + count as usize).ok_or(libc::EINVAL)?;
        for (index, span) in (0..).zip(spans) {
            let new = Struct::<16>::read_element(memory, array, index)?.span(0);
            if (new.address == 0) != (new.length == 0) || new.length > REGISTERED_BYTES_MAX {
                return Err(libc::EFAULT);
            }
            memory.check_writable(new)?;
            *span = new;
        }
        Ok(count.cast_signed())
    }

    /// `PROVIDE_BUFFERS`. The descriptor is the number of buffers, and the offset is the first id.
    pub(super) fn provide(&mut self, entry: &Entry) -> Result<i32, Errno> {
        let (count, length) = (u64::from(entry.fd.cast_unsigned()), u64::from(entry.length));
        if !(1..=IDS).contains(&count) || entry.offset >= IDS {
            return Err(libc::E2BIG);
        }
        entry.address.checked_add(count * length).ok_or(libc::EOVERFLOW)?;
        require(entry.offset + count <= IDS)?;
        let Group::List(list) = self.groups.entry(entry.buffer).or_insert(Group::List(VecDeque::new()))
        else {
            return Err(libc::EINVAL);
        };
        if list.len() as u64 + count > IDS {
            return Err(libc::ENOMEM);
        }
        list.extend((0..count).map(|index| Provided {
            span: Span { address: entry.address + index * length, length },
            id: (entry.offset + index) as u16,
        }));
        Ok(0)
    }

    /// `REMOVE_BUFFERS`.
    pub(super) fn remove(&mut self, entry: &Entry) -> Result<i32, Errno> {
        let Group::List(list) = self.groups.get_mut(&entry.buffer).ok_or(libc::ENOENT)? else {
            return Err(libc::EINVAL);
        };
        let count = entry.fd.cast_unsigned().min(list.len() as u32);
        list.drain(..count as usize);
        Ok(count.cast_signed())
    }

    /// `argument` is the address of a `struct io_uring_buf_reg`.
    pub(super) fn register_ring(&mut self, argument: u64, memory: &dyn UserMemory) -> Result<(), Errno> {
        let fields = Struct::<40>::read(memory, argument)?.reserved(14..40)?;
        let (address, entries, group) = (fields.u64(0), fields.u32(8), fields.u16(12));
        require(address.is_multiple_of(4096) && entries.is_power_of_two() && u64::from(entries) < IDS)?;
        if self.groups.get(&group).is_some_and(|old| !matches!(old, Group::List(list) if list.is_empty())) {
            return Err(libc::EEXIST);
        }
        memory.check_writable(Span { address, length: u64::from(entries) * 16 })?;
        self.groups.insert(group, Group::Ring { address, entries, head: 0 });
        Ok(())
    }

    pub(super) fn unregister_ring(&mut self, argument: u64, memory: &dyn UserMemory) -> Result<(), Errno> {
        let group = Struct::<40>::read(memory, argument)?.reserved(14..40)?.u16(12);
        require(matches!(self.groups.get(&group).ok_or(libc::ENOENT)?, Group::Ring { .. }))?;
        self.groups.remove(&group);
        Ok(())
    }
}

impl Group {
    fn take(&mut self, memory: &dyn UserMemory) -> Option<Provided> {
        match self {
            Self::List(list) => list.pop_front(),
            Self::Ring { address, entries, head } => {
                let read = |index| Struct::<16>::read_element(memory, *address, index).ok();
                // The tail is in a reserved field of the first element.
                let tail = read(0)?.u16(14);
                let buffer = read(u32::from(*head) % *entries).filter(|_| *head != tail)?;
                *head = head.wrapping_add(1);
                Some(Provided {
                    span: Span { address: buffer.u64(0), length: buffer.u32(8).into() },
                    id: buffer.u16(12),
                })
            }
        }
    }
}

/// The number of ids in a group.
const IDS: u64 = 1 << 16;
const REGISTERED_BYTES_MAX: u64 = 1 << 30;
