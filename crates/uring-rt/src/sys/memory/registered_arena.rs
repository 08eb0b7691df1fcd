//! The registered arena: memory for reads and writes of files that is registered with the kernel.
//!
//! Each buffer holds a block and a reference to the arena. So the arena lives as long as its last buffer, whether the
//! program has it or the record of an operation in flight.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::mem::ManuallyDrop;
use std::ops::{Deref, DerefMut};
use std::os::fd::RawFd;
use std::ptr::NonNull;
use std::rc::Rc;

use samestep_provider_traits::{AlignedBuf, IoBuf, IoBufMut};

use super::pages::{PageSize, Pages};
use crate::base::arena_info::HugePages;
use crate::sys::memory::buddy::{Block, BuddyAllocator, PAGE_BYTES};

/// One region of memory, and the allocator of its blocks.
#[derive(Debug)]
pub(crate) struct DmaArena {
    pages: Pages,
    huge_pages: HugePages,
    /// The region is not the arena of its shard, but takes the large buffers that do not fit there.
    is_overflow: bool,
    blocks: RefCell<BuddyAllocator>,
    /// The ring that has registered the region first, from which others clone the registration.
    registered_in: Cell<Option<RawFd>>,
    /// The number of operations that used the registration.
    operations: Cell<u64>,
}

impl DmaArena {
    /// Creates an arena of at least `bytes` bytes.
    ///
    /// # Errors
    ///
    /// The errors of `mmap` and `madvise`.
    ///
    /// # Panics
    ///
    /// If `bytes` is zero.
    pub(crate) fn new(bytes: usize, wanted: HugePages) -> io::Result<Rc<Self>> {
        Self::map(bytes, wanted).map(Rc::new)
    }

    /// Like [`Self::new`], for a region of transparent huge pages whose buffers count as those of the heap.
    pub(crate) fn overflow(bytes: usize) -> io::Result<Rc<Self>> {
        Ok(Rc::new(Self { is_overflow: true, ..Self::map(bytes, HugePages::WherePossible)? }))
    }

    fn map(bytes: usize, wanted: HugePages) -> io::Result<Self> {
        let huge = || Pages::new(bytes, PageSize::HugeReserved).map(|pages| (pages, HugePages::Reserved));
        let advised =
            || Pages::new(bytes, PageSize::HugeWherePossible).map(|pages| (pages, HugePages::WherePossible));
        let usual = || Pages::new(bytes, PageSize::Usual).map(|pages| (pages, HugePages::None));
        let (pages, huge_pages) = match wanted {
            HugePages::Reserved => huge().or_else(|_| advised()).or_else(|_| usual())?,
            HugePages::WherePossible => advised().or_else(|_| usual())?,
            HugePages::None => usual()?,
        };
        let count = u32::try_from(pages.len() / PAGE_BYTES).map_err(|_| io::ErrorKind::OutOfMemory)?;
        Ok(Self {
            pages,
            huge_pages,
            is_overflow: false,
            blocks: RefCell::new(BuddyAllocator::new(count)),
            registered_in: Cell::new(None),
            operations: Cell::new(0),
        })
    }

    /// The size of the arena.
    pub(crate) fn bytes(&self) -> usize {
        self.pages.len()
    }

    /// The number of bytes that are allocated to buffers now.
    pub(crate) fn bytes_taken(&self) -> usize {
        self.bytes() - self.blocks.borrow().bytes_free()
    }

    pub(crate) fn huge_pages(&self) -> HugePages {
        self.huge_pages
    }

    pub(crate) fn operations(&self) -> u64 {
        self.operations.get()
    }

    /// Allocates a buffer of `len` bytes, if the arena has space. It contains the previous contents of its memory.
    pub(crate) fn take(self: &Rc<Self>, len: usize) -> Option<DmaBuffer> {
        let block = self.blocks.borrow_mut().take(len)?;
        Some(DmaBuffer(Backing::Arena { arena: Rc::clone(self), block: ManuallyDrop::new(block), len }))
    }

    /// The region in the form that the kernel needs to register it.
    pub(crate) fn vector(&self) -> libc::iovec {
        libc::iovec { iov_base: self.pages.start().as_ptr().cast(), iov_len: self.pages.len() }
    }

    /// Whether `len` bytes from `at` are all in the region.
    pub(crate) fn contains(&self, at: *const u8, len: u32) -> bool {
        let skip = at.addr().wrapping_sub(self.pages.start().as_ptr().addr());
        skip < self.pages.len() && self.pages.len() - skip >= len as usize
    }

    pub(crate) fn registered_in(&self) -> &Cell<Option<RawFd>> {
        &self.registered_in
    }

    /// Counts an operation that used the registration.
    pub(crate) fn note_operation(&self) {
        self.operations.set(self.operations.get() + 1);
    }
}

/// A buffer for reads and writes of files, at an address that is a multiple of 4096. Created by
/// [`Runtime::alloc_dma`](crate::Runtime::alloc_dma) and [`UringStorage::alloc_dma`](crate::UringStorage::alloc_dma).
///
/// The buffer comes from the shard's [arena](crate::RuntimeBuilder::dma_arena). If the arena is registered with the
/// kernel, direct reads and writes with this buffer, or with slices of it, cost less CPU time. If the arena is full,
/// the buffer comes from the heap.
///
/// The length of a buffer is fixed. A new buffer contains zeros, or data of an earlier buffer of this shard.
///
/// Dropping a buffer frees it for reuse. If the future of a read or write is dropped, its buffer is freed when the
/// kernel has finished with it.
pub struct DmaBuffer(Backing);

enum Backing {
    Arena { arena: Rc<DmaArena>, block: ManuallyDrop<Block>, len: usize },
    Heap { buf: ManuallyDrop<AlignedBuf>, spares: Rc<SpareBuffers> },
}

/// Large heap buffers that are free for reuse with the same length and alignment. To allocate and clear a new one takes
/// the system some time.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffers {
    bufs: RefCell<Vec<AlignedBuf>>,
    bytes: Cell<usize>,
}

impl SpareBuffers {
    /// Returns a heap buffer that comes back here when it is dropped. It contains zeros or its previous data.
    pub(crate) fn take(self: &Rc<Self>, len: usize, alignment_bytes: usize) -> DmaBuffer {
        self.take_or(len, alignment_bytes, || Some(AlignedBuf::zeroed(len, alignment_bytes)))
            .expect("`AlignedBuf::zeroed` must return a buffer")
    }

    /// Like [`Self::take`], for a length that may be too large.
    ///
    /// # Errors
    ///
    /// [`OutOfMemory`](io::ErrorKind::OutOfMemory) if this much memory is not available.
    pub(crate) fn try_take(self: &Rc<Self>, len: usize, alignment_bytes: usize) -> io::Result<DmaBuffer> {
        self.take_or(len, alignment_bytes, || AlignedBuf::try_zeroed(len, alignment_bytes)).ok_or_else(|| {
            let message = format!("there is no memory for a buffer of {len} bytes: read smaller ranges");
            io::Error::new(io::ErrorKind::OutOfMemory, message)
        })
    }

    fn take_or(
        self: &Rc<Self>,
        len: usize,
        alignment_bytes: usize,
        make: impl FnOnce() -> Option<AlignedBuf>,
    ) -> Option<DmaBuffer> {
        let mut bufs = self.bufs.borrow_mut();
        let fits = |buf: &AlignedBuf| buf.len() == len && buf.alignment_bytes() == alignment_bytes;
        let buf = match bufs.iter().rposition(fits) {
            Some(index) => {
                self.bytes.set(self.bytes.get() - len);
                bufs.swap_remove(index)
            }
            None => make()?,
        };
        Some(DmaBuffer(Backing::Heap { buf: ManuallyDrop::new(buf), spares: Rc::clone(self) }))
    }

    fn give(&self, buf: AlignedBuf) {
        let bytes = self.bytes.get() + buf.len();
        if buf.len() >= SPARE_BYTES_MIN && bytes <= SPARES_BYTES_MAX {
            self.bytes.set(bytes);
            self.bufs.borrow_mut().push(buf);
        }
    }
}

impl DmaBuffer {
    /// Whether the buffer comes from the shard's arena, and not from the heap.
    pub fn is_in_arena(&self) -> bool {
        matches!(&self.0, Backing::Arena { arena, .. } if !arena.is_overflow)
    }

    fn start(&self) -> NonNull<u8> {
        match &self.0 {
            Backing::Arena { arena, block, .. } => {
                let start = arena.pages.start().as_ptr().wrapping_add(block.start_bytes());
                NonNull::new(start).expect("a buffer must not have the address 0")
            }
            Backing::Heap { buf, .. } => {
                NonNull::new(buf.stable_ptr().cast_mut()).expect("a buffer must not have the address 0")
            }
        }
    }

    fn length(&self) -> usize {
        match &self.0 {
            Backing::Arena { len, .. } => *len,
            Backing::Heap { buf, .. } => buf.len(),
        }
    }
}

impl Drop for DmaBuffer {
    fn drop(&mut self) {
        match &mut self.0 {
            Backing::Arena { arena, block, .. } => {
                // SAFETY: taken once, as the value is dropped.
                let block = unsafe { ManuallyDrop::take(block) };
                arena.blocks.borrow_mut().give(block);
            }
            Backing::Heap { buf, spares } => {
                // SAFETY: as above.
                let buf = unsafe { ManuallyDrop::take(buf) };
                spares.give(buf);
            }
        }
    }
}

impl Deref for DmaBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: only this value owns the block, which has at least this many bytes. They were initialised when its
        // pages were mapped, or by `zeroed` for a heap block.
        unsafe { std::slice::from_raw_parts(self.start().as_ptr(), self.length()) }
    }
}

impl DerefMut for DmaBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as for `deref`, and `self` is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.start().as_ptr(), self.length()) }
    }
}

// SAFETY: a block stays where it is while its handle is moved, and has no other owner until that is dropped; the arena
// lives as long as its buffers, and its bytes are initialised.
unsafe impl IoBuf for DmaBuffer {
    fn stable_ptr(&self) -> *const u8 {
        self.start().as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.length()
    }
}

// SAFETY: the value owns its block.
unsafe impl IoBufMut for DmaBuffer {
    fn stable_mut_ptr(&mut self) -> *mut u8 {
        match &mut self.0 {
            Backing::Arena { .. } => self.start().as_ptr(),
            Backing::Heap { buf, .. } => buf.stable_mut_ptr(),
        }
    }

    fn bytes_total(&self) -> usize {
        self.length()
    }

    unsafe fn set_init(&mut self, _: usize) {}
}

impl fmt::Debug for DmaBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DmaBuffer")
            .field("len", &self.length())
            .field("is_in_arena", &self.is_in_arena())
            .finish_non_exhaustive()
    }
}

// Even in a slice of a slice, the buffer needs no box in its operation's record.
const _: () = assert!(size_of::<DmaBuffer>() <= 40);

/// Smaller buffers are not kept, as the allocator reuses them quickly itself.
const SPARE_BYTES_MIN: usize = 64 * 1024;
/// The maximum total size of the buffers that are kept.
const SPARES_BYTES_MAX: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use samestep_provider_traits::IoBuf;

    use super::{DmaArena, HugePages, SpareBuffers};

    #[test]
    fn large_heap_buffers_are_reused() {
        let spares = Rc::new(SpareBuffers::default());
        let mut one = spares.take(1 << 20, 4096);
        one.fill(7);
        let at = one.stable_ptr();
        drop(one);
        for (len, alignment) in [((1 << 20) - 1, 4096), (1 << 20, 512)] {
            assert_ne!(spares.take(len, alignment).stable_ptr(), at);
        }
        let again = spares.take(1 << 20, 4096);
        assert_eq!((again.stable_ptr(), again[5]), (at, 7));
        // Small buffers are not kept, and the total is limited.
        drop(spares.take(100, 4096));
        let many: Vec<_> = (0..40).map(|_| spares.take(1 << 20, 4096)).collect();
        drop((many, again));
        assert_eq!(spares.bytes.get(), spares.bufs.borrow().iter().map(|buf| buf.len()).sum::<usize>());
        assert!(spares.bytes.get() <= 16 << 20 && spares.bufs.borrow().len() >= 14);
        assert!(spares.bufs.borrow().iter().all(|buf| buf.len() >= 64 << 10));
    }

    #[test]
    fn buffers_come_from_the_arena_and_return_to_it() {
        let arena = DmaArena::new(64 << 10, HugePages::None).unwrap();
        let mut one = arena.take(5000).unwrap();
        assert_eq!((one.len(), &one[..], arena.bytes_taken()), (5000, &[0; 5000][..], 8192));
        one.fill(7);
        assert!(arena.contains(one.stable_ptr(), 5000) && one.stable_ptr().addr().is_multiple_of(4096));
        let rest: Vec<_> = std::iter::from_fn(|| arena.take(8192)).collect();
        assert_eq!((rest.len(), arena.bytes_taken()), (7, 64 << 10));
        let (first, last) = (arena.vector().iov_base.cast::<u8>(), 64 << 10);
        assert!(arena.contains(first, last) && !arena.contains(first, last + 1));
        assert!(!arena.contains(first.wrapping_sub(1), 1) && !arena.contains(first.wrapping_add(65536), 0));
        assert!(rest.iter().all(|buffer| buffer.iter().all(|byte| *byte == 0)), "they are apart");
        drop(rest);
        // The last buffer keeps the memory.
        let taken = arena.bytes_taken();
        drop(arena);
        assert_eq!((taken, one[4999]), (8192, 7));
    }

    #[test]
    fn arena_reports_whether_it_uses_huge_pages() {
        for wanted in [HugePages::Reserved, HugePages::WherePossible] {
            let arena = DmaArena::new(1, wanted).unwrap();
            assert_eq!(arena.bytes(), 2 << 20);
            assert!(arena.vector().iov_base.addr().is_multiple_of(2 << 20));
            assert_ne!(arena.huge_pages(), HugePages::None);
            arena.take(2 << 20).unwrap().fill(1);
        }
    }
}
