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
fn a_signal_at_any_time_corrupts_no_call() {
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
        // SAFETY: there are no files and no timeout, and the mask is initialised.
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
    // SAFETY: there is one file and no timeout, and the mask is initialised.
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
