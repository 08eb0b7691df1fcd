//! Ends a node whose host lacks a resource. The error must not reach a program, which would take the blame.

use crate::linux::wire::Errno;

/// The number is the exit code of the node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    Processes = 112,
    Memory,
    Descriptors,
    /// The simulator's own process has memory where a sanitizer needs its own.
    Addresses,
}

impl Shortage {
    /// The cause of an error of the host, unless it would occur on any machine.
    pub(crate) const fn of_errno(errno: Errno) -> Option<Self> {
        match errno {
            libc::EAGAIN => Some(Self::Processes),
            libc::ENOMEM | libc::ENOSPC => Some(Self::Memory),
            libc::EMFILE | libc::ENFILE | libc::ETOOMANYREFS => Some(Self::Descriptors),
            _ => None,
        }
    }

    pub(crate) fn of_exit_code(code: i32) -> Option<Self> {
        [Self::Processes, Self::Memory, Self::Descriptors, Self::Addresses]
            .into_iter()
            .find(|it| *it as i32 == code)
    }
}

/// Returns an error of the host, unless it is a shortage.
pub(in crate::linux::sys) fn screen(errno: Errno) -> Errno {
    Shortage::of_errno(errno).map_or(errno, |shortage| end(shortage))
}

/// The same for an error of the host in a range of fixed addresses.
pub(super) fn screen_fixed_range(errno: Errno) -> Errno {
    end(if errno == libc::EEXIST { Shortage::Addresses } else { Shortage::Memory })
}

fn end(shortage: Shortage) -> ! {
    // SAFETY: _exit(2) has no conditions.
    unsafe { libc::_exit(shortage as i32) }
}
