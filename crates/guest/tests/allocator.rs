//! A test binary with a global allocator of its own can run executables.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicUsize, Ordering};

use samestep_guest::{Program, check_support};
use samestep_memory_providers::MemoryWorld;
use samestep_test_support::{Capability, require};

/// Takes each block from a static array, as jemalloc and mimalloc take theirs from private mappings.
struct Bump {
    bytes: UnsafeCell<[u8; BYTES]>,
    used: AtomicUsize,
}

const BYTES: usize = 256 << 20;

#[global_allocator]
static ALLOCATOR: Bump = Bump { bytes: UnsafeCell::new([0; BYTES]), used: AtomicUsize::new(0) };

// SAFETY: each byte is handed out once.
unsafe impl Sync for Bump {}

// SAFETY: the blocks are aligned, and do not overlap.
unsafe impl GlobalAlloc for Bump {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let capacity = layout.size() + layout.align();
        let offset = self.used.fetch_add(capacity, Ordering::Relaxed);
        let start = self.bytes.get().cast::<u8>().wrapping_add(offset);
        if offset + capacity > BYTES {
            std::ptr::null_mut()
        } else {
            start.wrapping_add(start.align_offset(layout.align()))
        }
    }

    unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
}

#[test]
fn the_processes_of_a_node_share_their_kernel() {
    require!(check_support().map_err(|error| Capability::Guest.missing(error)));
    let program =
        Program::executable("/bin/sh").args(["-c", "test \"$(echo pears | tr a-z A-Z | cat)\" = PEARS"]);
    MemoryWorld::new(1).block_on(|providers| program.run(providers)).unwrap();
}
