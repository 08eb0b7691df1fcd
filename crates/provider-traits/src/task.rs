//! Tasks.

use std::fmt;
use std::future::Future;

/// Spawns tasks on the caller's thread.
pub trait TaskProvider: Clone + 'static {
    /// Handle to a task whose output is a `T`.
    type JoinHandle<T: 'static>: JoinHandle<T>;

    /// Spawns `future` as a task and returns immediately. The task is first polled after this call.
    ///
    /// `name` is shown in dumps, traces and panics. It need not be unique.
    fn spawn<F>(&self, name: &str, future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static;

    /// Yields, so that other ready tasks run first.
    fn yield_now(&self) -> impl Future<Output = ()> + use<Self>;

    /// Like [`Self::yield_now`], but the runtime also collects the I/O events that have arrived, without waiting for
    /// more. The tasks that these events wake run first, too. Call this before you close a batch of requests.
    ///
    /// This is a hint for speed. The default only yields.
    fn yield_to_io(&self) -> impl Future<Output = ()> + use<Self> {
        self.yield_now()
    }

    /// The time since some fixed moment, for a library that has no [`TimeProvider`](crate::TimeProvider) and measures
    /// its own speed. The result of a program must not depend on it. The default returns `None`.
    fn clock_now(&self) -> Option<std::time::Duration> {
        None
    }
}

/// Handle to a task. Awaiting it returns the task's output. Dropping it detaches the task, which keeps running.
///
/// Polling the handle again after it has returned the output panics or stays pending, as with any future.
pub trait JoinHandle<T>: Future<Output = Result<T, JoinError>> + Unpin + 'static {
    /// Cancels the task. Its future is dropped soon, and then joining returns [`JoinError::Cancelled`]. If the task
    /// has already ended, this has no effect and its output can still be joined.
    fn abort(&self);

    /// Whether the task has ended: finished, cancelled or panicked.
    fn is_finished(&self) -> bool;
}

/// The reason why a task has no output. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinError {
    /// The task was aborted, or its runtime ended first.
    Cancelled,
    /// The task panicked. Other tasks are not affected.
    Panicked {
        /// The panic message, or a note that the payload was not a string.
        message: String,
    },
}

impl JoinError {
    /// The error of a task that panicked with `payload`.
    pub fn from_panic(payload: &(dyn std::any::Any + Send)) -> Self {
        let message = if let Some(text) = payload.downcast_ref::<&str>() {
            (*text).to_owned()
        } else if let Some(text) = payload.downcast_ref::<String>() {
            text.clone()
        } else {
            "the payload of the panic is not a string".to_owned()
        };
        Self::Panicked { message }
    }
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cancelled => f.write_str("the task was cancelled"),
            Self::Panicked { message } => write!(f, "the task panicked: {message}"),
        }
    }
}

impl std::error::Error for JoinError {}
