//! Takes the kernel's allocations away from a `#[global_allocator]` of the test binary.
//!
//! Such an allocator keeps its blocks in private memory, which the other processes of the node would not see.

use std::alloc::{Layout, alloc, dealloc};
use std::hint::black_box;
use std::{io, ptr};

use crate::linux::patch::{self, stub};
use crate::linux::sys::registers::PAGE_BYTES;

/// Makes each allocation of this process use the shared heap.
pub(in crate::linux::sys) fn take_over_global_allocator() -> io::Result<()> {
    if allocates_here() {
        return Ok(());
    }
    let functions: [(&str, *const ()); 4] = [
        ("__rust_alloc", allocate as _),
        ("__rust_alloc_zeroed", allocate_zeroed as _),
        ("__rust_realloc", reallocate as _),
        ("__rust_dealloc", free as _),
    ];
    let distances = patch::distances_from_entry(functions.map(|(name, _)| name))?;
    // SAFETY: getauxval(3) has no conditions.
    let entry = unsafe { libc::getauxval(libc::AT_ENTRY) };
    for (distance, (_, replacement)) in distances.into_iter().zip(functions) {
        let address = entry.wrapping_add(distance) as usize;
        let (page, protection) =
            (address - address % PAGE_BYTES, libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC);
        // SAFETY: the pages are code, and stay executable.
        if unsafe { libc::mprotect(page as *mut _, address + stub::JUMP_BYTES - page, protection) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the only thread is here, and the replacement has the function's signature.
        unsafe { *(address as *mut _) = stub::jump(address as u64, replacement.addr() as u64) };
    }
    if allocates_here() { Ok(()) } else { Err(io::Error::other("its functions are inlined")) }
}

fn allocates_here() -> bool {
    let layout = Layout::new::<u64>();
    // SAFETY: the layout has a size.
    let block = black_box(unsafe { alloc(layout) });
    let is_here = super::has(block);
    // SAFETY: the block was just allocated.
    unsafe { dealloc(block, layout) };
    is_here
}

fn allocate(bytes: usize, alignment: usize) -> *mut u8 {
    super::allocate(bytes, alignment).0
}

fn allocate_zeroed(bytes: usize, alignment: usize) -> *mut u8 {
    let (block, is_zeroed) = super::allocate(bytes, alignment);
    if !block.is_null() && !is_zeroed {
        // SAFETY: the block has at least this size.
        unsafe { block.write_bytes(0, bytes) };
    }
    block
}

unsafe fn reallocate(block: *mut u8, bytes: usize, alignment: usize, new_bytes: usize) -> *mut u8 {
    let new = allocate(new_bytes, alignment);
    if !new.is_null() {
        // SAFETY: both blocks have at least this size, and they are two.
        unsafe { ptr::copy_nonoverlapping(block, new, bytes.min(new_bytes)) };
        // SAFETY: the caller gives the old block away.
        unsafe { free(block, bytes, alignment) };
    }
    new
}

/// Leaks the few blocks that the other allocator has made.
unsafe fn free(block: *mut u8, _bytes: usize, _alignment: usize) {
    if super::has(block) {
        // SAFETY: the caller gives the block away.
        unsafe { super::free(block) };
    }
}
