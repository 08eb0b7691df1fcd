//! The start of a program in a new process.

use std::ffi::{CString, OsStr, c_char, c_int};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::Ordering;
use std::{env, ptr, thread};

use samestep_provider_traits::assertions;

use crate::linux::kernel::STACK_BYTES;
use crate::linux::link::{Link, PipeEnds};
use crate::linux::patch::Group;
use crate::linux::process::{self, Machine, Threads};
use crate::linux::sys::entry::{Entry, address_of};
use crate::linux::sys::functions::{reports, threads};
use crate::linux::sys::machine::counters;
use crate::linux::sys::{
    auxv, calls, dispatch, executable, functions, heap, machine, sites, stack, watchdog,
};
use crate::linux::wire::{Code, Start};

/// A static constructor, which takes `argc`, `argv` and `envp`.
pub(super) type Constructor = unsafe extern "C" fn(c_int, *mut *mut c_char, *mut *mut c_char);

unsafe extern "C" {
    static environ: *mut *mut c_char;
}

/// Runs a program in this process. The node kills the process when the program has ended.
pub(super) fn run(
    ends: PipeEnds,
    counters_file: Option<OwnedFd>,
    table: Option<OwnedFd>,
    constructors: &'static [Constructor],
) -> ! {
    // SAFETY: asks Linux for a signal when the server ends.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    // Otherwise the process would block the signals that the test process blocks.
    // SAFETY: zeros are an empty mask.
    let none = unsafe { std::mem::zeroed::<libc::sigset_t>() };
    // SAFETY: the mask is initialised.
    unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut()) };
    let mut link = Link::new(ends);
    let Ok(start) = link.receive::<Start>() else { std::process::exit(1) };
    machine::PERSONALITY.get_or_init(|| start.node.personality);
    calls::TRACES.store(start.traces_calls, Ordering::Relaxed);
    if let Some(file) = counters_file {
        counters::map(&file);
    }
    let Code::Function { entry, forward_checks } = start.code else { executable::run(link, &start, table) };
    counters::attach_function();
    replace_environment(&start.environment);
    heap::reserve(libc::MAP_PRIVATE);
    functions::install();
    dispatch::install();
    sites::patch(Group::Machine);
    watchdog::start(start.compute_limit);
    reports::install_panic_hook();
    if let Some(offset) = forward_checks {
        // SAFETY: the test process runs the same binary, and took the offset from a function of this type.
        let forward = unsafe { std::mem::transmute::<usize, fn(fn(&[u8]))>(address_of(offset)) };
        forward(reports::forward_check);
    } else {
        assertions::receive_false_checks(reports::report_false_check);
    }
    let machine = Machine {
        threads: Threads::Native { exists: calls::thread_exists, handle_signal: dispatch::handle_signal },
        stack: stack::capture,
        set_free_visits: threads::set_free_visits,
    };
    process::start(link, &start, machine);
    auxv::set_random(process::with_kernel(|kernel| kernel.node.start_bytes()));
    let first = process::add_first_thread();
    let main = thread::Builder::new().name("main".to_owned()).stack_size(STACK_BYTES);
    #[expect(clippy::disallowed_methods, reason = "the simulated kernel decides when this thread runs")]
    let _detached = main.spawn(move || {
        let (count, arguments) = argument_vector(&start.arguments);
        threads::enter(first);
        for constructor in constructors {
            // SAFETY: the C library would have called it in this way, after the server's own constructor.
            unsafe { constructor(count, arguments, current_environment()) };
        }
        // SAFETY: the test process runs the same binary, and made the offsets with `Entry::new`.
        let code = unsafe { Entry::run(entry) };
        std::process::exit(code.into())
    });
    threads::note_parked();
    loop {
        // Not `thread::park`, which would use up a `ThreadId` of the program.
        // SAFETY: pause(2) has no conditions.
        unsafe { libc::pause() };
    }
}

fn replace_environment(variables: &[(Vec<u8>, Vec<u8>)]) {
    // SAFETY: the process has one thread.
    unsafe { libc::clearenv() };
    for (name, value) in variables {
        // SAFETY: as above.
        unsafe { env::set_var(OsStr::from_bytes(name), OsStr::from_bytes(value)) };
    }
}

/// The `envp` of a constructor. After clearenv(3), the C library has none.
fn current_environment() -> *mut *mut c_char {
    static mut EMPTY: *mut c_char = ptr::null_mut();
    // SAFETY: only one thread runs.
    let current = unsafe { environ };
    if current.is_null() { &raw mut EMPTY } else { current }
}

/// The `argc` and `argv` of the program. The standard library's constructor remembers them.
fn argument_vector(arguments: &[Vec<u8>]) -> (c_int, *mut *mut c_char) {
    let texts =
        arguments.iter().filter_map(|argument| CString::new(argument.clone()).ok().map(CString::into_raw));
    let vector = Vec::leak(texts.chain([ptr::null_mut()]).collect());
    (c_int::try_from(vector.len() - 1).unwrap_or(c_int::MAX), vector.as_mut_ptr())
}
