//! Forks of the test's process.

use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{Pid, Signal, getpid, getppid, set_parent_process_death_signal};

/// Returns the id of the child, or `None` in the child. Linux kills the child when the calling thread ends.
///
/// # Errors
///
/// Also if the process has another thread, whose locks would never be released in the child.
pub(super) fn fork() -> io::Result<Option<Pid>> {
    wait_until_alone()?;
    let parent = getpid();
    // SAFETY: the process has one thread.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 if set_parent_process_death_signal(Some(Signal::KILL)).is_err() || getppid() != Some(parent) => {
            exit(1)
        }
        id => Ok(Pid::from_raw(id)),
    }
}

/// Ends the process, and runs none of the handlers that it has inherited.
pub(super) fn exit(code: u8) -> ! {
    // SAFETY: _exit(2) has no conditions.
    unsafe { libc::_exit(code.into()) }
}

/// Returns free memory to Linux. The time of a fork grows with the resident memory.
pub(super) fn trim_heap() {
    // SAFETY: malloc_trim(3) has no conditions.
    unsafe { libc::malloc_trim(0) };
}

/// A thread can outlive its scope for a moment.
#[expect(clippy::disallowed_methods, reason = "the wait affects no run")]
fn wait_until_alone() -> io::Result<()> {
    for _ in 0..ATTEMPTS {
        // The directory has two links, and one for each thread.
        if fs::metadata("/proc/self/task")?.nlink() == 3 {
            return Ok(());
        }
        thread::sleep(PAUSE);
    }
    Err(io::Error::other("the process has several threads"))
}

const ATTEMPTS: u32 = 1_000;
const PAUSE: Duration = Duration::from_millis(2);
