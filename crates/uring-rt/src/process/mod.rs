//! Signals, standard streams and child processes.

mod child;
mod pipe;
mod signals;

use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::process::Command;
use std::rc::Rc;

pub use child::UringChild;
pub use pipe::UringPipe;
pub use signals::{Signal, UringSignals};

use crate::base::budget;
use crate::shard::ShardCore;

/// Signals, standard streams and child processes of a shard. Created by
/// [`UringProviders::process`](crate::UringProviders::process).
#[derive(Clone)]
pub struct UringProcess(pub(crate) Rc<ShardCore>);

impl UringProcess {
    /// Installs handlers for `signals`, and returns a stream of the received signals. From now on these
    /// signals no longer terminate the process, even after the stream is dropped. A forked child inherits
    /// that, so it must call this function again.
    ///
    /// ```
    /// use samestep_uring_rt::{Signal, UringProcess};
    ///
    /// /// Ends when the user or the service manager wants the program to stop.
    /// async fn stop_requested(process: &UringProcess) -> std::io::Result<Signal> {
    ///     Ok(process.signals(&[Signal::INTERRUPT, Signal::TERMINATE])?.recv().await)
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) for a signal that cannot be caught.
    pub fn signals(&self, signals: &[Signal]) -> io::Result<UringSignals> {
        UringSignals::new(&self.0, signals)
    }

    /// Waits for `SIGINT`, for example from Ctrl-C. After the first call, the signal no longer terminates the process.
    pub fn ctrl_c(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let signals = self.signals(&[Signal::INTERRUPT]);
        async move {
            budget::charge_error(signals).await?.recv().await;
            Ok(())
        }
    }

    /// Returns the standard input of this process. It does not return bytes that [`std::io::stdin`] has already
    /// buffered.
    pub fn stdin(&self) -> io::Result<UringPipe> {
        self.pipe(&io::stdin())
    }

    /// Returns the standard output of this process, unbuffered.
    pub fn stdout(&self) -> io::Result<UringPipe> {
        self.pipe(&io::stdout())
    }

    /// Returns the standard error of this process, unbuffered.
    pub fn stderr(&self) -> io::Result<UringPipe> {
        self.pipe(&io::stderr())
    }

    /// Starts a child process. The call blocks the shard until the system has started the process, usually for less
    /// than a millisecond.
    pub fn spawn(&self, command: &mut Command) -> io::Result<UringChild> {
        UringChild::spawn(&self.0, command)
    }

    fn pipe(&self, stream: &impl AsFd) -> io::Result<UringPipe> {
        UringPipe::new(&self.0, stream.as_fd().try_clone_to_owned()?)
    }
}

impl fmt::Debug for UringProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringProcess").finish_non_exhaustive()
    }
}
