//! The machine's processes. One runs at a time, and the others wait for their futex.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, set_parent_process_death_signal, setpgid, wait,
};
use rustix::thread::futex;

use super::memory::forward_to_host;
use super::snapshot;
use crate::linux::wire::Errno;

/// The futex word on which a process waits for its turn. It is in the shared heap.
#[derive(Default)]
pub(super) struct Turn(AtomicU32);

/// The exit codes of a supervisor begin here. The rest is the signal that ended one of its children.
pub(crate) const SIGNAL_EXIT_CODES: i32 = 128;

impl Turn {
    /// Lets the process run. From here on, the caller must not touch the kernel's state.
    pub(super) fn give(&self) {
        self.wake(RUNS);
    }

    /// Like [`Self::give`], but the process follows the order of a snapshot, and then waits again.
    pub(super) fn interrupt(&self) {
        self.wake(HAS_ORDER);
    }

    pub(super) fn take(&self) {
        loop {
            match self.0.swap(WAITS, Ordering::Acquire) {
                RUNS => return,
                HAS_ORDER => snapshot::follow_order(),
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
const HAS_ORDER: u32 = 2;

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
        signal = status.terminating_signal().unwrap_or(0);
    }
    exit(SIGNAL_EXIT_CODES + signal)
}

/// Forks another child of the supervisor. Returns whether this is the new process.
pub(super) fn fork() -> Result<bool, Errno> {
    clone(libc::CLONE_PARENT, getppid().ok_or(libc::EAGAIN)?)
}

pub(crate) fn exit(code: i32) -> ! {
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
