//! Errors of starting and shutting down a runtime.

use std::io;
use std::time::Duration;

/// The reason why a runtime could not be started. Each message says how to fix the problem.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A seccomp filter denies io_uring to this process. Docker 25 and later and containerd have such a filter by
    /// default.
    #[error(
        "a seccomp filter denies io_uring ({source}): allow io_uring_setup, io_uring_enter and io_uring_register, \
         in Docker with `--security-opt seccomp=unconfined` or your own profile, or use the threads driver \
         (`DriverChoice::Threads`)"
    )]
    DeniedBySeccomp {
        /// The error of `io_uring_setup`.
        source: io::Error,
    },
    /// The administrator disabled io_uring: `/proc/sys/kernel/io_uring_disabled` is 1 or 2.
    #[error(
        "io_uring is switched off by the administrator ({source}): kernel.io_uring_disabled is {value}; \
         set that value to 0 for all users, or to 1 for the group in kernel.io_uring_group, or use the threads driver \
         (`DriverChoice::Threads`)"
    )]
    DisabledBySysctl {
        /// The value of `io_uring_disabled`. 1: io_uring is allowed for a group and for privileged processes only. 2:
        /// io_uring is denied to all processes.
        value: u8,
        /// The error of `io_uring_setup`.
        source: io::Error,
    },
    /// The kernel has no io_uring, or lacks a feature that this crate needs.
    #[error(
        "kernel {release} is too old for io_uring, which needs 6.1 or later ({missing} is missing): boot a newer \
         kernel, or use the threads driver (`DriverChoice::Threads`)"
    )]
    TooOld {
        /// The kernel release, as `uname -r` prints it.
        release: String,
        /// The name of the missing feature. Several names are separated by commas.
        missing: String,
    },
    /// The user may not lock enough memory for a ring.
    #[error(
        "could not lock memory for the ring ({source}): RLIMIT_MEMLOCK is {limit_bytes} bytes for all rings of this \
         user; raise it with `ulimit -l` or `LimitMEMLOCK=64M` in a systemd unit, or use the threads driver \
         (`DriverChoice::Threads`)"
    )]
    NoLockedMemory {
        /// The limit on locked memory (`RLIMIT_MEMLOCK`), in bytes. All rings of the user share it.
        limit_bytes: u64,
        /// The error of `io_uring_setup`.
        source: io::Error,
    },
    /// The [placement](crate::Placement) is empty, or contains a processor that this process may not use.
    #[error(
        "{}: choose from cpus {usable}, or raise the limits of this process (`taskset`, the cpuset of its control \
         group, offline cpus)",
        match cpu {
            Some(cpu) => format!("the placement names cpu {cpu}, which this process may not use"),
            None => "the placement names no cpu".to_owned(),
        }
    )]
    NoSuchCpu {
        /// The number of the unusable processor. `None` if the placement is empty.
        cpu: Option<u32>,
        /// The numbers of the processors that this process may use, such as `0-3,8`.
        usable: String,
    },
    /// Another startup step failed, for example creating a thread or an eventfd.
    #[error("the runtime did not start: it could not {what} ({source})")]
    Refused {
        /// The step that failed, as a phrase such as `create an eventfd`.
        what: &'static str,
        /// The error that the system returned.
        source: io::Error,
    },
}

/// The reason why a shutdown was not clean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// Cancelled operations did not complete in time. Their buffers and the ring were leaked, so nothing is written to
    /// freed memory. The process can continue without the runtime.
    #[error(
        "the shutdown leaked the ring and its buffers, because {operations} operations were still in flight after \
         {waited:?}: raise `shutdown_patience` to wait longer"
    )]
    StillInFlight {
        /// The number of operations that did not complete.
        operations: usize,
        /// How long the shutdown waited since the last operation completed.
        waited: Duration,
    },
    /// The runtime belongs to the parent process, where it continues to run. Its copy in this forked child was leaked,
    /// because the ring is not shared. In a program that forks, create runtimes after the fork, or call `exec` in the
    /// child.
    #[error(
        "the runtime belongs to the parent process, so its copy in this forked child was leaked: create runtimes after \
         the fork, or call `exec` in the child"
    )]
    Forked,
}
