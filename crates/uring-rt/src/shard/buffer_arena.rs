//! A shard's arena of buffers. It is created for the first buffer, as large as the kernel permits. If it is full or
//! missing, buffers come from the heap.

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::rc::Rc;

use rustix::process::{Resource, getrlimit};

use crate::base::arena_info::{ArenaInfo, HugePages, Registration};
use crate::base::features::{Choice, Feature};
use crate::shard::ShardCore;
use crate::sys::{DmaArena, DmaBuffer, Driver, HUGE_BYTES, Registered, SpareBuffers};

/// The arena of a shard, and the buffers of the heap that replace it.
pub(crate) struct Dma {
    wanted_bytes: usize,
    huge_pages: HugePages,
    created: RefCell<Option<CreatedArena>>,
    /// Huge pages for large buffers that do not fit into the arena. Created for the first one.
    overflow: OnceCell<Option<Rc<DmaArena>>>,
    heap: Rc<SpareBuffers>,
    from_heap: Cell<u64>,
}

struct CreatedArena {
    /// `None` if the builder disabled the arena, or memory ran out.
    arena: Option<Rc<DmaArena>>,
    registration: Registration,
    memlock_bytes: Option<u64>,
}

impl Dma {
    pub(crate) fn new(wanted_bytes: usize, huge_pages: HugePages) -> Self {
        let (created, overflow, heap, from_heap) = Default::default();
        Self { wanted_bytes, huge_pages, created, overflow, heap, from_heap }
    }

    /// The source of buffers on the heap.
    pub(crate) fn heap(&self) -> &Rc<SpareBuffers> {
        &self.heap
    }

    /// Returns a buffer from the arena, or from the heap if the arena is full. The first call creates the arena.
    fn alloc(&self, driver: &RefCell<Driver>, len: usize) -> DmaBuffer {
        self.alloc_in_arena(driver, len).unwrap_or_else(|| self.heap.take(len, ALIGNMENT_BYTES))
    }

    /// Like [`Self::alloc`], for an unchecked length: fails instead of aborting the process.
    fn try_alloc(&self, driver: &RefCell<Driver>, len: usize) -> io::Result<DmaBuffer> {
        match self.alloc_in_arena(driver, len) {
            Some(buf) => Ok(buf),
            None => self.heap.try_take(len, ALIGNMENT_BYTES),
        }
    }

    /// If the arena is full, counts a miss and tries the overflow region. Returns `None` for a buffer of the heap.
    fn alloc_in_arena(&self, driver: &RefCell<Driver>, len: usize) -> Option<DmaBuffer> {
        let mut created = self.created.borrow_mut();
        let created = created.get_or_insert_with(|| self.make(&mut driver.borrow_mut()));
        let taken = created.arena.as_ref().filter(|_| len > 0).and_then(|arena| arena.take(len));
        if taken.is_none() {
            self.from_heap.set(self.from_heap.get() + 1);
        }
        taken.or_else(|| self.alloc_in_overflow(len))
    }

    /// On normal pages, a transfer of 1 MiB has up to 256 segments. The kernel splits it if the device takes fewer, and
    /// a virtual disk handles each segment separately.
    fn alloc_in_overflow(&self, len: usize) -> Option<DmaBuffer> {
        let is_wanted = self.wanted_bytes > 0 && self.huge_pages != HugePages::None;
        if !is_wanted || !(OVERFLOW_BUFFER_BYTES_MIN..=OVERFLOW_BYTES).contains(&len) {
            return None;
        }
        let overflow = self.overflow.get_or_init(|| DmaArena::overflow(OVERFLOW_BYTES).ok());
        overflow.as_ref()?.take(len)
    }

    /// Creates the largest arena that the kernel registers: the wanted size, or a half of it, a quarter, and so on. If
    /// the kernel registers none, creates an unregistered arena.
    fn make(&self, driver: &mut Driver) -> CreatedArena {
        let memlock_bytes = getrlimit(Resource::Memlock).current;
        let without = |registration| CreatedArena { arena: None, registration, memlock_bytes };
        if self.wanted_bytes == 0 {
            return without(Registration::SwitchedOff);
        }
        let mut bytes = self.wanted_bytes;
        loop {
            let Ok(arena) = DmaArena::new(bytes, self.pages_for(bytes)) else {
                return without(Registration::NoMemory);
            };
            let registration = match driver.register_arena(&arena) {
                Ok(Registered::Once) => Registration::Shared,
                Ok(Registered::Each) => Registration::Each,
                Err(error) if is_for_want_of_locked_memory(&error) => {
                    if bytes / 2 >= BYTES_MIN {
                        bytes /= 2;
                        continue;
                    }
                    Registration::NoLockedMemory
                }
                Err(error) if error.kind() == io::ErrorKind::Unsupported => Registration::NoRing,
                Err(_) => Registration::Refused,
            };
            // An unregistered arena need not be locked, and so has the wanted size.
            let unlocked = || DmaArena::new(self.wanted_bytes, self.huge_pages).ok();
            let arena = if registration.is_used() { Some(arena) } else { unlocked() };
            return CreatedArena { arena, registration, memlock_bytes };
        }
    }

    /// The kind of pages for an arena of `bytes`. A huge page would round a reduced size up again.
    fn pages_for(&self, bytes: usize) -> HugePages {
        if bytes < self.wanted_bytes.min(HUGE_BYTES) { HugePages::None } else { self.huge_pages }
    }

    pub(crate) fn info(&self) -> ArenaInfo {
        let created = self.created.borrow();
        let created = created.as_ref();
        let arena = created.and_then(|created| created.arena.as_ref());
        ArenaInfo {
            wanted_bytes: self.wanted_bytes,
            bytes: arena.map_or(0, |arena| arena.bytes()),
            registration: created.map_or(Registration::NotAsked, |created| created.registration),
            huge_pages: arena.map_or(HugePages::None, |arena| arena.huge_pages()),
            memlock_bytes: created.and_then(|created| created.memlock_bytes),
        }
    }

    /// The kernel features for registered buffers, as used or not used.
    pub(crate) fn choices(&self) -> [Choice; 2] {
        let registration = self.info().registration;
        let (fixed, cloned) = (Feature::RegisteredBuffers, Feature::ClonedBuffers);
        let why_not = match registration {
            Registration::NotAsked => "no buffer was taken from the arena yet",
            Registration::SwitchedOff => "`dma_arena` is off in the builder",
            Registration::NoRing => "there is no io_uring to register the arena with",
            Registration::NoLockedMemory => "the limit on locked memory is too low",
            Registration::NoMemory => "no memory is available for the arena",
            _ => "the kernel refused to register the arena",
        };
        match registration {
            Registration::Shared => [
                Choice::used(fixed, "reads and writes of files use registered memory"),
                Choice::used(cloned, "one registration serves all rings"),
            ],
            Registration::Each => [
                Choice::used(fixed, "reads and writes of files use registered memory"),
                Choice::unused(cloned, "the kernel is older than 6.12"),
            ],
            _ => [Choice::unused(fixed, why_not), Choice::unused(cloned, why_not)],
        }
    }

    /// Returns the number of operations on the registered arena, the number of buffers that came from the heap, and the
    /// bytes of the arena that are allocated now.
    pub(crate) fn counters(&self) -> (u64, u64, u64) {
        let created = self.created.borrow();
        let arena = created.as_ref().and_then(|created| created.arena.as_ref());
        let operations = arena.map_or(0, |arena| arena.operations());
        (operations, self.from_heap.get(), arena.map_or(0, |arena| arena.bytes_taken() as u64))
    }
}

impl ShardCore {
    pub(crate) fn alloc_dma(&self, len: usize) -> DmaBuffer {
        self.dma.alloc(&self.driver, len)
    }

    /// Like [`Self::alloc_dma`], for an unchecked length: fails instead of aborting the process.
    pub(crate) fn try_alloc_dma(&self, len: usize) -> io::Result<DmaBuffer> {
        self.dma.try_alloc(&self.driver, len)
    }
}

/// Whether `io_uring_register` failed at the user's limit on locked memory. A kernel without free memory reports the
/// same error; a smaller arena is the right answer then, too.
fn is_for_want_of_locked_memory(error: &io::Error) -> bool {
    [libc::ENOMEM, libc::EPERM].iter().any(|number| error.raw_os_error() == Some(*number))
}

/// Size below which a registered arena is not worth its cost.
const BYTES_MIN: usize = 64 * 1024;
/// The size of the overflow region. Only the pages that were used take memory.
const OVERFLOW_BYTES: usize = 16 << 20;
/// Smaller buffers have few segments anyway.
const OVERFLOW_BUFFER_BYTES_MIN: usize = 64 * 1024;
const ALIGNMENT_BYTES: usize = 4096;

#[cfg(test)]
mod tests {
    use super::{Dma, HugePages};

    #[test]
    fn an_arena_that_is_reduced_below_a_huge_page_has_normal_pages() {
        let cases = [
            (4 << 20, 4 << 20, HugePages::WherePossible),
            (4 << 20, 2 << 20, HugePages::WherePossible),
            (4 << 20, 1 << 20, HugePages::None),
            (1 << 20, 1 << 20, HugePages::WherePossible),
        ];
        for (wanted_bytes, bytes, expected) in cases {
            assert_eq!(Dma::new(wanted_bytes, HugePages::WherePossible).pages_for(bytes), expected);
        }
    }
}
