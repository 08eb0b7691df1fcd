//! The machine's processes. One runs at a time, and the others wait for their futex.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, set_parent_process_death_signal, setpgid, wait,
};
use rustix::thread::futex;

use super::memory::forward_to_host;
use super::shortage::Shortage;
use crate::linux::wire::Errno;

/// The futex word on which a process waits for its turn. It is in the shared heap.
#[derive(Default)]
pub(in crate::linux::sys) struct Turn(AtomicU32);

/// Set before the first fork.
pub(in crate::linux::sys) static ON_INTERRUPT: OnceLock<fn()> = OnceLock::new();

/// The exit codes of a supervisor begin here. The rest is the signal that ended one of its children.
pub(crate) const SIGNAL_EXIT_CODES: i32 = 128;

impl Turn {
    /// Lets the process run. From here on, the caller must not touch the kernel's state.
    pub(in crate::linux::sys) fn give(&self) {
        self.wake(RUNS);
    }

    /// Like [`Self::give`], but the process calls [`ON_INTERRUPT`], and then waits again.
    pub(in crate::linux::sys) fn interrupt(&self) {
        self.wake(IS_INTERRUPTED);
    }

    pub(in crate::linux::sys) fn take(&self) {
        loop {
            match self.0.swap(WAITS, Ordering::Acquire) {
                RUNS => return,
                IS_INTERRUPTED => ON_INTERRUPT.get().expect("an interrupt must have a handler")(),
                _ => _ = futex::wait(&self.0, futex::Flags::empty(), WAITS, None),
            }
        }
    }

    fn wake(&self, state: u32) {
        self.0.store(state, Ordering::Release);
        let _has_not_waited_yet = futex::wake(&self.0, futex::Flags::empty(), 1);
    }
}

const WAITS: u32 = 0;
const RUNS: u32 = 1;
const IS_INTERRUPTED: u32 = 2;

/// Returns in a child. The calling process becomes the parent of all processes of the node, and reaps them.
///
/// If one dies in the kernel, the others would wait for their turn without end. So the supervisor ends, and they with
/// it.
pub(in crate::linux::sys) fn supervise() -> io::Result<()> {
    setpgid(None, None)?;
    if clone(0, getpid()).map_err(io::Error::from_raw_os_error)? {
        return Ok(());
    }
    let mut signal = 0;
    while signal == 0
        && let Ok(Some((_, status))) = wait(WaitOptions::empty())
    {
        if let Some(shortage) = status.exit_status().and_then(Shortage::of_exit_code) {
            exit(shortage as i32);
        }
        signal = status.terminating_signal().unwrap_or(0);
    }
    exit(SIGNAL_EXIT_CODES + signal)
}

/// Forks another child of the supervisor. Returns whether this is the new process.
pub(in crate::linux::sys) fn fork() -> Result<bool, Errno> {
    clone(libc::CLONE_PARENT, getppid().ok_or(libc::EAGAIN)?)
}

pub(in crate::linux::sys) fn exit(code: i32) -> ! {
    // SAFETY: _exit(2) has no conditions.
    unsafe { libc::_exit(code) }
}

fn clone(flags: i32, supervisor: Pid) -> Result<bool, Errno> {
    let flags = flags | libc::CLONE_FILES | libc::SIGCHLD;
    // SAFETY: the process has one thread.
    let is_child = unsafe { forward_to_host(libc::SYS_clone, &[flags.cast_unsigned().into()]) }? == 0;
    if is_child
        && (set_parent_process_death_signal(Some(Signal::KILL)).is_err() || getppid() != Some(supervisor))
    {
        exit(0);
    }
    Ok(is_child)
}
