//! Calls about signals, and about child processes, which do not exist.

use super::{Answer, Call, not_implemented};
use crate::kernel::{SignalAction, Wait};
use crate::process;
use crate::sys::memory;

/// rt_sigaction(2).
pub(super) fn set_action(call: &Call) -> Answer {
    let [_, new, old, ..] = call.arguments;
    let signal = number(call.int(0))?;
    match i32::from(signal) {
        // A handler of the program's would replace the one that answers its calls, or the watchdog's.
        libc::SIGSYS | libc::SIGPROF => return Ok(0),
        // Linux sends them, at the instruction that is wrong.
        libc::SIGSEGV | libc::SIGBUS | libc::SIGFPE | libc::SIGILL | libc::SIGTRAP => {
            // SAFETY: the program made this call for itself.
            let result =
                unsafe { libc::syscall(call.number, i64::from(signal), new, old, call.arguments[3]) };
            return if result == 0 { Ok(0) } else { Err(libc::EINVAL) };
        }
        libc::SIGKILL | libc::SIGSTOP if new != 0 => return Err(libc::EINVAL),
        _ => {}
    }
    let before = process::with_kernel(|kernel| kernel.signal_action(signal));
    if new != 0 {
        // SAFETY: rt_sigaction(2) reads a `struct sigaction`.
        let action = unsafe { memory::read::<SignalAction>(new) };
        process::with_kernel(|kernel| kernel.set_signal_action(signal, action));
    }
    // SAFETY: rt_sigaction(2) writes a `struct sigaction`, or nothing if it is null.
    unsafe { memory::write(old, before) };
    Ok(0)
}

/// kill(2), tkill(2) and tgkill(2), to the process itself: there is no other one.
pub(super) fn send(call: &Call) -> Answer {
    let (process_place, thread_place, signal_place) = match call.number {
        libc::SYS_kill => (Some(0), None, 1),
        libc::SYS_tkill => (None, Some(0), 1),
        _ => (Some(0), Some(1), 2),
    };
    if process_place
        .is_some_and(|place| !matches!(call.int(place), 0 | -1) && call.unsigned(place) != process::NUMBER)
    {
        return Err(libc::ESRCH);
    }
    let thread = match thread_place {
        Some(place) => {
            let found = process::with_kernel(|kernel| kernel.thread_with_number(call.unsigned(place)));
            Some(found.ok_or(libc::ESRCH)?)
        }
        None => None,
    };
    if call.int(signal_place) != 0 {
        process::send_signal(number(call.int(signal_place))?, thread);
    }
    Ok(0)
}

/// pause(2).
pub(super) fn pause() -> Answer {
    process::wait(Wait::Time, None);
    process::handle_signals();
    Err(libc::EINTR)
}

/// rt_sigsuspend(2).
pub(super) fn suspend(call: &Call) -> Answer {
    with_mask(call.arguments[0], pause)
}

/// Makes a call that waits, while the thread blocks the signals of the mask at this address. If it is null, the thread
/// blocks the same signals as before.
pub(super) fn with_mask(address: u64, wait: impl FnOnce() -> Answer) -> Answer {
    if address == 0 {
        return wait();
    }
    // SAFETY: rt_sigsuspend(2), ppoll(2) and epoll_pwait(2) read a mask.
    let mask = unsafe { memory::read::<u64>(address) };
    let before = process::with_kernel(|kernel| kernel.signal_mask(process::current()));
    process::set_signal_mask(mask);
    let result = wait();
    process::set_signal_mask(before);
    result
}

/// clone(2) and its kin. Threads are created without it.
pub(super) fn start_process(call: &Call) -> ! {
    if matches!(call.number, libc::SYS_clone | libc::SYS_clone3 | libc::SYS_fork | libc::SYS_vfork) {
        process::end_child_process(crate::sys::names::of_call(call.number))
    }
    not_implemented(call)
}

fn number(signal: i32) -> Result<u8, i32> {
    u8::try_from(signal).ok().filter(|signal| (1..=64).contains(signal)).ok_or(libc::EINVAL)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::future::poll_fn;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::ptr;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::Poll;

    use samestep_memory_providers::MemoryWorld;
    use samestep_test_support::{Capability, require};

    use crate::{Program, check_support};

    static HANDLED: AtomicU32 = AtomicU32::new(0);

    extern "C" fn count(_: libc::c_int) {
        HANDLED.fetch_add(1, Ordering::Relaxed);
    }

    /// Handles SIGTERM without `SA_RESTART`.
    fn handle_end() {
        // SAFETY: in this structure, zeros are no flags and an empty mask.
        let mut action = unsafe { std::mem::zeroed::<libc::sigaction>() };
        action.sa_sigaction = count as *const () as usize;
        // SAFETY: the handler may run at any time.
        let result = unsafe { libc::sigaction(libc::SIGTERM, &raw const action, ptr::null_mut()) };
        assert_eq!(result, 0);
    }

    /// Uses the disk and the network.
    fn work() {
        handle_end();
        let mut file = File::create("lines").unwrap();
        for line in ["pears\n", "plums\n", "figs\n"] {
            file.write_all(line.as_bytes()).unwrap();
        }
        assert_eq!(fs::read_to_string("lines").unwrap(), "pears\nplums\nfigs\n");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    }

    #[test]
    fn a_signal_harms_no_call_at_any_time() {
        require!(check_support().map_err(|error| Capability::Guest.missing(error)));
        for polls in 0..40 {
            let mut left = polls;
            let stop = poll_fn(move |_| {
                if left == 0 {
                    return Poll::Ready(());
                }
                left -= 1;
                Poll::Pending
            });
            let program = Program::new(work).stop_when(stop);
            let result = MemoryWorld::new(1).block_on(|providers| program.run(providers));
            result.unwrap_or_else(|error| panic!("after {polls} polls: {error}"));
        }
    }

    /// Blocks a signal except while it waits, so that none comes between a look and the wait.
    fn wait_with_a_mask() {
        handle_end();
        // SAFETY: zeros are an empty mask.
        let none = unsafe { std::mem::zeroed::<libc::sigset_t>() };
        let mut end = none;
        // SAFETY: the mask is initialised.
        assert_eq!(unsafe { libc::sigaddset(&raw mut end, libc::SIGTERM) }, 0);
        // SAFETY: blocking a signal has no conditions.
        assert_eq!(unsafe { libc::sigprocmask(libc::SIG_BLOCK, &raw const end, ptr::null_mut()) }, 0);
        let suspend = || {
            // SAFETY: the mask is initialised.
            unsafe { libc::sigsuspend(&raw const none) }
        };
        let poll = || {
            // SAFETY: there are no files and no time-out, and the mask is initialised.
            unsafe { libc::ppoll(ptr::null_mut(), 0, ptr::null(), &raw const none) }
        };
        for (expected, wait) in [(1, &suspend as &dyn Fn() -> i32), (2, &poll)] {
            // SAFETY: the signal is handled.
            assert_eq!(unsafe { libc::raise(libc::SIGTERM) }, 0);
            assert_eq!(HANDLED.load(Ordering::Relaxed), expected - 1, "the signal is blocked");
            assert_eq!(wait(), -1);
            assert_eq!(HANDLED.load(Ordering::Relaxed), expected);
        }

        // A wait that finds a file ready leaves the signal for later. By then, the handler is gone.
        // SAFETY: the signal is handled.
        assert_eq!(unsafe { libc::raise(libc::SIGTERM) }, 0);
        let mut output = libc::pollfd { fd: 1, events: libc::POLLOUT, revents: 0 };
        // SAFETY: there is one file and no time-out, and the mask is initialised.
        assert_eq!(unsafe { libc::ppoll(&raw mut output, 1, ptr::null(), &raw const none) }, 1);
        // SAFETY: ignoring a signal has no conditions.
        assert_ne!(unsafe { libc::signal(libc::SIGTERM, libc::SIG_IGN) }, libc::SIG_ERR);
        // SAFETY: the mask is initialised.
        assert_eq!(unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut()) }, 0);
        assert_eq!(HANDLED.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn a_signal_that_was_blocked_ends_a_wait_that_allows_it() {
        require!(check_support().map_err(|error| Capability::Guest.missing(error)));
        MemoryWorld::new(1).block_on(|providers| Program::new(wait_with_a_mask).run(providers)).unwrap();
    }
}
