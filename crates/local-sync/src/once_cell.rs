//! A value that is created once.

use std::convert::Infallible;

use crate::budget;
use crate::mutex::PermitGuard;
use crate::permits::PermitQueue;
use crate::wait_reason::WaitReason;

/// A cell that is initialized once, by the first task that needs the value, while other tasks wait.
///
/// If that task fails or is dropped, the next task creates the value.
#[derive(Debug)]
pub struct OnceCell<T> {
    value: std::cell::OnceCell<T>,
    queue: PermitQueue,
}

impl<T> OnceCell<T> {
    /// Creates an empty cell.
    pub fn new() -> Self {
        Self { value: std::cell::OnceCell::new(), queue: PermitQueue::new(1, WaitReason::OnceCell) }
    }

    /// Returns the value, or `None` if it was not created yet.
    pub fn get(&self) -> Option<&T> {
        self.value.get()
    }

    /// Returns the value. If there is none, creates it with `make`, or waits for another task that is creating it.
    pub async fn get_or_init<Fut: Future<Output = T>>(&self, make: impl FnOnce() -> Fut) -> &T {
        let Ok(value) = self.get_or_try_init(|| async { Ok::<T, Infallible>(make().await) }).await;
        value
    }

    /// Like [`Self::get_or_init`], for a `make` that can fail.
    ///
    /// # Errors
    ///
    /// The error of `make`. The cell then stays empty, and the next task tries again.
    pub async fn get_or_try_init<E, Fut: Future<Output = Result<T, E>>>(
        &self,
        make: impl FnOnce() -> Fut,
    ) -> Result<&T, E> {
        if let Some(value) = self.value.get() {
            budget::charge().await;
            return Ok(value);
        }
        self.queue.acquire(1).await.expect("the queue of a cell must stay open");
        let _permits = PermitGuard { queue: &self.queue, count: 1 };
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let value = make().await?;
        // `set` may have been called meanwhile. Then the first value is kept.
        Ok(self.value.get_or_init(|| value))
    }

    /// Sets the value of the cell.
    ///
    /// # Errors
    ///
    /// Returns `value` if the cell is already initialized.
    pub fn set(&self, value: T) -> Result<(), T> {
        self.value.set(value)
    }

    /// Consumes the cell and returns its value, or `None` if the value was not created.
    pub fn into_inner(self) -> Option<T> {
        self.value.into_inner()
    }
}

impl<T> Default for OnceCell<T> {
    fn default() -> Self {
        Self::new()
    }
}
