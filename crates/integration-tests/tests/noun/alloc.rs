//! Measures the heap memory of this process.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The system's allocator, with the current and the maximum number of allocated bytes for each thread.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the result of `work`, and the maximum increase of this thread's heap memory while it ran.
pub(crate) fn peak_bytes<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = HELD.get();
    PEAK.set(before);
    let outcome = work();
    (outcome, usize::try_from(PEAK.get() - before).unwrap())
}

fn count(bytes: isize) {
    // The thread may be ending, when its counters no longer exist.
    let held = HELD.try_with(|held| {
        held.set(held.get() + bytes);
        held.get()
    });
    if let Ok(held) = held {
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(held)));
    }
}

// SAFETY: every call is forwarded unchanged to the system's allocator. Counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: the caller guarantees the same about `layout` as the system's allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // During the reallocation, both blocks may exist.
        count(bytes.cast_signed());
        count(-layout.size().cast_signed());
        // SAFETY: `block` came from this allocator, which uses the system's.
        unsafe { System.realloc(block, layout, bytes) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: `block` came from this allocator, which uses the system's.
        unsafe { System.dealloc(block, layout) }
    }
}

thread_local! {
    static HELD: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}
