//! A semaphore.

use std::rc::Rc;

use crate::permits::{Closed, PermitQueue};
use crate::wait_reason::WaitReason;

/// An async counting semaphore, which limits the number of concurrent tasks. Each task first acquires
/// permits, which are granted in FIFO order. Clones are handles to the same semaphore.
///
/// ```
/// use samestep_local_sync::Semaphore;
///
/// let reads = Semaphore::new(2);
/// let permit = reads.try_acquire(2)?;
/// assert!(reads.try_acquire(1).is_err());
/// drop(permit);
/// assert_eq!(reads.available(), 2);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Semaphore(Rc<PermitQueue>);

/// Permits of a [`Semaphore`]. Dropping this value returns them to the semaphore.
#[derive(Debug)]
#[must_use = "dropping the permit returns it to the semaphore"]
pub struct Permit {
    queue: Rc<PermitQueue>,
    count: usize,
}

/// The error of `Semaphore::acquire` if the semaphore is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the semaphore is closed: no task can acquire permits any more")]
pub struct AcquireError;

/// The reason why `Semaphore::try_acquire` got no permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TryAcquireError {
    /// There are not enough free permits, or other tasks already wait for them.
    #[error("not enough permits are free: wait with `acquire`")]
    NoPermits,
    /// The semaphore is closed.
    #[error("the semaphore is closed: no task can acquire permits any more")]
    Closed,
}

impl Semaphore {
    /// Creates a semaphore with `permits` permits.
    pub fn new(permits: usize) -> Self {
        Self(Rc::new(PermitQueue::new(permits, WaitReason::Semaphore)))
    }

    /// Waits for `count` permits, in FIFO order, and acquires all of them together.
    ///
    /// If `count` permits never become available, this call waits forever, and so do all tasks that are
    /// queued after it.
    ///
    /// # Errors
    ///
    /// [`AcquireError`] if the semaphore is closed.
    pub async fn acquire(&self, count: usize) -> Result<Permit, AcquireError> {
        let queue = Rc::clone(&self.0);
        match queue.acquire(count).await {
            Ok(()) => Ok(Permit { queue, count }),
            Err(Closed) => Err(AcquireError),
        }
    }

    /// Takes `count` permits, if they are free and no other task waits.
    ///
    /// # Errors
    ///
    /// [`TryAcquireError`] if there are too few free permits, if another task waits, or if the semaphore is closed.
    pub fn try_acquire(&self, count: usize) -> Result<Permit, TryAcquireError> {
        match self.0.try_acquire(count) {
            Ok(true) => Ok(Permit { queue: Rc::clone(&self.0), count }),
            Ok(false) => Err(TryAcquireError::NoPermits),
            Err(Closed) => Err(TryAcquireError::Closed),
        }
    }

    /// Adds `permits` free permits to the semaphore.
    ///
    /// # Panics
    ///
    /// If the total number of permits exceeds `usize::MAX`.
    pub fn add(&self, permits: usize) {
        self.0.release(permits);
    }

    /// Closes the semaphore. All current and later calls of [`Self::acquire`] return an error. Granted permits remain
    /// valid.
    pub fn close(&self) {
        self.0.close();
    }

    /// Number of free permits. [`Self::try_acquire`] may still fail: a task that is waiting for more permits
    /// than are free takes priority.
    pub fn available(&self) -> usize {
        self.0.available()
    }

    /// Whether the semaphore is closed.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl Permit {
    /// Number of permits in this value.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Moves `count` permits into a new value, which can be dropped separately.
    ///
    /// # Panics
    ///
    /// If this value holds fewer than `count` permits.
    pub fn split(&mut self, count: usize) -> Self {
        self.count = self.count.checked_sub(count).expect("`split` needs at least `count` permits");
        Self { queue: Rc::clone(&self.queue), count }
    }

    /// Drops this value without returning its permits. The semaphore loses them.
    pub fn forget(mut self) {
        self.count = 0;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.count > 0 {
            self.queue.release(self.count);
        }
    }
}
