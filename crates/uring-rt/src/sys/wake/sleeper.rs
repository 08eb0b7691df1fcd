//! The handshake between a thread that runs out of work and the threads that bring it more. Only a thread that sleeps
//! is woken.

use crate::base::atomics::{AtomicBool, Ordering, fence, fence_after_swap};

/// Whether a thread sleeps, or is about to.
///
/// The sleeper calls [`prepare_sleep`](Self::prepare_sleep), checks for work once more, sleeps, and calls
/// [`awake`](Self::awake). Other threads publish their work and call [`claim`](Self::claim), and wake the sleeper if
/// that returns true. As in Dekker's algorithm, either the sleeper sees the work, or the other thread sees that it
/// sleeps.
///
/// The sleeper's writes are read-modify-writes, so it sees everything that its last waker had seen. With plain stores,
/// a model with two wakers found a sleep without end.
#[derive(Debug)]
pub(crate) struct Sleeper(AtomicBool);

impl Sleeper {
    pub(crate) fn new() -> Self {
        Self(AtomicBool::new(false))
    }

    pub(crate) fn prepare_sleep(&self) {
        self.0.swap(true, Ordering::AcqRel);
        fence_after_swap();
    }

    pub(crate) fn awake(&self) {
        self.0.swap(false, Ordering::AcqRel);
    }

    /// Returns true if the thread sleeps and the caller has to wake it.
    pub(crate) fn claim(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.load(Ordering::Relaxed) && self.0.swap(false, Ordering::Relaxed)
    }
}
