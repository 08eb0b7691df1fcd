//! Shared or exclusive access to a value.

use std::cell::{Ref, RefCell, RefMut};
use std::fmt;
use std::ops::{Deref, DerefMut};

use crate::mutex::PermitGuard;
use crate::permits::PermitQueue;
use crate::wait_reason::WaitReason;

/// An async reader-writer lock: either many tasks can read the value, or one task can write it, even across
/// an `await`.
///
/// Access is granted in FIFO order, so a reader waits if a writer is queued before it. So a task that holds a
/// guard must not request another one, because it could deadlock.
pub struct RwLock<T> {
    queue: PermitQueue,
    value: RefCell<T>,
}

/// Shared access to the value of an `RwLock`. Dropping the guard releases the access.
#[must_use = "dropping the guard releases the lock"]
pub struct ReadGuard<'a, T> {
    // Dropped before the permit.
    value: Ref<'a, T>,
    _permits: PermitGuard<'a>,
}

/// Exclusive access to the value of an `RwLock`. Dropping the guard releases the access.
#[must_use = "dropping the guard releases the lock"]
pub struct WriteGuard<'a, T> {
    // Dropped before the permits.
    value: RefMut<'a, T>,
    _permits: PermitGuard<'a>,
}

impl<T> RwLock<T> {
    /// Creates a lock.
    pub fn new(value: T) -> Self {
        Self { queue: PermitQueue::new(ALL, WaitReason::RwLock), value: RefCell::new(value) }
    }

    /// Waits for shared access, in FIFO order.
    pub async fn read(&self) -> ReadGuard<'_, T> {
        self.queue.acquire(1).await.expect(NEVER_CLOSED);
        self.read_guard()
    }

    /// Waits for exclusive access, in FIFO order.
    pub async fn write(&self) -> WriteGuard<'_, T> {
        self.queue.acquire(ALL).await.expect(NEVER_CLOSED);
        self.write_guard()
    }

    /// Returns shared access, or `None` if a task holds exclusive access, or if any task waits for access.
    pub fn try_read(&self) -> Option<ReadGuard<'_, T>> {
        self.queue.try_acquire(1).expect(NEVER_CLOSED).then(|| self.read_guard())
    }

    /// Returns exclusive access, or `None` if a task holds shared or exclusive access, or waits for it.
    pub fn try_write(&self) -> Option<WriteGuard<'_, T>> {
        self.queue.try_acquire(ALL).expect(NEVER_CLOSED).then(|| self.write_guard())
    }

    /// Returns the value without locking. `&mut self` guarantees that no guard exists.
    pub fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    /// Consumes the lock and returns its value.
    pub fn into_inner(self) -> T {
        self.value.into_inner()
    }

    fn read_guard(&self) -> ReadGuard<'_, T> {
        ReadGuard { value: self.value.borrow(), _permits: PermitGuard { queue: &self.queue, count: 1 } }
    }

    fn write_guard(&self) -> WriteGuard<'_, T> {
        WriteGuard {
            value: self.value.borrow_mut(),
            _permits: PermitGuard { queue: &self.queue, count: ALL },
        }
    }
}

impl<T: Default> Default for RwLock<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Deref for WriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for WriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RwLock").field(&self.value).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for ReadGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReadGuard").field(&*self.value).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for WriteGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WriteGuard").field(&*self.value).finish()
    }
}

/// The maximum number of readers. A writer takes all of their permits.
const ALL: usize = u32::MAX as usize;
const NEVER_CLOSED: &str = "the queue of a lock must stay open";
