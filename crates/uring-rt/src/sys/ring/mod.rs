//! The interface between the driver and a ring: a queue of submissions and a queue of completions.
//!
//! There are three implementations: the kernel's io_uring, threads that make the same system calls, and a mock for
//! tests. The mock completes operations as late, as partially and in as odd an order as a ring may.

pub(crate) mod descriptor;
pub(crate) mod erased;
pub(crate) mod handle;
mod job_queue;
pub(crate) mod kernel;
pub(crate) mod message;
#[cfg(test)]
pub(crate) mod mock;
pub(crate) mod registered_files;
pub(crate) mod socket_address;
pub(crate) mod sqe;
pub(crate) mod syscalls;
pub(crate) mod threads;

use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;
use std::time::Duration;

use crate::sys::memory::receive_buffers::Arena;
use crate::sys::memory::registered_arena::DmaArena;
use crate::sys::ring::sqe::Sqe;

/// A queue of submissions and a queue of completions.
pub(crate) trait Ring {
    /// Queues a submission, unless the ring is full until the next [`Self::enter`].
    ///
    /// # Safety
    ///
    /// The memory at the operation's addresses is valid, and no other code accesses it as the operation may access
    /// it, until its last completion was reaped: the one that does not say that more follow.
    unsafe fn push(&mut self, sqe: Sqe) -> Result<(), Full>;

    /// The number of submissions that can be queued now.
    fn free_entries(&self) -> usize;

    /// The number of submissions that wait for [`Self::enter`].
    fn pending(&self) -> usize;

    /// Submits the queued operations, and waits if `wait` says so. The wait may end early for no reason.
    ///
    /// # Errors
    ///
    /// The errors of `io_uring_enter`. After a [harmless](is_retryable) error, reap completions and call again. Some
    /// submissions may have been taken already.
    fn enter(&mut self, wait: Wait) -> io::Result<()>;

    /// Moves completions to `into`. Completions of one operation are in order; otherwise the order is arbitrary.
    fn reap(&mut self, into: &mut Vec<Cqe>);

    /// Whether there are completions, or would be after [`Self::enter`]. Costs no system call.
    fn has_events(&self) -> bool;

    /// Whether this ring performs its operations in real time. A test's ring does not, and must see the same calls in each run.
    fn is_real(&self) -> bool {
        true
    }

    /// Whether the ring can truncate files. The kernel's io_uring can since Linux 6.9.
    fn can_truncate(&self) -> bool {
        true
    }

    /// How often the ring was entered while completions had overflowed its queue.
    fn overflows(&self) -> u64 {
        0
    }

    /// Prepares the ring for the buffers of `arena`, as group 0, for operations that pick a buffer themselves.
    ///
    /// # Safety
    ///
    /// The arena lives, and no other code accesses its buffers while the ring owns them, until the ring is
    /// dropped and idle.
    unsafe fn give_arena(&mut self, _arena: &Arena) -> io::Result<()> {
        Ok(())
    }

    /// Gives a buffer to the ring, which has it until a completion names it.
    ///
    /// # Safety
    ///
    /// As for [`Self::give_arena`]: from now on the buffer is the ring's.
    unsafe fn give_buffer(&mut self, arena: &Arena, buffer: u16);

    /// Registers the memory of `arena` until the ring is dropped. Reads and writes with buffers in it then skip the
    /// kernel's lookup of the pages.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](io::ErrorKind::Unsupported) if the ring cannot register memory; otherwise the errors of
    /// `io_uring_register`.
    fn register_arena(&mut self, arena: &Rc<DmaArena>) -> io::Result<Registered> {
        let _ = arena;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Registers a file if the file table has a free slot, so that its reads and writes skip the lookup of the
    /// descriptor. The ring then holds the file open until [`Self::unregister_file`].
    fn register_file(&mut self, fd: RawFd) {
        let _ = fd;
    }

    /// Keeps the file of the fence `number` open until the ring's last operation has ended, unless it does already.
    /// Returns `false` if no slot is free. Only the kernel's ring outlives its process.
    fn register_fence(&mut self, number: u64, fd: RawFd) -> bool {
        let _ = (number, fd);
        true
    }

    /// Undoes [`Self::register_fence`], if the ring has that fence.
    fn unregister_fence(&mut self, number: u64) {
        let _ = number;
    }

    /// Lets up to `count` workers perform blocking operations at a time.
    fn raise_worker_limit(&mut self, count: u32) {
        let _ = count;
    }

    /// Undoes [`Self::register_file`]. Call it before the descriptor is closed. Operations in flight continue.
    fn unregister_file(&mut self, fd: RawFd) {
        let _ = fd;
    }

    /// Sets whether new events also signal the eventfd that was given at set-up. Off while the thread is awake.
    fn signal_events(&mut self, are_signalled: bool);
}

/// How often the kernel had to register an arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Registered {
    /// Once: the other rings took the registration over.
    Once,
    /// Once per ring.
    Each,
}

/// The submission queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full;

/// Whether entering a ring waits for completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Does not wait.
    No,
    /// Waits for at least one completion, at most for this duration. `None` has no time limit.
    AtMost(Option<Duration>),
}

/// One completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cqe {
    pub(crate) user_data: u64,
    /// The result, or a negated error number.
    pub(crate) result: i32,
    pub(crate) flags: u32,
}

impl Cqe {
    /// Whether more completions of the same operation follow.
    pub(crate) const fn has_more(self) -> bool {
        self.flags & FLAG_MORE != 0
    }

    /// Whether this completion only reports that a zero-copy send has released its buffer.
    pub(crate) const fn is_notification(self) -> bool {
        self.flags & FLAG_NOTIFICATION != 0
    }
}

/// The buffer that the completion has filled, if the operation picked one.
pub(crate) const fn picked_buffer(flags: u32) -> Option<u16> {
    if flags & FLAG_BUFFER != 0 { Some((flags >> 16) as u16) } else { None }
}

/// Whether the call was interrupted, has timed out, or needs completions to be reaped first.
pub(crate) fn is_retryable(error: &io::Error) -> bool {
    let number = error.raw_os_error();
    [libc::EINTR, libc::ETIME, libc::EBUSY, libc::EAGAIN].iter().any(|harmless| number == Some(*harmless))
}

/// `IORING_CQE_F_BUFFER`, `IORING_CQE_F_MORE` and `IORING_CQE_F_NOTIF` of `linux/io_uring.h`.
pub(crate) const FLAG_BUFFER: u32 = 1 << 0;
pub(crate) const FLAG_MORE: u32 = 1 << 1;
pub(crate) const FLAG_NOTIFICATION: u32 = 1 << 3;
