//! Programs on Linux, x86-64 and glibc. Each run has two sides, which take turns over [`wire`].

use samestep_guest_kernel::{kernel, wire};
use samestep_guest_sites::patch;

mod counters;
mod link;
mod root;
mod voidstar;

// In the program's process, from the bottom up: the threads that share the kernel, and all unsafe code.
mod process;
mod sys;

// In the test's process: the child process, the node's sockets and files, and the loop that joins them.
mod advice;
mod affinity;
mod debugger;
mod erased;
mod execution;
mod launcher;
mod node;
pub mod snapshots;
mod usage;

pub use debugger::Debugger;
pub use execution::RootFiles;
pub(crate) use execution::{execute, exit_status};
pub use launcher::check_support;
pub use process::tracks_dirty_pages;
pub(crate) use sys::{Entry, ask_test};
