//! The state through which other threads wake a task.

use crate::base::atomics::{AtomicBool, Ordering};

/// Flags of one task. The first thread to [notify](Self::notify) the task pushes it to the stack of its shard. The
/// shard takes it out, [acknowledges](Self::acknowledge) it, and only then polls it. So if a notification finds the
/// flag set already, a later poll still sees everything that was written before it.
///
/// Wakes on the task's own thread do not use these flags.
#[derive(Debug)]
pub(crate) struct Flags {
    is_notified: AtomicBool,
    is_finished: AtomicBool,
}

impl Flags {
    pub(crate) fn new() -> Self {
        Self { is_notified: AtomicBool::new(false), is_finished: AtomicBool::new(false) }
    }

    /// Notes a wake from another thread. Returns whether the caller must push the task to the stack. That is not so if
    /// it is there already, or if it is known to be finished, which saves a useless wake of the shard.
    pub(crate) fn notify(&self) -> bool {
        !self.is_finished.load(Ordering::Relaxed) && !self.is_notified.swap(true, Ordering::AcqRel)
    }

    /// Notes that the task was taken from the stack. Everything written before a notification is visible from here on.
    pub(crate) fn acknowledge(&self) {
        self.is_notified.swap(false, Ordering::AcqRel);
    }

    /// Notes that the future was dropped.
    pub(crate) fn finish(&self) {
        self.is_finished.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_notified(&self) -> bool {
        self.is_notified.load(Ordering::Relaxed)
    }
}
