//! The messages by which the node asks language runtimes where their threads are.
//!
//! A question ends its run, and can destroy the processes before that. So only a replay that is thrown away has one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BlockedThread;

/// The time at which a kernel sends [`Step::Ask`](super::Step::Ask). The run is the saved one until then.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Question {
    pub moment: Moment,
    pub after: Duration,
    /// Whether the run goes on, and repeats the prompt of a thread after each of its I/O calls until the node has its answer.
    pub follows: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Moment {
    /// The stall with this index begins.
    Stall(usize),
    /// The context switch with this serial number is reported.
    Switch(u32),
    /// The thread with this number is created.
    Creation(u32),
    /// The kernel has a deadlock, or its monotonic clock shows this time.
    Hang(Duration),
}

/// The threads of a kernel at its question.
#[derive(Debug, Serialize, Deserialize)]
pub struct Roll {
    /// The thread that has met the moment.
    pub subject: u32,
    /// All that have run, each with the id of its process.
    pub threads: Vec<(u32, BlockedThread)>,
    /// Whether a program has opened a loader that transforms JavaScript.
    pub has_loader: bool,
}

/// A way to make a runtime print stacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Prompt {
    pub process: u32,
    pub thread: u32,
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Action {
    /// The thread calls these functions, with these bytes as [`Argument::Scratch`]. A crash ends the series, and so does a null [`Argument::Result`].
    Calls(Vec<Call>, Vec<u8>),
    /// The process gets this signal.
    Signal(u8),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Call {
    pub function: u64,
    pub arguments: [Argument; 3],
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Argument {
    Value(u64),
    /// The result of the earlier call with this index.
    Result(usize),
    /// The address of the bytes of the prompt, which at least 64 zeros follow.
    Scratch,
}

/// The output for a [`Prompt`]: all of it after calls, and that of one write after a signal.
#[derive(Debug, Serialize, Deserialize)]
pub struct Told {
    /// The thread that the prompt names.
    pub thread: u32,
    /// The thread that has printed the text.
    pub writer: u32,
    pub text: Vec<u8>,
    /// Whether each call has returned.
    pub has_returned: bool,
}
