//! Measures the largest allocation of this process, and its peak memory.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};

/// The system's allocator, which also records sizes.
struct MeasuringAllocator;

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

static LARGEST: AtomicUsize = AtomicUsize::new(0);
/// The allocated bytes, and their maximum since [`peak_of`] began.
static LIVE: AtomicIsize = AtomicIsize::new(0);
static PEAK: AtomicIsize = AtomicIsize::new(0);

thread_local! {
    /// While this is set, allocations of this thread are not recorded.
    static IS_PAUSED: Cell<bool> = const { Cell::new(false) };
}

/// The size of the largest allocation since the last call, on any thread.
pub(crate) fn take_largest() -> usize {
    LARGEST.swap(0, Ordering::Relaxed)
}

/// Runs `run`, and returns the peak memory beyond the memory in use before.
pub(crate) fn peak_of<T>(run: impl FnOnce() -> T) -> (T, usize) {
    let before = LIVE.load(Ordering::Relaxed);
    PEAK.store(before, Ordering::Relaxed);
    let out = run();
    (out, (PEAK.load(Ordering::Relaxed) - before).unsigned_abs())
}

/// Adds `bytes` to the allocated memory. The number may be negative.
fn count(bytes: isize) {
    let live = LIVE.fetch_add(bytes, Ordering::Relaxed) + bytes;
    PEAK.fetch_max(live, Ordering::Relaxed);
}

/// Runs `run` without recording the allocations of this thread.
pub(crate) fn paused<T>(run: impl FnOnce() -> T) -> T {
    let was_paused = IS_PAUSED.replace(true);
    let out = run();
    IS_PAUSED.set(was_paused);
    out
}

fn record(bytes: usize) {
    // A thread that ends may allocate after its thread-local variables are gone.
    if !IS_PAUSED.try_with(Cell::get).unwrap_or(true) {
        LARGEST.fetch_max(bytes, Ordering::Relaxed);
    }
}

// SAFETY: every call is passed on unchanged to the system's allocator. Recording its size does not allocate, because
// the thread-local variable has a constant initial value and no destructor.
unsafe impl GlobalAlloc for MeasuringAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record(layout.size());
        count(layout.size().cast_signed());
        // SAFETY: the caller guarantees for `layout` exactly the conditions that the system's allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record(layout.size());
        count(layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        record(bytes);
        count(bytes.cast_signed() - layout.size().cast_signed());
        // SAFETY: `block` came from this allocator, that is from the system's.
        unsafe { System.realloc(block, layout, bytes) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: `block` came from this allocator, that is from the system's.
        unsafe { System.dealloc(block, layout) }
    }
}
