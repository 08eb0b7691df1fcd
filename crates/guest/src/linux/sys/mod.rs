//! The machine below a simulated process. All unsafe code of the crate is here, or in other modules named `sys`.
//!
//! - [`server`] makes the processes. It is the test binary once more, on its first instructions.
//! - [`dispatch`] turns each system call of the program into a call of [`calls`].
//! - [`sites`] does the same for atomic operations, and for instructions that read the machine.
//! - [`functions`] has the functions of the C library that the test binary defines itself, on top of [`heap`].
//! - [`executable`] starts executables, which run on the fibers and processes of [`machine`].
//!
//! A thread of the program is either *in the program* or *in the kernel*. In the program its system calls are trapped
//! and its heap is the fixed one. In the kernel both are the machine's. Only the thread that owns the
//! [`process`](crate::linux::process) leaves the kernel, so nothing here runs twice at a time.

#![expect(clippy::cast_possible_truncation, reason = "registers and addresses both have 64 bits here")]

// System calls: their answers, and the trap that leads there.
mod calls;
mod dispatch;
mod watchdog;

// Executables: their start and their traps, and their threads, processes and memory on the machine.
mod executable;
mod machine;

// The functions of the C library that are ours.
mod functions;
mod heap;

// Instructions that trap, and the vDSO, which does not.
mod auxv;
mod hook;
mod image;
mod instructions;
mod registers;
mod sites;

// The start of a process.
mod entry;
mod server;
mod stack;

#[cfg(test)]
mod tests;

pub(crate) use dispatch::OVERFLOW_EXIT_CODE;
pub(crate) use entry::{Entry, address_of, offset_of};
pub(crate) use executable::SIGNAL_EXIT_CODES;
pub(crate) use functions::requests::ask_test;
pub(crate) use image::layout;
pub(crate) use machine::counters::{add_to_own_llvm_counters, is_own_binary_instrumented};
pub(crate) use machine::shortage::Shortage;
pub(crate) use server::{REQUEST_BYTES, Request, SERVER_ARGUMENT, SERVER_VARIABLE, check_dispatch};
