//! The ways in which a program fails.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// This machine cannot run programs on simulated nodes. The error's message says why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this machine cannot run programs on simulated nodes: {reason}")]
pub struct Unsupported {
    pub(crate) reason: String,
}

/// The reason why a program failed. The node that ran it still works, and can start the program again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// This machine cannot run programs on simulated nodes.
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// The program has more arguments than a program on a simulated node can have.
    #[error("the program has {count} arguments, but a program on a simulated node can have at most {limit}")]
    TooManyArguments {
        /// Number of arguments of the program, without its name.
        count: usize,
        /// Maximum number of arguments, without the program's name.
        limit: usize,
    },
    /// The program exited with a code other than 0. A panic of its main function exits with 101.
    #[error("the program exited with code {code}{}", Tail(errors))]
    Exited {
        /// The exit code.
        code: u8,
        /// The last lines that the program wrote to standard error, such as the panic message. If an executable
        /// wrote none, the last lines of its standard output.
        errors: String,
    },
    /// A signal ended the program: a crash, or `abort`.
    #[error("signal {signal} ended the program{}", Tail(errors))]
    Signal {
        /// Number of the signal: 6 for `abort`, 11 for access to a bad address.
        signal: i32,
        /// The last lines that the program wrote to standard error.
        errors: String,
    },
    /// All threads of the program wait for each other.
    #[error("the program has a deadlock, because all its threads wait: {}", Threads(threads))]
    Deadlock {
        /// The waiting threads, in the order in which they were created.
        threads: Vec<WaitingThread>,
    },
    /// The program made a system call that simulated nodes do not have. An executable gets an error for such a call
    /// instead, unless [`Program::fail_on_unsupported`](crate::Program::fail_on_unsupported) is set.
    #[error("the program made a system call that simulated nodes do not support: {call}, in {caller}")]
    NotImplemented {
        /// Name of the system call.
        call: String,
        /// Function, file and line in the program that made the call.
        caller: String,
    },
    /// A function started a child process, for example with `Command::spawn`. Only
    /// [executables](crate::Program::executable) can.
    #[error(
        "the program starts a child process with {call}, in {caller}; a function cannot do that on a simulated \
         node, so build the program as a binary, and start it with `Program::executable`"
    )]
    ChildProcess {
        /// Name of the system call.
        call: String,
        /// Function, file and line in the program that made the call.
        caller: String,
    },
    /// [`Program::stop_when`](crate::Program::stop_when) asked the program to stop, and it still ran after its
    /// [grace period](crate::Program::grace).
    #[error(
        "the program was killed, because it still ran {grace:?} after SIGTERM (to allow more time, set \
         `Program::grace`){}",
        Tail(errors)
    )]
    Killed {
        /// The grace period: time from the request to stop until the program was killed.
        grace: Duration,
        /// The last lines that the program wrote to standard error.
        errors: String,
    },
    /// The program computed for too long without a system call. Most likely, a loop waits for another thread.
    #[error(
        "the program computed for {limit:?} without a system call, in {caller}; end the loop there, or raise \
         `Program::compute_limit`"
    )]
    Stuck {
        /// Function, file and line that the program was running.
        caller: String,
        /// The limit that the program exceeded: CPU time between two system calls.
        limit: Duration,
    },
    /// A thread of the program panicked, and the program went on or would be restarted. If that is intended, accept its
    /// cause with `Test::known` of samestep-sim.
    ///
    /// Outside of a simulator, a false check such as `assert_always!` also gives this error.
    #[error("thread {thread:?} of the program panicked at {location}: {message}")]
    Panicked {
        /// Name of the thread.
        thread: String,
        /// File, line and column of the panic.
        location: String,
        /// The message of the panic.
        message: String,
    },
    /// A file could not be [copied](crate::Program::copy) or [shared](crate::Program::share), or the working directory
    /// not be created.
    #[error("the program's node could not be set up with {path:?}")]
    Setup {
        /// The path that failed, on this machine or on the node.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The file of [`Program::executable`](crate::Program::executable) is missing or cannot be run, or the program
    /// has a setting that its node cannot have.
    #[error("{path:?} cannot be run on a simulated node: {reason}")]
    Executable {
        /// The path or name that the test gave.
        path: PathBuf,
        /// The cause, in one line.
        reason: String,
    },
    /// The program's process could not be started or reached.
    #[error("the program's process could not be started, or the connection to it was lost")]
    Process(#[source] io::Error),
}

/// A thread that waits in a [`RunError::Deadlock`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingThread {
    /// Name of the thread.
    pub thread: String,
    /// The library function in which the thread waits, such as `mutex::lock`. Empty if the program made the system call
    /// itself, or if [`wants_places`](samestep_provider_traits::Providers::wants_places) returns `false`.
    pub operation: String,
    /// Function, file and line that called `operation`. Empty if
    /// [`wants_places`](samestep_provider_traits::Providers::wants_places) returns `false`.
    pub caller: String,
    /// Number of the lock that the thread waits for, from 1. Threads that wait for the same lock have the same number.
    /// The number is 0 if the thread waits for something else, such as the end of another thread.
    pub lock: usize,
}

impl fmt::Display for WaitingThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if self.thread.is_empty() { "<unnamed>" } else { &self.thread };
        write!(f, "thread {name:?} waits")?;
        if self.lock > 0 {
            write!(f, " for lock {}", self.lock)?;
        }
        if !self.operation.is_empty() {
            write!(f, " in {}", self.operation)?;
        }
        if self.caller.is_empty() { Ok(()) } else { write!(f, ", called by {}", self.caller) }
    }
}

struct Threads<'a>(&'a [WaitingThread]);

impl fmt::Display for Threads<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, thread) in self.0.iter().enumerate() {
            write!(f, "{}{thread}", if index == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

struct Tail<'a>(&'a str);

impl fmt::Display for Tail<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { Ok(()) } else { write!(f, ", after it wrote: {}", self.0.trim()) }
    }
}
