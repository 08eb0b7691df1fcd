//! Keeps the memory of finished tasks, for new tasks.
//!
//! The pool has a list of blocks per size. Each block comes from the global allocator and is freed there
//! separately. So any thread can free a task, with or without a pool.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::cell::Cell;
use std::ptr::{self, NonNull};

/// The free blocks of one thread, by size.
#[derive(Debug)]
pub(super) struct TaskMemoryPool {
    /// The first free block of each size, which links to the others.
    free: [Cell<*mut Free>; SIZES],
    count: Cell<usize>,
}

/// A free block.
#[derive(Debug)]
struct Free {
    next: *mut Free,
}

impl TaskMemoryPool {
    pub(super) fn new() -> Self {
        Self { free: [const { Cell::new(ptr::null_mut()) }; SIZES], count: Cell::new(0) }
    }

    /// Returns a block for `layout`, which the caller then owns.
    #[inline]
    pub(super) fn take(&self, layout: Layout) -> NonNull<u8> {
        if let Some(size) = size_of_block(layout) {
            let free = &self.free[size];
            if let Some(block) = NonNull::new(free.get()) {
                // SAFETY: each entry of the list is a free block, whose link was written when it was added.
                free.set(unsafe { block.as_ref() }.next);
                // Each block in the list is counted, so this does not wrap.
                self.count.set(self.count.get().wrapping_sub(1));
                return block.cast();
            }
        }
        allocate(layout)
    }

    /// Takes a block back, or frees it if the pool is full.
    ///
    /// # Safety
    ///
    /// The block came from [`Self::take`] of any thread with the layout that this is the size of, and is not used
    /// again.
    #[inline]
    pub(super) unsafe fn put(&self, block: NonNull<u8>, size: &Size) {
        match self.free.get(size.steps) {
            Some(free) if self.count.get() != COUNT_MAX => {
                let block = block.cast::<Free>();
                // SAFETY: this list now owns the block, which is at least as large as a link, and aligned for one.
                unsafe { block.write(Free { next: free.get() }) };
                free.set(block.as_ptr());
                self.count.set(self.count.get().wrapping_add(1));
            }
            // SAFETY: guaranteed by the caller.
            _ => unsafe { free(block, size) },
        }
    }
}

impl Drop for TaskMemoryPool {
    fn drop(&mut self) {
        for (size, free) in self.free.iter().enumerate() {
            let mut next = NonNull::new(free.get());
            while let Some(block) = next {
                // SAFETY: each entry of the list is a free block, whose link was written when it was added.
                next = NonNull::new(unsafe { block.as_ref() }.next);
                // SAFETY: it was allocated with this layout, and nothing refers to it any more.
                unsafe { dealloc(block.as_ptr().cast(), layout_of_block(size)) };
            }
        }
    }
}

#[cold]
fn allocate(layout: Layout) -> NonNull<u8> {
    let layout = size_of_block(layout).map_or(layout, layout_of_block);
    // SAFETY: a task's size is not zero, and neither is that of a block for it.
    let block = unsafe { alloc(layout) };
    NonNull::new(block).unwrap_or_else(|| handle_alloc_error(layout))
}

/// Returns a block to the allocator. May be called on any thread.
///
/// # Safety
///
/// The block came from [`TaskMemoryPool::take`] with the layout that this is the size of, and is not used again.
#[cold]
pub(super) unsafe fn free(block: NonNull<u8>, size: &Size) {
    // SAFETY: the caller's guarantee; `allocate` computed the same layout.
    unsafe { dealloc(block.as_ptr(), size.layout) };
}

/// The data that is needed to free a block.
pub(super) struct Size {
    /// The size in steps, or [`SIZES`] if the pool does not keep such blocks.
    steps: usize,
    layout: Layout,
}

impl Size {
    pub(super) const fn of(layout: Layout) -> Self {
        match size_of_block(layout) {
            Some(steps) => Self { steps, layout: layout_of_block(steps) },
            None => Self { steps: SIZES, layout },
        }
    }
}

/// The block size for a layout, in steps, if the pool has blocks for it.
const fn size_of_block(layout: Layout) -> Option<usize> {
    let size = layout.size().div_ceil(STEP_BYTES);
    if size > 0 && size < SIZES && layout.align() <= ALIGN_BYTES { Some(size) } else { None }
}

const fn layout_of_block(size: usize) -> Layout {
    match Layout::from_size_align(size * STEP_BYTES, ALIGN_BYTES) {
        Ok(layout) => layout,
        Err(_) => unreachable!(),
    }
}

/// Sizes are multiples of this, up to 1 KiB. The allocator rounds up again, so a larger step would waste memory.
const STEP_BYTES: usize = 8;
const SIZES: usize = 1024 / STEP_BYTES + 1;
const ALIGN_BYTES: usize = 16;
/// The maximum number of free blocks that a pool keeps. A pool would hide a use after free from AddressSanitizer.
const COUNT_MAX: usize = if cfg!(samestep_asan) { 0 } else { 4096 };

const _: () = assert!(align_of::<Free>() <= ALIGN_BYTES && size_of::<Free>() <= STEP_BYTES);

#[cfg(test)]
mod tests {
    use std::alloc::Layout;

    use super::{COUNT_MAX, Size, TaskMemoryPool};

    #[test]
    #[cfg(not(samestep_asan))]
    fn block_is_reused_within_its_size_class() {
        let blocks = TaskMemoryPool::new();
        let layout = |bytes, align| Layout::from_size_align(bytes, align).unwrap();
        let one = blocks.take(layout(100, 8));
        // SAFETY: taken above with the same layout.
        unsafe { blocks.put(one, &Size::of(layout(100, 8))) };
        assert_eq!(blocks.count.get(), 1);
        let (small, wide) = (blocks.take(layout(64, 8)), blocks.take(layout(100, 128)));
        assert!(small != one && wide != one);
        assert_eq!(blocks.take(layout(104, 16)), one);
        assert_eq!(blocks.count.get(), 0);
        for (block, layout) in [(small, layout(64, 8)), (wide, layout(100, 128)), (one, layout(104, 16))] {
            // SAFETY: taken above with the same layout.
            unsafe { super::free(block, &Size::of(layout)) };
        }
    }

    #[test]
    fn pool_size_is_bounded() {
        let (blocks, layout) = (TaskMemoryPool::new(), Layout::from_size_align(1000, 8).unwrap());
        let taken: Vec<_> = (0..COUNT_MAX + 10).map(|_| blocks.take(layout)).collect();
        for block in taken {
            // SAFETY: taken above with the same layout.
            unsafe { blocks.put(block, &Size::of(layout)) };
        }
        assert_eq!(blocks.count.get(), COUNT_MAX);
    }
}
