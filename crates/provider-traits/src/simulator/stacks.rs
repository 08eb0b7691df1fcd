//! The places of threads in a story, and the questions by which a simulator gets them from language runtimes.

use std::fmt;
use std::time::Duration;

/// A sentence of the story about one thread.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThreadEvent {
    /// The number of the thread. 0 if the sentence is about a process.
    pub thread: u32,
    /// The sentence without its place, such as `thread 8 stalls for 2ms before openat`.
    pub text: String,
    /// A function, with its file and line if those are known.
    pub place: Option<String>,
    /// Whether the thread starts late, so that the place is that of its creator.
    pub is_start: bool,
    /// The lines below the sentence.
    pub details: Vec<String>,
}

/// Asks the runtimes of a node where their threads are. That ends the run, so its events mean nothing.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    /// The event that starts the wait for the question.
    pub moment: Moment,
    /// The length of that wait.
    pub after: Duration,
    /// The stacks that the answer has.
    pub topic: Topic,
}

/// The subject of a [`Question`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The stacks of all threads.
    Threads,
    /// The same, from a script. That needs the runtime's own lock, so it is only for an answer that [is partial](Answer::is_partial).
    ThreadsByScript,
    /// The first later stack of an event loop that has a frame of the project.
    NextCallback,
    /// The stacks of the waiting tasks, each with the thread of its event loop.
    Tasks,
}

/// An event of a run.
#[derive(Clone, Copy, Debug)]
pub enum Moment {
    /// The stall with this index begins.
    Stall(usize),
    /// The context switch with this serial number is logged.
    Switch(u32),
    /// The thread with this number is created.
    Creation(u32),
    /// The node has a deadlock, or the run reaches this time.
    Hang(Duration),
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// The thread that has met the moment. For a creation, that is the creator.
    pub subject: u32,
    /// The threads of all processes with a runtime in the order of their numbers, or their tasks.
    pub stacks: Vec<ThreadStack>,
    /// Whether a process with a runtime was asked.
    pub has_runtime: bool,
    /// Whether a runtime has left out threads that a script can list.
    pub is_partial: bool,
}

/// The frames of a thread in the language of its runtime.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThreadStack {
    /// The number of the thread.
    pub thread: u32,
    /// The id of its process.
    pub process: u32,
    /// The innermost comes first. Empty if the runtime has not named any.
    pub frames: Vec<SourceFrame>,
    /// Whether the thread runs an event loop, which has no frames between its callbacks.
    pub is_event_loop: bool,
    /// Whether the thread runs tasks that its runtime can list.
    pub has_tasks: bool,
}

/// One frame. Its texts are neither masked nor escaped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceFrame {
    /// Empty for an anonymous function.
    pub function: String,
    /// A file in the working directory is relative to it.
    pub file: String,
    /// The line in `file`. Code that a loader has transformed has none.
    pub line: Option<u32>,
    /// Whether the file belongs to the user's project, and not to a library.
    pub is_own: bool,
}

impl fmt::Display for ThreadEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.place.iter().try_for_each(|place| write!(f, " in {place}"))
    }
}

impl ThreadStack {
    /// The innermost frame in the user's project.
    pub fn own_frame(&self) -> Option<&SourceFrame> {
        self.frames.iter().find(|frame| frame.is_own)
    }
}

impl fmt::Display for SourceFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { function, file, .. } = self;
        let line = self.line.map_or_default(|line| format!(":{line}"));
        if function.is_empty() { write!(f, "{file}{line}") } else { write!(f, "{function} ({file}{line})") }
    }
}
