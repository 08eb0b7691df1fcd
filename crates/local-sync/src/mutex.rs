//! Exclusive access to a value.

use std::cell::{RefCell, RefMut};
use std::fmt;
use std::ops::{Deref, DerefMut};

use crate::permits::PermitQueue;
use crate::wait_reason::WaitReason;

/// An async mutex: only one task at a time can access the value, even across an `await`. If no access spans
/// an `await`, a [`RefCell`] is enough.
///
/// If a task panics while it holds the guard, the mutex is unlocked as usual. The mutex is not poisoned, so
/// the value may be inconsistent.
///
/// ```
/// use samestep_local_sync::Mutex;
///
/// let counter = Mutex::new(0);
/// let mut guard = counter.try_lock().unwrap(); // in a task: `counter.lock().await`
/// *guard += 1;
/// assert!(counter.try_lock().is_none());
/// drop(guard);
/// assert_eq!(counter.into_inner(), 1);
/// ```
pub struct Mutex<T> {
    queue: PermitQueue,
    value: RefCell<T>,
}

/// Exclusive access to the value of a `Mutex`. Dropping the guard unlocks the mutex.
#[must_use = "dropping the guard unlocks the mutex"]
pub struct MutexGuard<'a, T> {
    // Dropped before the permit.
    value: RefMut<'a, T>,
    _permits: PermitGuard<'a>,
}

/// Permits of a queue. Dropping this value returns them.
pub(super) struct PermitGuard<'a> {
    pub(super) queue: &'a PermitQueue,
    pub(super) count: usize,
}

impl<T> Mutex<T> {
    /// Creates a mutex.
    pub fn new(value: T) -> Self {
        Self { queue: PermitQueue::new(1, WaitReason::Mutex), value: RefCell::new(value) }
    }

    /// Locks the mutex. If it is locked, waits in FIFO order.
    pub async fn lock(&self) -> MutexGuard<'_, T> {
        self.queue.acquire(1).await.expect("the queue of a mutex must stay open");
        self.guard()
    }

    /// Locks the mutex if it is free and no task waits for it. Otherwise returns `None`.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.queue.try_acquire(1).expect("the queue of a mutex must stay open").then(|| self.guard())
    }

    /// Returns the value without locking the mutex. `&mut self` guarantees that no guard exists.
    pub fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    /// Consumes the mutex and returns its value.
    pub fn into_inner(self) -> T {
        self.value.into_inner()
    }

    fn guard(&self) -> MutexGuard<'_, T> {
        MutexGuard { value: self.value.borrow_mut(), _permits: PermitGuard { queue: &self.queue, count: 1 } }
    }
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl Drop for PermitGuard<'_> {
    fn drop(&mut self) {
        self.queue.release(self.count);
    }
}

impl<T: fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Mutex").field(&self.value).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MutexGuard").field(&*self.value).finish()
    }
}
