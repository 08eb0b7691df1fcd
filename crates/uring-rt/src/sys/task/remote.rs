//! The interface of a shard to other threads: a stack of tasks to wake, and a way to wake the shard if it sleeps.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rustix::event::{EventfdFlags, eventfd};

use crate::base::atomics::lock;
use crate::sys::ring::message::{MessageSender, send_message};
use crate::sys::task::{Header, TaskRef, release};
use crate::sys::wake::sleeper::Sleeper;
use crate::sys::wake::treiber_stack::Stack;

/// The part of a shard that all threads share.
///
/// It has cache lines of its own, because a spinning shard reads it while other threads write to it.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct Remote {
    woken: Stack<Header>,
    sleeper: Sleeper,
    bell: Arc<OwnedFd>,
    /// The ring that the shard sleeps on, if it takes messages. Set to `None` before the ring is closed.
    ring: Mutex<Option<RawFd>>,
    rings: AtomicU64,
    messages: AtomicU64,
}

// SAFETY: the stack holds counted references to tasks. Other threads only push and count them.
unsafe impl Send for Remote {}
// SAFETY: as above; all else is atomic or never changes.
unsafe impl Sync for Remote {}

impl Remote {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            woken: Stack::new(),
            sleeper: Sleeper::new(),
            bell: Arc::new(eventfd(0, EventfdFlags::CLOEXEC)?),
            ring: Mutex::new(None),
            rings: AtomicU64::new(0),
            messages: AtomicU64::new(0),
        })
    }

    /// The eventfd that [`Self::notify`] signals.
    pub(crate) fn bell(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.bell)
    }

    /// Wakes a task, and the shard if it sleeps.
    ///
    /// # Safety
    ///
    /// The reference is counted and the stack's from here on; the task is in no stack.
    pub(crate) unsafe fn push(&self, task: NonNull<Header>) {
        // SAFETY: the caller's guarantee; the reference keeps it alive.
        match unsafe { self.woken.push(task) } {
            Ok(()) => self.notify(),
            // SAFETY: the reference was meant for the stack, and has no other owner.
            Err(task) => unsafe { release(task) },
        }
    }

    /// Wakes the shard if it sleeps. Publish the data for the shard before this call.
    pub(crate) fn notify(&self) {
        if self.sleeper.claim() {
            self.rings.fetch_add(1, Ordering::Relaxed);
            // Only one waker at a time gets here. The lock keeps the shard from closing the ring meanwhile.
            let ring = lock(&self.ring);
            if ring.is_some_and(|ring| send_message(ring).is_ok()) {
                self.messages.fetch_add(1, Ordering::Relaxed);
                return;
            }
            drop(ring);
            // The counter holds up to 2^64 - 2, so this neither blocks nor fails.
            let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
        }
    }

    /// Announces that the shard is about to sleep. The shard must check all its queues once more before it does.
    pub(crate) fn prepare_sleep(&self) {
        self.sleeper.prepare_sleep();
    }

    pub(crate) fn awake(&self) {
        self.sleeper.awake();
    }

    /// Whether other threads have woken tasks.
    pub(crate) fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    /// Takes the tasks that other threads have woken, in the order of their wakes.
    pub(crate) fn take_woken(&self, mut each: impl FnMut(TaskRef)) {
        if self.has_woken() {
            // SAFETY: they were in the stack, and this is called by the shard's thread: `ShardCore` is not `Send`.
            self.woken.take(|task| unsafe { TaskRef::from_remote(task) }.into_iter().for_each(&mut each));
        }
    }

    /// Drops the woken tasks. Later wakes have no effect.
    pub(crate) fn close(&self) {
        // SAFETY: as above.
        self.woken.close(|task| drop(unsafe { TaskRef::from_remote(task) }));
    }

    /// How often the shard was woken by a message to its ring.
    pub(crate) fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// How often the shard was woken, by a message or by the eventfd.
    pub(crate) fn rings(&self) -> u64 {
        self.rings.load(Ordering::Relaxed)
    }
}

impl MessageSender for Remote {
    fn set_ring(&self, ring: Option<RawFd>) {
        *lock(&self.ring) = ring;
    }
}

impl AsRawFd for Remote {
    fn as_raw_fd(&self) -> RawFd {
        self.bell.as_raw_fd()
    }
}
