//! Ends a program that computes for long without a system call: it would never let another thread run.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, ptr};

use super::registers::Interrupted;
use super::{dispatch, sites};
use crate::linux::process;

/// System calls at the last look.
static CALLS: AtomicU64 = AtomicU64::new(u64::MAX);
/// System calls when two looks saw the same number.
static STUCK_AT: AtomicU64 = AtomicU64::new(u64::MAX);
/// Whether the kernel has seen a site since the last look.
static HAS_VISITED: AtomicBool = AtomicBool::new(false);

/// Looks each time that the process has used this much of a processor.
pub(super) fn start(interval: Duration) {
    dispatch::install_handler(libc::SIGPROF, on_time_used);
    let interval = interval.min(INTERVAL_MAX);
    let part = libc::timeval {
        tv_sec: interval.as_secs().cast_signed(),
        tv_usec: i64::from(interval.subsec_micros()).max(i64::from(interval.as_secs() == 0)),
    };
    let timer = libc::itimerval { it_interval: part, it_value: part };
    // SAFETY: Linux reads the structure, and writes no old value.
    let result = unsafe { libc::setitimer(libc::ITIMER_PROF, &raw const timer, ptr::null_mut()) };
    assert_eq!(result, 0, "cannot set a timer for `Program::compute_limit`: {}", io::Error::last_os_error());
}

/// The thread is at a site. Ends the program if the last look found it stuck at a moment without a stack trace.
pub(super) fn note_visit() {
    HAS_VISITED.store(true, Ordering::Relaxed);
    check();
}

fn check() {
    if STUCK_AT.load(Ordering::Relaxed) == dispatch::calls() {
        process::end_stuck();
    }
}

/// Linux interrupts the thread that used the time.
extern "C" fn on_time_used(_: i32, _: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: Linux passes the context to this handler.
    let at = unsafe { Interrupted::of(context) }.read().instruction_pointer();
    let is_stuck = || CALLS.swap(dispatch::calls(), Ordering::Relaxed) == dispatch::calls();
    if dispatch::is_in_program() {
        dispatch::in_kernel_without_call(|| {
            let has_visited = HAS_VISITED.swap(false, Ordering::Relaxed);
            if is_stuck() {
                STUCK_AT.store(dispatch::calls(), Ordering::Relaxed);
                // A thread that visits sites may be in the hook. Its next visit has a stack trace of the program alone.
                if !has_visited && !sites::is_in_stub(at) {
                    check();
                }
            }
        });
    } else if is_stuck() {
        // A long system call is progress. But a spinning thread is often in the kernel too, at its sites.
        STUCK_AT.store(dispatch::calls(), Ordering::Relaxed);
    }
}

/// A century. Linux counts the nanoseconds of an interval in 63 bits.
const INTERVAL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);
