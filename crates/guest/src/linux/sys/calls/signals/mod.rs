//! Calls about signals.

mod delivery;
pub(super) mod frames;
mod info;
#[cfg(test)]
mod tests;

use super::arguments::{Buffers, Fd, Flags, IoVec, Ptr, signal_number};
use super::time::after;
use super::waiting::{OnSignal, block, receive};
use super::{COMMON_FLAGS, install};
use crate::linux::kernel::{
    Effect, Exit, FileId, Origin, Selector, SignalAction, ThreadId, Wait, Wakeup, is_crash,
};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::machine::context::{self, SignalStack};
use crate::linux::sys::machine::memory::forward_to_host;
use crate::linux::sys::machine::personality;
use crate::linux::wire::{Errno, ExitReason, Report};
pub(in crate::linux::sys) use delivery::deliver_fault;
pub(super) use delivery::{SIGSEGV, crash, deliver_signals, rt_sigreturn};
pub(in crate::linux::sys) use info::SignalInfo;

pub(super) fn rt_sigaction(signal: i32, new: Ptr<SignalAction>, old: Ptr<SignalAction>) -> Result<(), Errno> {
    let number = signal_number(signal)?;
    match signal {
        libc::SIGKILL | libc::SIGSTOP if new.optional().is_some() => return Err(libc::EINVAL),
        _ if personality().owns_signals => {}
        // A handler of the function would replace the one that answers its calls, or the watchdog's.
        libc::SIGSYS | libc::SIGPROF => return Ok(()),
        // Linux sends them, at the instruction that is wrong. SIGILL has a handler of ours that calls the program's.
        libc::SIGSEGV | libc::SIGBUS | libc::SIGFPE | libc::SIGTRAP => {
            let arguments = [number.into(), new.address(), old.address(), size_of::<u64>() as u64];
            // SAFETY: the program made this call for itself.
            return unsafe { forward_to_host(libc::SYS_rt_sigaction, &arguments) }.map(drop);
        }
        _ => {}
    }
    let new = new.read_optional()?;
    with_kernel(|kernel| {
        let before = kernel.process.signals.action(number);
        if let Some(action) = new {
            kernel.process.signals.set_action(number, action);
        }
        old.write_optional(before)
    })
}

pub(super) fn rt_sigprocmask(how: i32, new: Ptr<u64>, old: Ptr<u64>) -> Result<(), Errno> {
    let before = process::signal_mask();
    if let Some(set) = new.read_optional()? {
        process::set_signal_mask(match how {
            libc::SIG_BLOCK => before | set,
            libc::SIG_UNBLOCK => before & !set,
            libc::SIG_SETMASK => set,
            _ => return Err(libc::EINVAL),
        });
    }
    old.write_optional(before)
}

pub(super) fn rt_sigpending(set: Ptr<u64>) -> Result<(), Errno> {
    set.write(process::signal_mask() & with_kernel(|kernel| kernel.pending_signals(process::current())))
}

pub(super) fn rt_sigsuspend(mask: Ptr<u64>) -> Result<(), Errno> {
    with_mask(mask, || await_signal(Wait::Time))
}

pub(super) fn rt_sigtimedwait(
    set: Ptr<u64>,
    info: Ptr<SignalInfo>,
    timeout: Ptr<libc::timespec>,
) -> Result<u32, Errno> {
    let (me, set) = (process::current(), set.read()?);
    let deadline = timeout.optional().map(Ptr::duration).transpose()?.map(after);
    let accept = || with_kernel(|kernel| kernel.accept_signal(me, set));
    let (signal, origin) = accept().map_or_else(
        || {
            with_kernel(|kernel| kernel.thread(me).signals.awaited = set);
            let wakeup = block(Wait::Time, deadline, OnSignal::FailsEvenAtStop);
            with_kernel(|kernel| kernel.thread(me).signals.awaited = 0);
            accept().ok_or(if wakeup == Wakeup::TimedOut { libc::EAGAIN } else { libc::EINTR })
        },
        Ok,
    )?;
    info.write_optional(SignalInfo::new(signal, origin)).map(|()| signal.into())
}

pub(super) fn signalfd4(fd: Fd, set: Ptr<u64>, _bytes: usize, flags: Flags) -> Result<i32, Errno> {
    let (set, flags, process) =
        (set.read()?, flags.only(COMMON_FLAGS)?, with_kernel(|kernel| kernel.process.id));
    let descriptor = if fd == Fd::Number(-1) {
        install(flags, |files| files.open_signal_file(process, set))?
    } else {
        let file = fd.file()?;
        with_files(|files| files.signal_set(file).map(|old| *old = set)).and(fd.number())?
    };
    with_kernel(|kernel| kernel.update_signalfds(process));
    Ok(descriptor)
}

/// Reads from a signalfd with this set of signals.
pub(super) fn read_signals(file: FileId, set: u64, buffers: &[IoVec]) -> Result<usize, Errno> {
    let capacity = Some(buffers.length() / size_of::<SignalInfo>())
        .filter(|capacity| *capacity > 0)
        .ok_or(libc::EINVAL)?;
    receive(file, Flags::default(), |kernel| {
        let accepted = std::iter::from_fn(|| {
            let (signal, origin) = kernel.accept_signal(process::current(), set)?;
            Some(info::record(signal, origin, kernel.user_of(origin.sender)))
        });
        let records: Vec<u8> = accepted.take(capacity).flatten().collect();
        if records.is_empty() { Err(libc::EAGAIN) } else { buffers.scatter(&records) }
    })
}

pub(super) fn sigaltstack(new: Ptr<SignalStack>, old: Ptr<SignalStack>) -> Result<(), Errno> {
    if !personality().owns_signals {
        // Handlers of crashes run on the kernel's own signal stack, which Linux restores when this call returns.
        // SAFETY: the program made this call for itself.
        return unsafe { forward_to_host(libc::SYS_sigaltstack, &[new.address(), old.address()]) }.map(drop);
    }
    let stack_pointer = context::with(|context| context.user.registers.get(libc::REG_RSP));
    with_kernel(|kernel| {
        let stack = &mut kernel.thread(process::current()).signals.stack;
        let before = SignalStack::new(stack, stack_pointer);
        match new.read_optional()? {
            None => {}
            Some(_) if before.flags == libc::SS_ONSTACK => return Err(libc::EPERM),
            Some(SignalStack { flags: libc::SS_DISABLE, .. }) => *stack = 0..0,
            Some(SignalStack { flags: 0, length, .. }) if length < libc::MINSIGSTKSZ as u64 => {
                return Err(libc::ENOMEM);
            }
            Some(SignalStack { flags: 0, start, length, .. }) => *stack = start..start.saturating_add(length),
            Some(_) => return Err(libc::EINVAL),
        }
        old.write_optional(before)
    })
}

/// With a handler, a process may have missed its signal. Without one, it only waits to be killed.
pub(super) fn pause() -> Result<(), Errno> {
    let is_idle = personality().is_installed && !with_kernel(|kernel| kernel.process.signals.has_handlers());
    await_signal(if is_idle { Wait::Forever } else { Wait::Time })
}

fn await_signal(wait: Wait) -> Result<(), Errno> {
    process::wait(wait, None);
    process::handle_signals();
    Err(libc::EINTR)
}

pub(super) fn kill(target: i32, signal: i32) -> Result<(), Errno> {
    let init_child =
        with_kernel(|kernel| kernel.node.identity.has_init.then_some(kernel.node.identity.first_process));
    if let (1, Some(child)) = (target, init_child) {
        return send(child, None, if matches!(signal, libc::SIGKILL | libc::SIGSTOP) { 0 } else { signal });
    }
    let receivers: Vec<u32> = with_kernel(|kernel| {
        let selector = Selector::new(target, kernel.process.group);
        // Signals for all processes spare the sender and process 1.
        let all = kernel
            .processes()
            .filter(|it| selector != Selector::Any || ![1, kernel.process.id].contains(&it.id));
        all.filter(|process| selector.matches(process)).map(|process| process.id).collect()
    });
    if receivers.is_empty() {
        return Err(libc::ESRCH);
    }
    // The call succeeds if any process may get the signal.
    let results: Vec<_> = receivers.into_iter().map(|process| send(process, None, signal)).collect();
    if results.contains(&Ok(())) { Ok(()) } else { results[0] }
}

pub(super) fn tkill(thread: u32, signal: i32) -> Result<(), Errno> {
    let (process, thread) = find_thread(thread)?;
    send(process, Some(thread), signal)
}

pub(super) fn tgkill(process: u32, thread: u32, signal: i32) -> Result<(), Errno> {
    if find_thread(thread)?.0 == process { tkill(thread, signal) } else { Err(libc::ESRCH) }
}

/// Makes a call that waits, while the thread blocks the signals of `mask`, unless that is null.
pub(super) fn with_mask<R>(mask: Ptr<u64>, wait: impl FnOnce() -> Result<R, Errno>) -> Result<R, Errno> {
    let Some(mask) = mask.read_optional()? else { return wait() };
    let before = process::signal_mask();
    process::set_signal_mask(mask);
    let result = wait();
    if matches!(result, Err(libc::EINTR)) && personality().owns_signals {
        with_kernel(|kernel| kernel.thread(process::current()).signals.saved_mask = Some(before));
    } else {
        process::set_signal_mask(before);
    }
    result
}

fn find_thread(number: u32) -> Result<(u32, ThreadId), Errno> {
    with_kernel(|kernel| {
        let thread = kernel.thread_with_number(number).ok_or(libc::ESRCH)?;
        Ok((kernel.thread(thread).process, thread))
    })
}

/// Sends a signal from the running process. 0 is none.
fn send(process: u32, thread: Option<ThreadId>, signal: i32) -> Result<(), Errno> {
    let is_permitted = with_kernel(|kernel| {
        kernel
            .processes()
            .filter(|it| it.id == process)
            .all(|it| kernel.process.credentials.may_signal(&it.credentials))
    });
    if !is_permitted {
        return Err(libc::EPERM);
    }
    if signal == 0 {
        return Ok(());
    }
    let (signal, code) =
        (signal_number(signal)?, if thread.is_some() { libc::SI_TKILL } else { libc::SI_USER });
    process::delays::plan_stop(process, signal);
    let (effect, crash) = with_kernel(|kernel| {
        let origin = Origin { code, sender: kernel.process.id, ..Origin::default() };
        let was_alive = kernel.process.exit.is_none();
        let effect = kernel.signal_process(process, signal, thread, Some(origin));
        let has_crashed = was_alive && kernel.process.exit == Some(Exit::Signal(signal)) && is_crash(signal);
        (effect, has_crashed.then(|| kernel.process.name()))
    });
    if let Some(process) = crash.filter(|_| personality().has_processes) {
        super::ON_CRASH.get().inspect(|on_crash| on_crash(signal));
        process::report(Report::Crashed {
            process,
            is_first: with_kernel(|kernel| kernel.is_leader(kernel.process.id)),
            signal,
            stack: process::stack(),
        });
    }
    if effect == Effect::Ends {
        process::end(ExitReason::Signal(signal));
    }
    Ok(())
}
