//! io_uring_register(2).

use std::mem::take;

use super::abi::{Entry, Span, Struct, UserMemory, require, setup};
use super::prepare::are_cancel_options;
use super::{Opcode, Rings};
use crate::kernel::{FileId, ThreadId};
use crate::wire::Errno;

impl Rings<'_> {
    /// `EALREADY` means that a synchronous cancellation must wait for the ring, and be repeated.
    pub fn register(
        &mut self,
        id: FileId,
        thread: ThreadId,
        code: u32,
        address: u64,
        count: u32,
        memory: &dyn UserMemory,
    ) -> Result<i32, Errno> {
        let ring = self.ring(id);
        if ring.issuer.is_some_and(|issuer| issuer != thread) {
            return Err(libc::EEXIST);
        }
        require(has_valid_count(code, address, count))?;
        match code {
            BUFFERS | FILES if address == 0 => return Err(libc::EFAULT),
            BUFFERS => self.register_buffers(id, address, count, memory)?,
            FILES => self.register_slots(id, address, count, memory)?,
            FILES2 | BUFFERS2 | FILES_UPDATE2 | BUFFERS_UPDATE => {
                return self.change_table(id, code, address, memory);
            }
            FILES_UPDATE => {
                let update = Struct::<16>::read(memory, address)?.reserved(4..8)?;
                return self.update_slots(id, update.u32(0), update.u64(8), count, memory);
            }
            UNREGISTER_BUFFERS => _ = take(&mut ring.buffers.registered).first().ok_or(libc::ENXIO)?,
            UNREGISTER_FILES => self.unregister_slots(id)?,
            EVENTFD | EVENTFD_ASYNC if ring.eventfd.is_some() => return Err(libc::EBUSY),
            EVENTFD | EVENTFD_ASYNC => {
                let file =
                    self.file_of(id, Struct::<4>::read(memory, address)?.u32(0).cast_signed(), false)?;
                require(self.files.is_eventfd(file))?;
                self.files.retain(file);
                self.ring(id).eventfd = Some((file, code == EVENTFD_ASYNC));
            }
            UNREGISTER_EVENTFD => {
                let (file, _) = ring.eventfd.take().ok_or(libc::ENXIO)?;
                self.files.release(file);
            }
            PROBE => probe(address, count, memory)?,
            ENABLE_RINGS if !ring.has(setup::R_DISABLED) => return Err(libc::EBADFD),
            ENABLE_RINGS => {
                ring.flags &= !setup::R_DISABLED;
                ring.issuer = ring.has(setup::SINGLE_ISSUER).then_some(thread);
            }
            // One thread runs at a time in any case.
            IOWQ_AFF | UNREGISTER_IOWQ_AFF => {}
            IOWQ_MAX_WORKERS => exchange_limits(&mut ring.worker_limits, address, memory)?,
            RING_FDS | UNREGISTER_RING_FDS => {
                for index in 0..count {
                    let element = address.wrapping_add(u64::from(index) * 16);
                    if let Err(errno) = self.change_registered_ring(thread, code, element, memory) {
                        return if index == 0 { Err(errno) } else { Ok(index.cast_signed()) };
                    }
                }
                return Ok(count.cast_signed());
            }
            PBUF_RING => ring.buffers.register_ring(address, memory)?,
            UNREGISTER_PBUF_RING => ring.buffers.unregister_ring(address, memory)?,
            SYNC_CANCEL => {
                let fields = Struct::<64>::read(memory, address)?.reserved(32..64)?;
                let entry = Entry {
                    address: fields.u64(0),
                    fd: fields.u32(8).cast_signed(),
                    options: fields.u32(12),
                    ..Entry::default()
                };
                require(are_cancel_options(entry.options))?;
                return self.cancel_matching(id, &entry, None);
            }
            FILE_ALLOC_RANGE => {
                let range = Struct::<16>::read(memory, address)?.reserved(8..16)?;
                ring.slots.set_allocatable(range.u32(0), range.u32(4))?;
            }
            _ => {
                return Err(
                    self.refuse(format!("io_uring_register with the opcode {code}"), code < FILE_ALLOC_RANGE)
                );
            }
        }
        Ok(0)
    }

    /// The ring that a thread has registered with this index.
    pub fn find_registered(&self, thread: ThreadId, index: u32) -> Result<FileId, Errno> {
        require(index < REGISTERED_RINGS_MAX)?;
        self.state.submitters.get(&thread).and_then(|rings| rings.get(&index)).copied().ok_or(libc::EBADF)
    }

    fn change_registered_ring(
        &mut self,
        thread: ThreadId,
        code: u32,
        address: u64,
        memory: &dyn UserMemory,
    ) -> Result<(), Errno> {
        let update = Struct::<16>::read(memory, address)?.reserved(4..8)?;
        let (wanted, descriptor) = (update.u32(0), update.u32(8).cast_signed());
        if code == UNREGISTER_RING_FDS {
            require(wanted < REGISTERED_RINGS_MAX && descriptor == 0)?;
            if let Some(ring) = self.state.submitters.entry(thread).or_default().remove(&wanted) {
                self.files.release(ring);
            }
            return Ok(());
        }
        require(wanted < REGISTERED_RINGS_MAX || wanted == u32::MAX)?;
        let ring = self.find(descriptor)?;
        let rings = self.state.submitters.entry(thread).or_default();
        let is_free = |index: &u32| (wanted == u32::MAX || wanted == *index) && !rings.contains_key(index);
        let index = (0..REGISTERED_RINGS_MAX).find(is_free).ok_or(libc::EBUSY)?;
        memory.write(address, &index.to_ne_bytes())?;
        rings.insert(index, ring);
        self.files.retain(ring);
        Ok(())
    }

    /// Handles a `struct io_uring_rsrc_register`, or a `struct io_uring_rsrc_update2`.
    fn change_table(
        &mut self,
        ring: FileId,
        code: u32,
        address: u64,
        memory: &dyn UserMemory,
    ) -> Result<i32, Errno> {
        const SPARSE: u32 = 1;
        let fields = Struct::<32>::read(memory, address)?;
        let (first, array, tags, count) = if matches!(code, FILES2 | BUFFERS2) {
            let fields = fields.reserved(8..16)?;
            require(fields.u32(4) == 0 || fields.u32(4) == SPARSE && fields.u64(16) == 0)?;
            (0, fields.u64(16), fields.u64(24), fields.u32(0))
        } else {
            let fields = fields.reserved(4..8)?.reserved(28..32)?;
            (fields.u32(0), fields.u64(8), fields.u64(16), fields.u32(24))
        };
        require(count > 0)?;
        for index in (0..count).take_while(|_| tags != 0) {
            if Struct::<8>::read_element(memory, tags, index)?.u64(0) != 0 {
                return Err(self.refuse("io_uring_register with tags".to_owned(), true));
            }
        }
        match code {
            FILES2 => self.register_slots(ring, array, count, memory).map(|()| 0),
            BUFFERS2 => self.register_buffers(ring, array, count, memory).map(|()| 0),
            FILES_UPDATE2 => self.update_slots(ring, first, array, count, memory),
            _ => self.ring(ring).buffers.update(first, array, count, memory),
        }
    }

    fn register_buffers(
        &mut self,
        ring: FileId,
        array: u64,
        count: u32,
        memory: &dyn UserMemory,
    ) -> Result<(), Errno> {
        let buffers = &mut self.ring(ring).buffers;
        if !buffers.registered.is_empty() {
            return Err(libc::EBUSY);
        }
        require((1..=REGISTERED_BUFFERS_MAX).contains(&count))?;
        buffers.registered = vec![Span::default(); count as usize];
        if array != 0 {
            buffers.update(0, array, count, memory).inspect_err(|_| buffers.registered.clear())?;
        }
        Ok(())
    }
}

fn has_valid_count(code: u32, address: u64, count: u32) -> bool {
    match code {
        UNREGISTER_BUFFERS | UNREGISTER_FILES | UNREGISTER_EVENTFD | ENABLE_RINGS | UNREGISTER_IOWQ_AFF => {
            address == 0 && count == 0
        }
        EVENTFD | EVENTFD_ASYNC => count == 1,
        PBUF_RING | UNREGISTER_PBUF_RING | SYNC_CANCEL => address != 0 && count == 1,
        PROBE => address != 0 && count <= 256,
        FILES2 | FILES_UPDATE2 | BUFFERS2 | BUFFERS_UPDATE => count == 32,
        IOWQ_AFF => address != 0 && count > 0,
        IOWQ_MAX_WORKERS => address != 0 && count == 2,
        RING_FDS | UNREGISTER_RING_FDS => (1..=REGISTERED_RINGS_MAX).contains(&count),
        FILE_ALLOC_RANGE => address != 0 && count == 0,
        _ => true,
    }
}

/// Fills a `struct io_uring_probe`, which must be zeroed.
fn probe(address: u64, capacity: u32, memory: &dyn UserMemory) -> Result<(), Errno> {
    let count = capacity.min(Opcode::COUNT.into()) as u8;
    let mut bytes = vec![0; 16 + 8 * usize::from(count)];
    memory.read(address, &mut bytes)?;
    require(bytes.iter().all(|byte| *byte == 0))?;
    bytes[..2].copy_from_slice(&[Opcode::COUNT - 1, count]);
    for (code, element) in (0..).zip(bytes[16..].chunks_mut(8)) {
        element[..3].copy_from_slice(&[code, 0, Opcode::from_code(code).is_some().into()]);
    }
    memory.write(address, &bytes)
}

/// Returns the old limits to the program. A new limit of 0 keeps the old one.
fn exchange_limits(limits: &mut [u32; 2], address: u64, memory: &dyn UserMemory) -> Result<(), Errno> {
    let fields = Struct::<8>::read(memory, address)?;
    let wanted = [fields.u32(0), fields.u32(4)];
    require(wanted.iter().all(|limit| limit.cast_signed() >= 0))?;
    memory.write(address, limits.map(u32::to_ne_bytes).as_flattened())?;
    for (limit, new) in limits.iter_mut().zip(wanted).filter(|(_, new)| *new > 0) {
        *limit = new;
    }
    Ok(())
}

const REGISTERED_RINGS_MAX: u32 = 16;
const REGISTERED_BUFFERS_MAX: u32 = 1 << 14;

// `IORING_REGISTER_*`. The numbers 9 to 11 are for personalities and restrictions.
const BUFFERS: u32 = 0;
const UNREGISTER_BUFFERS: u32 = 1;
const FILES: u32 = 2;
const UNREGISTER_FILES: u32 = 3;
const EVENTFD: u32 = 4;
const UNREGISTER_EVENTFD: u32 = 5;
const FILES_UPDATE: u32 = 6;
const EVENTFD_ASYNC: u32 = 7;
const PROBE: u32 = 8;
const ENABLE_RINGS: u32 = 12;
const FILES2: u32 = 13;
const FILES_UPDATE2: u32 = 14;
const BUFFERS2: u32 = 15;
const BUFFERS_UPDATE: u32 = 16;
const IOWQ_AFF: u32 = 17;
const UNREGISTER_IOWQ_AFF: u32 = 18;
const IOWQ_MAX_WORKERS: u32 = 19;
const RING_FDS: u32 = 20;
const UNREGISTER_RING_FDS: u32 = 21;
const PBUF_RING: u32 = 22;
const UNREGISTER_PBUF_RING: u32 = 23;
const SYNC_CANCEL: u32 = 24;
const FILE_ALLOC_RANGE: u32 = 25;
