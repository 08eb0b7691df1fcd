//! The system calls of programs, from registers to the simulated kernel and back. Start at [`table`].

#![expect(clippy::unnecessary_wraps, reason = "all handlers return a result, also those that cannot fail")]

mod arguments;
mod handler;
mod names;
mod table;
mod waiting;

mod descriptors;
mod fs;
mod identity;
mod io;
mod memory;
mod net;
mod poll;
mod signals;
mod threads;
mod time;
mod watch;

use std::io::Error;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::linux::kernel::Files;
use crate::linux::process;
use crate::linux::wire::{Errno, Report};
pub(super) use net::{encode_address, look_up};
pub(super) use threads::exists as thread_exists;
pub(super) use time::read_clock;

/// Whether each call is reported as a line.
pub(super) static TRACES: AtomicBool = AtomicBool::new(false);

/// Answers a call: its result, or an error number below zero.
///
/// # Safety
///
/// The program made this call with these registers. Its thread has the baton, and is in the kernel.
pub(super) unsafe fn answer(number: i64, registers: &[u64; 6]) -> i64 {
    let mut line = TRACES.load(Ordering::Relaxed).then(String::new);
    // SAFETY: the caller's promise.
    let answer = unsafe { table::answer(number, registers, line.as_mut()) };
    let answer = answer.unwrap_or_else(|| process::end_not_implemented(names::of_call(number)));
    if let Some(arguments) = line {
        let result = match answer {
            // Addresses differ between processes of some machines.
            Ok(ADDRESS_MIN..) => "&_".to_owned(),
            Ok(value) => value.to_string(),
            Err(errno) => format!("-1 {}", Error::from_raw_os_error(errno)),
        };
        let (thread, name) = (process::current().number(), names::of_call(number));
        process::report(Report::Call(format!("[{thread}] {name}({arguments}) = {result}")));
    }
    if answer.is_err()
        || matches!(number, libc::SYS_connect | libc::SYS_sendto | libc::SYS_sendmsg | libc::SYS_setsockopt)
    {
        for message in process::with_files(Files::take_warnings) {
            process::report(Report::Warning { message: message.to_owned(), stack: process::stack() });
        }
    }
    process::end_call();
    answer.unwrap_or_else(|errno| -i64::from(errno))
}

/// Ends the program, because nodes have this call, but not with these arguments.
fn refuse(call: &str, arguments: impl std::fmt::Display) -> ! {
    process::end_not_implemented(format!("{call} with {arguments}"))
}

/// The error number of a call that the kernel made on the machine.
#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn errno(error: Error) -> Errno {
    error.raw_os_error().unwrap_or(libc::EIO)
}

const ADDRESS_MIN: i64 = 1 << 44;
