//! Functions of the heap.

use std::ffi::{c_int, c_void};
use std::mem::transmute;
use std::ptr;
use std::sync::atomic::AtomicPtr;

use super::{find_real, reports, threads};
use crate::linux::process;
use crate::linux::sys::{dispatch, heap};

pub(super) fn needed() -> usize {
    malloc as *const () as usize
}

unsafe extern "C" {
    fn __libc_malloc(bytes: usize) -> *mut c_void;
    fn __libc_calloc(count: usize, bytes: usize) -> *mut c_void;
    fn __libc_realloc(block: *mut c_void, bytes: usize) -> *mut c_void;
    fn __libc_memalign(alignment: usize, bytes: usize) -> *mut c_void;
    fn __libc_free(block: *mut c_void);
}

/// # Safety
///
/// The rules of malloc(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn malloc(bytes: usize) -> *mut c_void {
    if is_own() {
        return allocate(bytes, 1).0.cast();
    }
    // SAFETY: the caller keeps the conditions of malloc(3).
    unsafe { __libc_malloc(bytes) }
}

/// # Safety
///
/// The rules of calloc(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn calloc(count: usize, bytes: usize) -> *mut c_void {
    if !is_own() {
        // SAFETY: the caller keeps the conditions of calloc(3).
        return unsafe { __libc_calloc(count, bytes) };
    }
    let Some(bytes) = count.checked_mul(bytes) else { return ptr::null_mut() };
    let (block, is_zeroed) = allocate(bytes, 1);
    if !block.is_null() && !is_zeroed {
        // SAFETY: the block has at least this size.
        unsafe { block.write_bytes(0, bytes) };
    }
    block.cast()
}

/// # Safety
///
/// The rules of realloc(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn realloc(block: *mut c_void, bytes: usize) -> *mut c_void {
    if block.is_null() {
        // SAFETY: as for malloc(3).
        return unsafe { malloc(bytes) };
    }
    if !heap::has(block.cast()) {
        // A system call in the middle of the C library's heap must not reach the simulated kernel.
        // SAFETY: the caller keeps the conditions of realloc(3), and the block is the C library's.
        return with_libc_heap(|| unsafe { __libc_realloc(block, bytes) });
    }
    let old = heap::size(block.cast());
    if bytes <= old && bytes > old / 4 {
        return block;
    }
    let (new, _) = heap::allocate(bytes, 1);
    if !new.is_null() {
        // SAFETY: both blocks have at least this size, and they are two.
        unsafe { new.copy_from_nonoverlapping(block.cast(), old.min(bytes)) };
        // SAFETY: the caller gives the old block away.
        unsafe { free_own(block) };
    }
    new.cast()
}

/// # Safety
///
/// The rules of free(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn free(block: *mut c_void) {
    if heap::has(block.cast()) {
        // SAFETY: the caller gives the block away.
        unsafe { free_own(block) };
    } else {
        // SAFETY: the caller keeps the conditions of free(3), and the block is the C library's, or null.
        with_libc_heap(|| unsafe { __libc_free(block) });
    }
}

/// # Safety
///
/// The rules of posix_memalign(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn posix_memalign(block: *mut *mut c_void, alignment: usize, bytes: usize) -> c_int {
    if !alignment.is_power_of_two() || alignment < size_of::<usize>() {
        return libc::EINVAL;
    }
    // SAFETY: the alignment was checked.
    let new = unsafe { aligned_alloc(alignment, bytes) };
    if new.is_null() {
        return libc::ENOMEM;
    }
    // SAFETY: the caller lets us write there.
    unsafe { block.write(new) };
    0
}

/// # Safety
///
/// The rules of aligned_alloc(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn aligned_alloc(alignment: usize, bytes: usize) -> *mut c_void {
    if is_own() {
        return allocate(bytes, alignment).0.cast();
    }
    // SAFETY: the caller keeps the conditions of aligned_alloc(3), and memalign(3) asks for less.
    unsafe { __libc_memalign(alignment, bytes) }
}

/// # Safety
///
/// The rules of memalign(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn memalign(alignment: usize, bytes: usize) -> *mut c_void {
    // SAFETY: the caller keeps the conditions of memalign(3), which are those of aligned_alloc(3) here.
    unsafe { aligned_alloc(alignment, bytes) }
}

/// # Safety
///
/// The rules of malloc_usable_size(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn malloc_usable_size(block: *mut c_void) -> usize {
    type Real = unsafe extern "C" fn(*mut c_void) -> usize;
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    if heap::has(block.cast()) {
        return heap::size(block.cast());
    }
    let Some(real) = find_real(&REAL, c"malloc_usable_size") else { return 0 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the block is the C library's, or null.
    unsafe { real(block) }
}

/// Whether a new block comes from [`heap`].
#[inline]
fn is_own() -> bool {
    dispatch::is_in_program() || heap::is_shared()
}

/// Allocates a block for the program. Another thread may take over here, so programs are also preempted between
/// system calls.
fn allocate(bytes: usize, alignment: usize) -> (*mut u8, bool) {
    if heap::is_shared() {
        return heap::allocate(bytes, alignment);
    }
    if threads::are_several() {
        let is_skipped = dispatch::in_kernel_briefly(|| {
            reports::notice_panic();
            process::skip_allocation()
        });
        if !is_skipped {
            dispatch::in_kernel(process::maybe_preempt);
        }
    } else {
        reports::notice_panic();
        process::note_allocation();
    }
    heap::allocate(bytes, alignment)
}

/// # Safety
///
/// The block is of the program's heap, and unused.
unsafe fn free_own(block: *mut c_void) {
    // SAFETY: the caller guarantees this.
    let free = || unsafe { heap::free(block.cast()) };
    if dispatch::is_in_program() { dispatch::in_kernel_briefly(free) } else { free() }
}

/// Calls `f` with the machine's system calls, wherever the thread is.
fn with_libc_heap<R>(f: impl FnOnce() -> R) -> R {
    if dispatch::is_in_program() { dispatch::in_kernel(f) } else { f() }
}
