//! The end of threads and processes, and the calls that wait for it.

#![forbid(unsafe_code)]

use super::pidfd::process_of;
use crate::linux::kernel::{Change, Exit, Selector, Wait};
use crate::linux::process::{self, delays, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Plain, Ptr};
use crate::linux::sys::calls::signals::SignalInfo;
use crate::linux::sys::calls::waiting::{OnSignal, wait};
use crate::linux::sys::calls::{memory, threads};
use crate::linux::sys::machine::{fibers, personality};
use crate::linux::wire::{Errno, ProcessStep};

pub(crate) fn exit(code: i32) -> Result<(), Errno> {
    if personality().has_processes {
        end_thread(code)
    }
    threads::end_native_thread()
}

pub(crate) fn exit_group(code: i32) -> Result<(), Errno> {
    with_kernel(|kernel| kernel.kill_process(kernel.process.id, Exit::Code(code.to_le_bytes()[0])));
    end_thread(code)
}

pub(crate) fn wait4(
    child: i32,
    status: Ptr<i32>,
    options: Flags,
    usage: Ptr<libc::rusage>,
) -> Result<u32, Errno> {
    let options = Flags(options.only(WAIT_OPTIONS)?.0 | libc::WEXITED);
    let selector = Selector::new(child, with_kernel(|kernel| kernel.process.group));
    let Some((id, change)) = wait_for_child(selector, options)? else { return Ok(0) };
    status.write_optional(change.status())?;
    usage.write_optional(libc::rusage::zeroed()).map(|()| id)
}

pub(crate) fn waitid(
    kind: u32,
    id: u32,
    info: Ptr<SignalInfo>,
    options: Flags,
    usage: Ptr<libc::rusage>,
) -> Result<(), Errno> {
    let options = options.only(WAIT_OPTIONS | libc::WNOWAIT | libc::WEXITED)?;
    let selector = match (kind, id) {
        _ if !options.has(libc::WEXITED | libc::WSTOPPED | libc::WCONTINUED) => return Err(libc::EINVAL),
        (libc::P_ALL, _) => Selector::Any,
        (libc::P_PID, _) => Selector::Process(id),
        (libc::P_PGID, 0) => Selector::Group(with_kernel(|kernel| kernel.process.group)),
        (libc::P_PGID, _) => Selector::Group(id),
        (libc::P_PIDFD, _) => Selector::Process(process_of(Fd::Number(id.cast_signed()))?),
        _ => return Err(libc::EINVAL),
    };
    let pidfd = (kind == libc::P_PIDFD).then(|| Fd::Number(id.cast_signed()).file()).transpose()?;
    let is_nonblocking = pidfd.is_some_and(|file| with_files(|files| files.is_nonblocking(file)));
    let found = wait_for_child(selector, Flags(options.0 | if is_nonblocking { libc::WNOHANG } else { 0 }))?;
    if found.is_none() && !options.has(libc::WNOHANG) {
        return Err(libc::EAGAIN);
    }
    let describe =
        |(id, change): (u32, Change)| SignalInfo::new(libc::SIGCHLD.to_le_bytes()[0], change.origin(id));
    info.write_optional(found.map_or_default(describe))?;
    usage.write_optional(libc::rusage::zeroed())
}

/// Ends the running thread of an executable, and with the last one its process. The last leader ends the kernel.
pub(in crate::linux::sys::calls) fn end_thread(code: i32) -> ! {
    if with_kernel(|kernel| kernel.process.exit.is_none() && !kernel.is_single_threaded()) {
        delays::after_step(ProcessStep::ThreadFutexes, become_joinable);
    }
    with_kernel(|kernel| kernel.kill_hidden_after(process::current(), Exit::Code(code.to_le_bytes()[0])));
    let (id, exit, is_last) =
        with_kernel(|kernel| (kernel.process.id, kernel.process.exit, kernel.is_single_threaded()));
    let exit = exit.or(is_last.then_some(Exit::Code(code.to_le_bytes()[0])));
    if let Some(exit) = exit.filter(|_| with_kernel(|kernel| kernel.is_last_leader(id))) {
        process::end(exit.into());
    }
    release_futexes();
    if let Some(exit) = exit.filter(|_| is_last) {
        memory::forget_mappings();
        delays::after_step(ProcessStep::ExitMemory, || with_kernel(|kernel| kernel.begin_exit(exit)));
        delays::after_step(ProcessStep::ExitDescriptors, || with_kernel(|kernel| kernel.close_at_exit(exit)));
        with_kernel(|kernel| kernel.end_process(exit));
    }
    fibers::leave(process::leave_fiber())
}

/// Lets other threads join the running one, which then gets no signals and no longer touches the program's memory.
fn become_joinable() {
    release_futexes();
    with_kernel(|kernel| {
        let thread = kernel.thread(process::current());
        thread.cleared_word = 0;
        thread.robust_list = 0;
        thread.signals.mask = u64::MAX;
    });
}

/// Marks the robust mutexes that the running thread holds, and wakes the threads that join it. See get_robust_list(2).
pub(super) fn release_futexes() {
    const ENTRIES_MAX: usize = 2048;
    let me = process::current();
    let (head, cleared) =
        with_kernel(|kernel| (kernel.thread(me).robust_list, kernel.thread(me).cleared_word));
    if let Ok([first, offset, pending]) = Ptr::<[u64; 3]>::checked(head).read() {
        let entries = std::iter::successors(Some(first), |entry| Ptr::checked(entry & !1).read().ok());
        for entry in entries.take_while(|entry| *entry != head).take(ENTRIES_MAX).chain([pending]) {
            let word = Ptr::<u32>::checked((entry & !1).wrapping_add(offset));
            if let Ok(value) = word.read()
                && value & libc::FUTEX_TID_MASK == me.number()
                && word.write(value & libc::FUTEX_WAITERS | libc::FUTEX_OWNER_DIED).is_ok()
            {
                threads::wake(word, u32::MAX, 1);
            }
        }
    }
    if Ptr::checked(cleared).write(0_u32).is_ok() {
        threads::wake(Ptr::checked(cleared), u32::MAX, 1);
    }
}

fn wait_for_child(selector: Selector, options: Flags) -> Result<Option<(u32, Change)>, Errno> {
    loop {
        let found = with_kernel(|kernel| kernel.reap(selector, options.0))?;
        if found.is_some() {
            return Ok(found);
        }
        if options.has(libc::WNOHANG) {
            // The caller may poll in a loop, so count this call as idle.
            process::note_idle_call();
            return Ok(None);
        }
        wait(Wait::Family, None, OnSignal::MayRestart)?;
    }
}

/// Each child is an ordinary one, so the last two have no effect.
const WAIT_OPTIONS: i32 = libc::WNOHANG | libc::WSTOPPED | libc::WCONTINUED | libc::__WCLONE | libc::__WALL;
