//! Makes a thread call functions of its runtime for a [question](process::question), as a debugger does.
//!
//! The calls run below a signal frame, which has the state of the thread. Each returns to address 0, and so traps.

#![forbid(unsafe_code)]

use std::cell::Cell;
use std::time::Duration;

use super::{spin, trap};
use crate::linux::process::{delays, question};
use crate::linux::sys::calls;
use crate::linux::sys::machine::context;

thread_local! {
    /// The address of the signal frame. Only one thread makes calls at a time.
    static FRAME: Cell<u64> = const { Cell::new(0) };
    /// The address of the scratch memory below the frame.
    static SCRATCH: Cell<u64> = const { Cell::new(0) };
}

/// Lets the running thread make its first call.
pub(super) fn begin() -> ! {
    // A runtime that was stopped at any instruction can loop forever.
    spin::set_limit(COMPUTE_LIMIT);
    FRAME.set(calls::push_frame());
    let mut scratch = question::scratch();
    scratch.extend([0; 64]);
    SCRATCH.set(FRAME.get().wrapping_sub(scratch.len() as u64) & !15);
    if !calls::store(SCRATCH.get(), &scratch) {
        end();
    }
    call_next(None)
}

/// Takes the system call of the running thread if it is a part of an answer. Returns whether it did.
pub(super) fn intercept(number: i64) -> bool {
    if !question::is_heard() {
        return false;
    }
    // The thread would abort the process, whose other threads may still be asked.
    if question::is_calling() && [libc::SYS_tgkill, libc::SYS_tkill, libc::SYS_exit_group].contains(&number) {
        end();
    }
    let Some(text) = calls::standard_output(number, &context::with(|it| it.user.registers.arguments()))
    else {
        return false;
    };
    context::with(|context| context.user.registers.set(libc::REG_RAX, text.len() as u64));
    question::hear(text);
    true
}

/// The running thread has made this system call. A runtime can walk its stack at an I/O call, but not while it
/// manages its memory or waits for a lock.
pub(super) fn follow(number: i64) {
    if delays::is_io(number) && question::repeats_prompt() {
        begin();
    }
}

/// The running thread has had a fault. Returns only if that belongs to its program.
pub(super) fn handle_fault() {
    if question::is_calling() {
        match context::with(|context| [libc::REG_RIP, libc::REG_RAX].map(|it| context.user.registers.get(it)))
        {
            [0, result] => call_next(Some(result)),
            _ => end(),
        }
    }
}

fn call_next(result: Option<u64>) -> ! {
    let stack_pointer = SCRATCH.get().wrapping_sub(8);
    let next = question::next_call(result, SCRATCH.get()).filter(|_| calls::store(stack_pointer, &[0; 8]));
    let Some((function, [first, second, third])) = next else { end() };
    context::with(|context| {
        for (register, value) in [
            (libc::REG_RIP, function),
            (libc::REG_RSP, stack_pointer),
            (libc::REG_RDI, first),
            (libc::REG_RSI, second),
            (libc::REG_RDX, third),
        ] {
            context.user.registers.set(register, value);
        }
    });
    trap::return_without_signals()
}

fn end() -> ! {
    question::end_calls();
    calls::pop_frame(FRAME.get());
    trap::return_to_program()
}

const COMPUTE_LIMIT: Duration = Duration::from_secs(3);
