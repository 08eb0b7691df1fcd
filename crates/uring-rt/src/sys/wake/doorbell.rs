//! Lets one end of a queue wake the task that waits at the other end. If no task waits, that costs a fence and a load.

use std::task::Waker;

use crate::base::atomics::{AtomicBool, Mutex, Ordering, fence, fence_after_swap, lock};

/// Wakes a waiting task. To wait, call [`register`](Self::register), check the queue once more, and only then wait.
/// The other end publishes its change and then calls [`ring`](Self::ring).
#[derive(Debug)]
pub(crate) struct Doorbell {
    is_awaited: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl Doorbell {
    pub(crate) fn new() -> Self {
        Self { is_awaited: AtomicBool::new(false), waker: Mutex::new(None) }
    }

    /// Announces that a task is about to wait.
    pub(crate) fn register(&self, waker: &Waker) {
        let before = lock(&self.waker).replace(waker.clone());
        drop(before);
        self.is_awaited.swap(true, Ordering::AcqRel);
        fence_after_swap();
    }

    /// Wakes the waiting task, if there is one. Call this after publishing a change.
    pub(crate) fn ring(&self) {
        fence(Ordering::SeqCst);
        if self.is_awaited.load(Ordering::Relaxed) && self.is_awaited.swap(false, Ordering::Relaxed) {
            // Wake outside of the lock, as the waker may run any code.
            let waker = lock(&self.waker).take();
            waker.into_iter().for_each(Waker::wake);
        }
    }
}
