//! Programs on Linux, x86-64 and glibc. Each run has two sides, which take turns over [`wire`].

mod wire;

// The instructions that a program must not run unobserved. The test finds them, and the program patches them.
mod patch;

// In the program's process, from the bottom up: a kernel without I/O, the threads that share it, and all unsafe code.
mod kernel;
mod process;
mod sys;

// In the test's process: the child process, the node's sockets and files, and the loop that joins them.
mod affinity;
mod execution;
mod launcher;
mod node;

pub(crate) use execution::execute;
pub use launcher::check_support;
pub(crate) use sys::{Entry, ask_test};
