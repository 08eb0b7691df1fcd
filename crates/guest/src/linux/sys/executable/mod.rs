//! The start of a node whose program is an executable.

mod spin;
mod trap;

use std::cell::Cell;
use std::io;
use std::os::fd::{IntoRawFd, OwnedFd, RawFd};

use super::machine::fibers::{self, Hooks};
pub(crate) use super::machine::hosts::SIGNAL_EXIT_CODES;
use super::machine::memory::{self, Request};
use super::machine::{context, hosts, vdso};
use super::{calls, heap, image, sites};
use crate::linux::kernel::{Next, ThreadId};
use crate::linux::link::Link;
use crate::linux::patch::{EXECUTABLE_TABLE, Group, TABLE_BYTES};
use crate::linux::process::{self, Machine, Threads, with_kernel};
use crate::linux::wire::{Code, ExitReason, Start};

/// The state that all processes share, besides the kernel.
struct Program {
    path: Vec<u8>,
    /// The table of that executable's sites.
    table: Option<RawFd>,
    has_started: Cell<bool>,
    has_several_threads: Cell<bool>,
}

thread_local! {
    static PROGRAM: Cell<Option<&'static Program>> = const { Cell::new(None) };
    /// Whether this process has patched the atomic operations of its executable.
    static IS_PATCHED: Cell<bool> = const { Cell::new(false) };
}

/// Runs an executable in a child of this process.
pub(super) fn run(mut link: Link, start: &Start, table: Option<OwnedFd>) -> ! {
    let Code::Executable { path } = &start.code else { unreachable!("the program must be an executable") };
    link.shrink();
    let prepared = prepare_machine();
    let machine =
        Machine { threads: Threads::Fibers { switch }, stack: context::copy_stack, set_free_visits };
    process::start(link, start, machine);
    if let Err(reason) = prepared {
        process::end(ExitReason::NotExecutable(reason));
    }
    let (path, table) = (path.clone(), table.map(IntoRawFd::into_raw_fd));
    let program =
        Program { path, table, has_started: Cell::new(false), has_several_threads: Cell::new(false) };
    PROGRAM.set(Some(Box::leak(Box::new(program))));
    spin::set_limit(start.compute_limit);
    trap::install();
    let first = with_kernel(|kernel| {
        let first = kernel.add_thread(None);
        assert_eq!(kernel.choose(), Next::Run(first), "the only thread must run first");
        first
    });
    fibers::start(first, Hooks { begin_host, begin_thread, begin_executable, add_thread })
}

fn prepare_machine() -> Result<(), String> {
    const HAS_FSGSBASE: u64 = 2;
    let failed = |error: io::Error| format!("its process could not be prepared: {error}");
    // SAFETY: getauxval(3) has no conditions.
    if unsafe { libc::getauxval(libc::AT_HWCAP2) } & HAS_FSGSBASE == 0 {
        return Err("this machine does not allow the instruction wrfsbase".to_owned());
    }
    hosts::supervise().and_then(|()| vdso::map()).map_err(failed)?;
    heap::reserve(libc::MAP_SHARED);
    heap::take_over_global_allocator().map_err(|error| {
        format!("the test binary's global allocator cannot be bypassed ({error}); build it without LTO and `strip`")
    })?;
    // SAFETY: `rdtsc` then traps, and the kernel does not use it.
    if unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) } != 0 {
        return Err(failed(io::Error::last_os_error()));
    }
    Ok(())
}

fn begin_host() {
    super::dispatch::turn_on();
    spin::start_timer();
}

fn begin_thread(id: ThreadId) -> ! {
    process::enter_fiber(id);
    sites::PENDING.set(None);
    calls::adopt_memory();
    if !program().has_started.replace(true)
        && let Err(reason) = calls::execute_first(&program().path)
    {
        process::end(ExitReason::NotExecutable(reason));
    }
    trap::return_to_program()
}

/// Maps the table of sites, if it is that of this executable.
fn begin_executable(path: &[u8], bias: u64) {
    image::set_table_address(0);
    IS_PATCHED.set(false);
    let Some(descriptor) = program().table.filter(|_| path == program().path) else { return };
    let address = bias + EXECUTABLE_TABLE;
    let (protection, flags) =
        (libc::PROT_READ | libc::PROT_EXEC, libc::MAP_SHARED | libc::MAP_FIXED_NOREPLACE);
    let request = Request { address, length: TABLE_BYTES as u64, protection, flags, descriptor, offset: 0 };
    // SAFETY: the flags refuse a range that the executable uses.
    if unsafe { memory::map(request, None) }.is_ok() {
        image::set_table_address(address as usize);
        sites::patch(Group::Machine);
    }
}

fn add_thread(thread: ThreadId, shares_memory: bool) {
    let is_second = !program().has_several_threads.replace(true);
    if is_second {
        process::choose_strategy();
    }
    if shares_memory && !IS_PATCHED.replace(true) {
        sites::patch(Group::Threads);
    }
    process::rank(thread, is_second);
}

fn switch(next: ThreadId) {
    let pending = sites::PENDING.take();
    fibers::switch(next);
    sites::PENDING.set(pending);
}

fn set_free_visits(visits: u16) {
    if IS_PATCHED.get() {
        sites::set_free_visits(visits);
    }
}

fn program() -> &'static Program {
    PROGRAM.get().expect("the program must have started")
}
