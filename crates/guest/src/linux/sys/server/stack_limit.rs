//! Makes runs independent of the host's `ulimit -s`.

use std::ptr;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::linux::kernel::STACK_BYTES;
use crate::linux::process::PAGE_BYTES;

/// Sets the usual limit, as far as the hard limit allows. Returns whether the limit has changed.
///
/// At an exec, Linux puts the libraries below the largest possible stack. Under a very large limit, they would lie among
/// the addresses of executables.
pub(super) fn reset() -> bool {
    let limit = getrlimit(Resource::Stack);
    let current = Some(limit.maximum.unwrap_or(u64::MAX).min(STACK_BYTES as u64));
    current != limit.current && setrlimit(Resource::Stack, Rlimit { current, ..limit }).is_ok()
}

/// Gives the main thread, which must be the caller, a stack of the usual size under a smaller limit.
///
/// A process that forks must run on its main thread, and cannot raise a hard limit. So this maps ordinary memory directly
/// below the stack. Linux leaves at least 128 MiB free there, so an overflow still faults.
pub(super) fn extend_main_stack() {
    let Some(limit) = getrlimit(Resource::Stack).current.filter(|bytes| *bytes < STACK_BYTES as u64) else {
        return;
    };
    let own_page = (&raw const limit).addr() as u64 / PAGE_BYTES;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_STACK | libc::MAP_FIXED_NOREPLACE;
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    // The highest free range ends at the lowest page of the stack.
    for page in (own_page.saturating_sub(limit / PAGE_BYTES)..=own_page).rev() {
        let start = ptr::without_provenance_mut(((page * PAGE_BYTES) as usize).wrapping_sub(STACK_BYTES));
        // SAFETY: the flags refuse a range that is in use.
        if unsafe { libc::mmap(start, STACK_BYTES, protection, flags, -1, 0) } != libc::MAP_FAILED {
            return;
        }
    }
}
