//! The runtime that the providers need.

use std::future::Future;
use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// A tokio runtime on the calling thread, with timers, sockets, and tasks that need not be `Send`.
///
/// The runtime consists of `Builder::new_current_thread().enable_io().enable_time()` and a `LocalSet`. A program that
/// already has both can use the providers without this type. The [front page](crate) has an example.
#[derive(Debug)]
pub struct TokioRuntime {
    // Declared before the runtime: tasks must be dropped while the runtime still exists.
    tasks: LocalSet,
    runtime: Runtime,
}

impl TokioRuntime {
    /// Creates a runtime without tasks.
    ///
    /// # Errors
    ///
    /// If the process or the system has no more file descriptors.
    pub fn new() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_io().enable_time().build()?;
        Ok(Self { tasks: LocalSet::new(), runtime })
    }

    /// Runs `future` to its end on this thread, together with the spawned tasks.
    ///
    /// Unfinished tasks stay in the runtime and continue in the next call. Dropping the runtime drops them, and then
    /// waits for file operations that have begun.
    ///
    /// # Panics
    ///
    /// If `future` panics, or if this thread already runs a runtime.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.tasks.block_on(&self.runtime, future)
    }
}
