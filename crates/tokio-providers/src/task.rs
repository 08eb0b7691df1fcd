//! Tasks on the thread of the runtime.

use std::fmt;
use std::future::{Future, poll_fn};
use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};

use samestep_provider_traits::{JoinError, JoinHandle, TaskProvider};

/// Spawns tasks on the current `LocalSet`.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokioTaskProvider {
    _private: (),
}

impl TokioTaskProvider {
    /// Creates a provider that spawns tasks on the `LocalSet` of the calling task.
    pub const fn new() -> Self {
        Self { _private: () }
    }
}

impl TaskProvider for TokioTaskProvider {
    type JoinHandle<T: 'static> = TokioJoinHandle<T>;

    /// Spawns a task as the trait describes. If the task panics, its name is printed to standard error after the panic
    /// message.
    ///
    /// # Panics
    ///
    /// If no `LocalSet` runs on this thread. [`TokioRuntime`](crate::TokioRuntime) provides one.
    fn spawn<F>(&self, name: &str, future: F) -> TokioJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        TokioJoinHandle { task: spawn_named(name.to_owned(), Box::pin(future)) }
    }

    fn clock_now(&self) -> Option<std::time::Duration> {
        thread_local! {
            static START: tokio::time::Instant = tokio::time::Instant::now();
        }
        Some(START.with(tokio::time::Instant::elapsed))
    }

    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        tokio::task::yield_now()
    }
}

/// The future is boxed so that tokio's task code is compiled once per output type, and not once per future.
fn spawn_named<T: 'static>(
    name: String,
    mut future: Pin<Box<dyn Future<Output = T>>>,
) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_local(poll_fn(move |cx| {
        let _names_the_panic = PanicReporter { task: &name };
        future.as_mut().poll(cx)
    }))
}

/// Handle to a task of a `LocalSet`.
pub struct TokioJoinHandle<T> {
    task: tokio::task::JoinHandle<T>,
}

impl<T: 'static> JoinHandle<T> for TokioJoinHandle<T> {
    fn abort(&self) {
        self.task.abort();
    }

    fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T> Future for TokioJoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.task).poll(cx).map_err(|error| match error.try_into_panic() {
            Ok(payload) => JoinError::from_panic(&*payload),
            Err(_) => JoinError::Cancelled,
        })
    }
}

impl<T> fmt::Debug for TokioJoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokioJoinHandle").field("task", &self.task.id()).finish_non_exhaustive()
    }
}

/// Prints the task's name if it panics. Tokio keeps the panic in the join handle, which may be dropped.
struct PanicReporter<'a> {
    task: &'a str,
}

impl Drop for PanicReporter<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _may_be_closed = writeln!(std::io::stderr(), "task {:?} has panicked", self.task);
        }
    }
}
