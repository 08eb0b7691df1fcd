//! All `unsafe` code: the memory that the kernel may touch and its owners, tasks in one allocation, and the queue
//! through which other threads wake them.
//!
//! **Invariant:** the memory of an operation is freed after its last completion, or never: `Driver`.
//! **Invariant:** the descriptor of an operation stays open until the kernel is done with its number: `Descriptor`.
//! **Invariant:** a future is polled and dropped on the thread that spawned it: `TaskRef`, which is not `Send`.

mod driver;
mod fork;
pub(crate) mod frame_pointers;
pub(crate) mod held_sockets;
pub(crate) mod memory;
mod nonblocking;
mod ring;
pub(crate) mod stall_signal;
mod task;
pub(crate) mod wake;

pub(crate) use crate::io_scheduler::device_budget::Budget;
pub use driver::RingStats;
pub(crate) use driver::{
    AwaitMode, Closed, Completion, CompletionHandler, Driver, DriverCounters, Effect, OnDrop, Outcome, Owned,
    Polled, ProvidedBuffer, RingId, TAG_IGNORED, Tag, outcome,
};
pub(crate) use fork::ForkMark;
pub(crate) use memory::pages::HUGE_BYTES;
pub(crate) use memory::receive_buffers::Arena;
pub use memory::registered_arena::DmaBuffer;
pub(crate) use memory::registered_arena::{DmaArena, SpareBuffers};
pub(crate) use nonblocking::{
    AT_ONCE_BYTES_MAX, Sink, monotonic_coarse, read_at_once, send_at_once, sleep_count, unless_would_block,
};
pub(crate) use ring::descriptor::Descriptor;
pub(crate) use ring::handle::RingHandle;
pub(crate) use ring::kernel::KernelRing;
#[cfg(test)]
pub(crate) use ring::mock::{Faults, MockRing, Seen};
pub(crate) use ring::socket_address::{Address, Message};
pub(crate) use ring::sqe::{Route, Stat, Submission};
pub(crate) use ring::syscalls::is_ready;
pub(crate) use ring::threads::ThreadsRing;
pub(crate) use ring::{Registered, Ring, Wait};
#[cfg(test)]
pub(crate) use ring::{kernel::IS_RECEIVE_LIMIT_HIDDEN, threads::OPERATIONS_VISITED};
pub(crate) use stall_signal::{Heartbeat, StallSample, default_signal};
pub(crate) use task::remote::Remote;
pub(crate) use task::{
    ActivateQueue, CurrentGuard, JoinRef, ReadyList, Run, TaskHome, TaskRef, TaskSet, new_task, note_wait,
    woken_by,
};
pub(crate) use wake::spsc::{Consumer, Producer, queue};

use std::os::fd::{FromRawFd, OwnedFd, RawFd};

/// Takes ownership of the descriptor that a completed open returned.
pub(crate) fn own(result: u32) -> OwnedFd {
    let fd = RawFd::try_from(result).expect("a file descriptor must fit an i32");
    // SAFETY: it comes from a completion, which is handled once, so it has no other owner.
    unsafe { OwnedFd::from_raw_fd(fd) }
}
