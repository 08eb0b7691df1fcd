//! Calls about threads: futexes, names and scheduling.

use std::time::Duration;

use super::arguments::{Flags, Ptr, Text, timespec};
use super::identity::users;
use super::time::{after, to_monotonic};
use super::{RESTART, refused, unsupported};
use crate::linux::kernel::{FutexWord, Thread, Wait, Wakeup};
use crate::linux::process::{self, Resumption, with_kernel};
use crate::linux::sys::machine::{memory, personality};
use crate::linux::wire::Errno;

pub(super) fn futex(
    word: Ptr<u32>,
    operation: Flags,
    value: u32,
    timeout: Ptr<libc::timespec>,
    _other_word: Ptr<u32>,
    bits: Flags,
) -> Result<u32, Errno> {
    let command = operation.0 & libc::FUTEX_CMD_MASK;
    if matches!(command, libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE) {
        if command == libc::FUTEX_CMP_REQUEUE && word.read()? != bits.0.cast_unsigned() {
            return Err(libc::EAGAIN);
        }
        // A wake-up may be spurious, so the threads that would move to the other futex wake instead.
        return Ok(wake(word, u32::MAX, value.saturating_add(timeout.address() as u32)));
    }
    let bits = match command {
        libc::FUTEX_WAIT | libc::FUTEX_WAKE => u32::MAX,
        libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET => bits.0.cast_unsigned(),
        _ => return Err(unsupported(format!("futex with operation {command}"), libc::ENOSYS)),
    };
    if matches!(command, libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET) {
        let woken = wake(word, bits, value);
        process::maybe_preempt();
        return Ok(woken);
    }
    // No other thread runs, so the word does not change until this one waits.
    if word.read()? != value {
        return Err(libc::EAGAIN);
    }
    let clock =
        if operation.has(libc::FUTEX_CLOCK_REALTIME) { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC };
    let deadline = |time| if command == libc::FUTEX_WAIT { after(time) } else { to_monotonic(clock, time) };
    let deadline = timeout.optional().map(Ptr::duration).transpose()?.map(deadline);
    let is_shared = !operation.has(libc::FUTEX_PRIVATE_FLAG);
    let has_signal = || with_kernel(|kernel| kernel.thread(process::current()).signals.next().is_some());
    loop {
        match process::wait(Wait::Futex { word: identify(word), bits, is_shared }, deadline) {
            Wakeup::Notified => return Ok(0),
            Wakeup::TimedOut => return Err(libc::ETIMEDOUT),
            // The process continues after a stop.
            Wakeup::Interrupted if !has_signal() => {}
            // Linux restarts only a wait without a timeout after a handler.
            Wakeup::Interrupted if deadline.is_some() => return Err(libc::EINTR),
            Wakeup::Interrupted => match process::handle_signals() {
                Resumption::Continue => {}
                Resumption::Restart => return Err(RESTART),
                Resumption::Fail => return Err(libc::EINTR),
            },
        }
        if word.read()? != value {
            return Err(libc::EAGAIN);
        }
    }
}

/// Wakes up to `count` threads that wait for a futex with a common bit in `bits`.
pub(super) fn wake(word: Ptr<u32>, bits: u32, count: u32) -> u32 {
    process::wake_futex(identify(word), bits, count)
}

/// A futex in shared memory is the same in all processes, whatever its address is in each.
fn identify(word: Ptr<u32>) -> FutexWord {
    const PRIVATE: u64 = 1 << 63;
    let address = word.address();
    if !personality().manages_memory {
        return address.into();
    }
    let shared = memory::with(|space| {
        let source = space.at(address)?.source.as_ref()?;
        Some(FutexWord { owner: source.shared?, offset: address.wrapping_sub(source.base) })
    });
    let process = || u64::from(with_kernel(|kernel| kernel.process.id));
    shared.unwrap_or_else(|| FutexWord { owner: PRIVATE | process(), offset: address })
}

/// Ends the calling thread of a function: here, and on the machine.
pub(super) fn end_native_thread() -> ! {
    // SAFETY: gettid(2) has no conditions.
    let id = unsafe { libc::gettid() };
    // SAFETY: pthread_self(3) has no conditions.
    let descriptor = unsafe { libc::pthread_self() };
    process::leave(id.cast_unsigned(), &(descriptor..descriptor + DESCRIPTOR_BYTES_MAX));
    // SAFETY: the C library has done its part of the end before it made this call.
    unsafe { libc::syscall(libc::SYS_exit, 0) };
    unreachable!("a thread must not run on after its exit")
}

pub(super) fn gettid() -> Result<u32, Errno> {
    Ok(process::current().number())
}

pub(super) fn prctl(option: i32, name: Ptr<u8>, value: usize) -> Result<i32, Errno> {
    users::control(option, name.address(), value as u64).unwrap_or_else(|| control(option, name).map(|()| 0))
}

fn control(option: i32, name: Ptr<u8>) -> Result<(), Errno> {
    const PR_GET_AUXV: i32 = 0x4155_5856;
    match option {
        libc::PR_SET_NAME => {
            let name = String::from_utf8_lossy(&Text::Program(name).read()?).into_owned();
            with_thread(0, |thread| thread.name = name)
        }
        libc::PR_GET_NAME => {
            let mut text = with_thread(0, |thread| thread.name.clone().into_bytes())?;
            text.resize(15, 0);
            name.write_bytes(&[&text[..], b"\0"].concat(), 16).map(drop)
        }
        libc::PR_SET_PDEATHSIG => {
            let signal =
                u8::try_from(name.address()).ok().filter(|signal| *signal <= 64).ok_or(libc::EINVAL)?;
            with_kernel(|kernel| kernel.process.death_signal = signal);
            Ok(())
        }
        libc::PR_SET_CHILD_SUBREAPER => {
            with_kernel(|kernel| kernel.process.is_subreaper = name.address() != 0);
            Ok(())
        }
        libc::PR_GET_CHILD_SUBREAPER => {
            name.cast().write(i32::from(with_kernel(|kernel| kernel.process.is_subreaper)))
        }
        libc::PR_GET_PDEATHSIG => {
            name.cast().write(i32::from(with_kernel(|kernel| kernel.process.death_signal)))
        }
        // Nodes have no core dumps or huge pages, and sleeps may be exact. A single user cannot change.
        libc::PR_SET_DUMPABLE
        | libc::PR_SET_THP_DISABLE
        | libc::PR_SET_NO_NEW_PRIVS
        | libc::PR_SET_TIMERSLACK => Ok(()),
        // Common libraries probe these, and expect the error of a kernel without the option.
        libc::PR_SET_VMA | PR_GET_AUXV => Err(libc::EINVAL),
        libc::PR_CAPBSET_READ | libc::PR_CAP_AMBIENT | libc::PR_GET_SECUREBITS | libc::PR_GET_THP_DISABLE
            if personality().is_installed =>
        {
            Err(libc::EINVAL)
        }
        _ => Err(unsupported(format!("prctl with option {option}"), libc::EINVAL)),
    }
}

pub(super) fn getcpu(processor: Ptr<u32>, numa_node: Ptr<u32>) -> Result<(), Errno> {
    processor.write_optional(with_thread(0, |thread| thread.affinity.trailing_zeros())?)?;
    numa_node.write_optional(0)
}

pub(super) fn sched_yield() -> Result<(), Errno> {
    process::note_idle_call();
    process::preempt();
    Ok(())
}

pub(super) fn sched_getaffinity(thread: u32, length: usize, mask: Ptr<u64>) -> Result<usize, Errno> {
    if length < size_of::<u64>() {
        return Err(libc::EINVAL);
    }
    mask.write(with_thread(thread, |thread| thread.affinity)?).map(|()| size_of::<u64>())
}

pub(super) fn sched_setaffinity(thread: u32, length: usize, mask: Ptr<u8>) -> Result<(), Errno> {
    let mut bytes = [0; size_of::<u64>()];
    for (index, byte) in bytes.iter_mut().enumerate().take(length) {
        *byte = mask.at(index).read()?;
    }
    let affinity = u64::from_le_bytes(bytes) & with_kernel(|kernel| kernel.node.identity.all_cpus());
    if affinity == 0 {
        return Err(libc::EINVAL);
    }
    with_thread(thread, |thread| thread.affinity = affinity)
}

pub(super) fn sched_getscheduler(thread: u32) -> Result<i32, Errno> {
    // The parent of a leader has no thread on the node.
    with_thread(if thread == with_kernel(|kernel| kernel.outside()) { 0 } else { thread }, |_| {
        libc::SCHED_OTHER
    })
}

/// Nodes have only the default policy.
pub(super) fn sched_setscheduler(thread: u32, policy: i32, priority: Ptr<i32>) -> Result<(), Errno> {
    sched_get_priority_min(policy & !libc::SCHED_RESET_ON_FORK)?;
    if policy == libc::SCHED_OTHER {
        sched_setparam(thread, priority)
    } else {
        Err(refused(&format!("sched_setscheduler with the policy {policy}"), libc::EPERM))
    }
}

pub(super) fn sched_getparam(thread: u32, priority: Ptr<i32>) -> Result<(), Errno> {
    priority.write(with_thread(thread, |_| 0)?)
}

/// The default policy has only the priority 0.
pub(super) fn sched_setparam(thread: u32, priority: Ptr<i32>) -> Result<(), Errno> {
    with_thread(thread, |_| ())?;
    if priority.read()? == 0 { Ok(()) } else { Err(libc::EINVAL) }
}

pub(super) fn sched_rr_get_interval(thread: u32, slice: Ptr<libc::timespec>) -> Result<(), Errno> {
    slice.write(with_thread(thread, |_| timespec(Duration::from_millis(4)))?)
}

pub(super) fn sched_get_priority_max(policy: i32) -> Result<i32, Errno> {
    sched_get_priority_min(policy).map(|least| least * 99)
}

pub(super) fn sched_get_priority_min(policy: i32) -> Result<i32, Errno> {
    match policy {
        libc::SCHED_FIFO | libc::SCHED_RR => Ok(1),
        libc::SCHED_OTHER | libc::SCHED_BATCH | libc::SCHED_IDLE => Ok(0),
        _ => Err(libc::EINVAL),
    }
}

/// The result is 20 minus the nice value.
pub(super) fn getpriority(_which: i32, thread: u32) -> Result<i32, Errno> {
    with_thread(thread, |thread| 20 - thread.nice)
}

/// The nice value guarantees no order of threads, so the schedule does not use it.
pub(super) fn setpriority(_which: i32, thread: u32, nice: i32) -> Result<(), Errno> {
    let nice = nice.clamp(-20, 19);
    with_thread(thread, |thread| if nice < thread.nice { Err(libc::EACCES) } else { Ok(()) })??;
    with_thread(thread, |thread| thread.nice = nice)
}

/// Whether the machine still has this thread of the process.
pub(in crate::linux::sys) fn exists(machine_id: u32) -> bool {
    // SAFETY: getpid(2) has no conditions.
    let process = unsafe { libc::getpid() };
    // SAFETY: signal 0 is never delivered.
    unsafe { libc::syscall(libc::SYS_tgkill, process, machine_id, 0) == 0 }
}

/// Calls `f` with the thread that has this number. 0 is the calling one.
fn with_thread<R>(number: u32, f: impl FnOnce(&mut Thread) -> R) -> Result<R, Errno> {
    with_kernel(|kernel| {
        let thread = if number == 0 { Some(process::current()) } else { kernel.thread_with_number(number) };
        Ok(f(kernel.thread(thread.ok_or(libc::ESRCH)?)))
    })
}

/// More than glibc's `struct pthread` has.
const DESCRIPTOR_BYTES_MAX: u64 = 4096;
