//! Panics and checks of the program, which its node must learn of even if the program continues.

use std::cell::Cell;
use std::{panic, thread};

use samestep_provider_traits::assertions::FalseCheck;

use crate::linux::process;
use crate::linux::sys::dispatch::{in_kernel, is_in_program};
use crate::linux::wire::Report;

thread_local! {
    /// Whether the calling thread is in a panic that was reported.
    static IS_REPORTED: Cell<bool> = const { Cell::new(false) };
}

/// Reports each panic, before the standard library prints it.
pub(in crate::linux::sys) fn install_panic_hook() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if is_in_program() {
            IS_REPORTED.set(true);
            in_kernel(|| {
                let payload = panic.payload();
                let text = payload.downcast_ref::<&str>().copied();
                let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
                let ((id, thread), message) = (caller(), text.unwrap_or("Box<dyn Any>").to_owned());
                let location = panic.location().map_or_default(ToString::to_string);
                process::report(Report::Panicked { id, thread, location, message });
            });
        }
        print(panic);
    }));
}

/// Reports a panic that has begun since the last call. The program may have replaced the hook, but each panic
/// allocates, so allocations call this.
#[inline]
pub(super) fn notice_panic() {
    let is_panicking = thread::panicking();
    if !IS_REPORTED.replace(is_panicking) && is_panicking {
        let report = || {
            let (id, thread) = caller();
            process::report(Report::Unwinding { id, thread, stack: process::stack() });
        };
        if is_in_program() { in_kernel(report) } else { report() }
    }
}

/// Takes a check that the program has evaluated with a macro of the simulator.
pub(in crate::linux::sys) fn forward_check(bytes: &[u8]) {
    if is_in_program() {
        in_kernel(|| process::report(Report::Check(bytes.to_vec())));
    }
}

/// Takes a check that has failed, if no simulator takes the program's checks.
pub(in crate::linux::sys) fn report_false_check(FalseCheck { site, detail }: FalseCheck<'_>) {
    if is_in_program() {
        in_kernel(|| {
            let (_, thread) = caller();
            let (name, file, line) = (site.name(), site.file(), site.line());
            let separator = if detail.is_empty() { "" } else { ": " };
            let message = format!("the check {name:?} is false{separator}{detail}");
            process::report(Report::FalseCheck { thread, location: format!("{file}:{line}"), message });
        });
    }
}

/// The number and the name of the calling thread.
fn caller() -> (u32, String) {
    let me = process::current();
    (me.number(), process::with_kernel(|kernel| kernel.thread_name(me).to_owned()))
}
