//! The stacks of the program's threads: their frames, and their overflow.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::ops::Range;
use std::ptr;
use std::sync::OnceLock;

use super::entry::offset_of;
use crate::linux::wire::Stack;

unsafe extern "C" {
    // The linker defines them, around the code of the binary.
    static __ehdr_start: u8;
    static etext: u8;
}

thread_local! {
    /// The lowest address of the calling thread's stack, and its size.
    static BOUNDS: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// The return addresses of the calling thread. The node finds their source lines: here that would need locks and
/// caches that a preempted thread of the program may be using.
pub(super) fn capture() -> Stack {
    let (binary, mut stack) = ((&raw const __ehdr_start).addr()..(&raw const etext).addr(), Vec::new());
    let visit = |frame: &backtrace::Frame| {
        let address = frame.ip().addr();
        stack.push(binary.contains(&address).then(|| offset_of(address)));
        stack.len() < FRAMES_MAX
    };
    // SAFETY: the unwinder of Linux needs no lock of the crate, and only one thread runs.
    unsafe { backtrace::trace_unsynchronized(visit) };
    Stack::Offsets(stack)
}

/// The unwinder makes a system call at its first use. In a panic, that would count as work of the program, but only in
/// the runs that have not [captured](capture) a stack before.
pub(super) fn initialize_unwinder() {
    // SAFETY: the unwinder of Linux needs no lock of the crate.
    unsafe { backtrace::trace_unsynchronized(|_| false) };
}

/// Lets the calling thread handle a crash even if its stack is used up. One signal stack serves all threads, as only
/// one runs at a time.
pub(super) fn guard() {
    static SIGNAL_STACK: OnceLock<usize> = OnceLock::new();
    let allocate =
        || Vec::leak(Vec::<u8>::with_capacity(SIGNAL_STACK_BYTES)).as_mut_ptr().expose_provenance();
    let ss_sp = ptr::with_exposed_provenance_mut(*SIGNAL_STACK.get_or_init(allocate));
    let stack = libc::stack_t { ss_sp, ss_flags: 0, ss_size: SIGNAL_STACK_BYTES };
    // SAFETY: the memory has this size, and is never freed.
    unsafe { libc::sigaltstack(&raw const stack, ptr::null_mut()) };
    let (mut attributes, mut limit, mut bytes) = (MaybeUninit::uninit(), ptr::null_mut(), 0);
    // SAFETY: pthread_self(3) has no conditions.
    let thread = unsafe { libc::pthread_self() };
    // SAFETY: the thread exists, and the function initialises the attributes.
    if unsafe { libc::pthread_getattr_np(thread, attributes.as_mut_ptr()) } == 0 {
        // SAFETY: the attributes are initialised.
        unsafe { libc::pthread_attr_getstack(attributes.as_ptr(), &raw mut limit, &raw mut bytes) };
        // SAFETY: as above, and they are not used again.
        unsafe { libc::pthread_attr_destroy(attributes.as_mut_ptr()) };
        BOUNDS.set((limit.addr(), bytes));
    }
}

/// Whether the calling thread, with this stack pointer, has no space for another frame or for a system call.
pub(super) fn has_overflowed(stack_pointer: usize) -> bool {
    stack_pointer.abs_diff(bounds().start) < MARGIN_BYTES
}

/// The addresses of the calling thread's stack.
pub(super) fn bounds() -> Range<usize> {
    let (start, bytes) = BOUNDS.get();
    start..start + bytes
}

const FRAMES_MAX: usize = 256;
const SIGNAL_STACK_BYTES: usize = 256 * 1024;
/// More than Linux needs to deliver a signal.
const MARGIN_BYTES: usize = 16 * 1024;
