//! Answers to the functions that `samestep-interpose` defines: clocks, random bytes, new threads and `syscall`.
//!
//! The C library answers some of them without a system call, which could not be trapped.

use std::ffi::c_void;

use samestep_interpose::{Hooks, NewThread, StartRoutine};

use super::{direct, threads};
use crate::linux::process;
use crate::linux::sys::{calls, dispatch};

pub(super) static HOOKS: Hooks = Hooks::new()
    .clock(read_clock)
    .random(fill_random)
    .thread(create_thread)
    .system_call(direct::answer_system_call);

fn read_clock(clock: i32) -> Option<i64> {
    if !dispatch::is_in_program() {
        return None;
    }
    let time = dispatch::in_kernel(|| {
        process::maybe_preempt();
        calls::read_clock(clock)
    });
    // The clocks of 292 years fit.
    Some(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
}

fn fill_random(bytes: &mut [u8]) -> bool {
    let is_in_program = dispatch::is_in_program();
    if is_in_program {
        dispatch::in_kernel(|| process::with_kernel(|kernel| kernel.node.fill_random(bytes)));
    }
    is_in_program
}

/// A thread between its creation and its first step.
struct Pending {
    thread: process::NewThread,
    start: StartRoutine,
    argument: *mut c_void,
}

fn create_thread(new: &NewThread) -> Option<i32> {
    if !dispatch::is_in_program() {
        return None;
    }
    if dispatch::in_kernel_without_call(|| process::with_kernel(|kernel| kernel.next_thread_number()))
        .is_none()
    {
        return Some(libc::EAGAIN);
    }
    let is_second = !threads::are_several();
    if is_second {
        threads::allow_second();
    }
    let create = || {
        let thread = process::add_thread();
        let id = thread.id;
        process::rank(id, is_second);
        let pending =
            Box::into_raw(Box::new(Pending { thread, start: new.start(), argument: new.argument() }));
        // SAFETY: `start_thread` takes this argument, once.
        let error = unsafe { new.create(start_thread, pending.cast()) };
        if error == 0 {
            process::maybe_preempt();
        } else {
            process::remove_thread(id);
            // SAFETY: no thread was started that could own it.
            drop(unsafe { Box::from_raw(pending) });
        }
        crate::linux::sys::machine::shortage::screen(error)
    };
    Some(dispatch::in_kernel(create))
}

unsafe extern "C-unwind" fn start_thread(pending: *mut c_void) -> *mut c_void {
    // SAFETY: `create_thread` made it for this thread.
    let Pending { thread, start, argument } = *unsafe { Box::from_raw(pending.cast::<Pending>()) };
    threads::enter(thread);
    // SAFETY: the caller of pthread_create guaranteed that they fit.
    unsafe { start(argument) }
}
