//! The ways in which a run can fail.

pub(crate) mod cause;
pub(crate) mod diagnostics;
pub(crate) mod divergence;
pub(crate) mod known;
pub(crate) mod limit;
mod mask;
pub(crate) mod note;
pub(crate) mod panic_hook;
pub(crate) mod rank;
pub(crate) mod record;
pub(crate) mod stuck;
pub(crate) mod words;

pub use crate::failure::divergence::Divergence;

use std::fmt;
use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::kernel::trace::TaskId;

/// The reason why a run failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// A task panicked.
    #[error("{0}")]
    Panic(TaskPanic),
    /// The code that sets up the simulated world panicked.
    #[error("the setup of the simulated world panicked: {message}")]
    SetupPanic {
        /// The panic's message and location.
        message: String,
    },
    /// The test, one of its members or a plan of faults ended with an error.
    #[error("{message}")]
    Error {
        /// The error with all causes, after the name of the member or plan that returned it.
        message: String,
    },
    /// A check did not hold, such as an `assert_always!` in the program, an invariant, or a check at the end of the
    /// run.
    #[error("{}{}{message}", escaped(name), if message.is_empty() { "" } else { ": " })]
    Check {
        /// The name of the check.
        name: String,
        /// Details of the violation.
        message: String,
    },
    /// The test has not ended, but no pending event can wake any of its tasks.
    #[error("deadlock at {at}: no pending event can wake the tasks that have not ended:\n{}", Lines(tasks))]
    Deadlock {
        /// The simulated time of the deadlock.
        at: SimTime,
        /// All tasks that have not ended.
        tasks: Vec<TaskState>,
    },
    /// The test did not end within its limit of simulated time.
    #[error(
        "the test did not end within {limit:?} of simulated time; tasks that have not ended:\n{}",
        Lines(tasks)
    )]
    Deadline {
        /// The limit of simulated time.
        limit: Duration,
        /// All tasks that have not ended.
        tasks: Vec<TaskState>,
    },
    /// The test did not end within its limit of events.
    #[error(
        "the test did not end within {events_max} events, and was stopped at {at}; tasks that have not ended:\n{}",
        Lines(tasks)
    )]
    TooManyEvents {
        /// The maximum number of events.
        events_max: u64,
        /// The simulated time when the limit was reached.
        at: SimTime,
        /// All tasks that have not ended.
        tasks: Vec<TaskState>,
    },
    /// A livelock: tasks kept waking themselves or each other, so that simulated time did not advance. The
    /// run was stopped at its limit of polls per instant.
    #[error(
        "livelock at {at}: tasks wake themselves or each other without end, so simulated time does not advance; \
         tasks that have not ended:\n{}",
        Lines(tasks)
    )]
    Spinning {
        /// The simulated time that did not advance.
        at: SimTime,
        /// All tasks that have not ended.
        tasks: Vec<TaskState>,
    },
    /// A thread outside of the simulation woke a task. The seed cannot reproduce the time of this wake-up, so it was
    /// ignored.
    #[error(
        "task {task:?} was woken by a thread outside of the simulation, at a time that the seed cannot reproduce"
    )]
    ForeignWake {
        /// The name of the task that was woken.
        task: String,
    },
    /// A task started a thread of the operating system, which the seed does not control. Detected only with the feature
    /// `intercept`.
    #[error("the program started a thread in {site}, and the seed does not control when this thread runs")]
    EscapedThread {
        /// The call site where the thread was started.
        site: String,
    },
    /// A second run with the same seed and decisions differed from the first.
    #[error(transparent)]
    Divergence(#[from] Box<Divergence>),
}

impl Failure {
    /// A short name for the kind of failure. For a failed check, the name of the check.
    pub fn kind(&self) -> &str {
        match self {
            Self::Panic(_) => "panic",
            Self::SetupPanic { .. } => "setup panic",
            Self::Error { .. } => "error",
            Self::Check { name, .. } => name,
            Self::Deadlock { .. } => "deadlock",
            Self::Deadline { .. } => "deadline",
            Self::TooManyEvents { .. } => "too many events",
            Self::Spinning { .. } => "spinning",
            Self::ForeignWake { .. } => "foreign wake",
            Self::EscapedThread { .. } => "thread",
            Self::Divergence(_) => "divergence",
        }
    }
}

/// A task that panicked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskPanic {
    /// The task's number.
    pub task: TaskId,
    /// The task's name.
    pub name: String,
    /// The node on which the task ran. `None` for a task of the test itself.
    pub node: Option<NodeId>,
    /// The panic's message.
    pub message: String,
    /// The file, line and column of the panic. `None` if the program drove the world itself, without a runner such as
    /// [`check`](crate::check).
    pub location: Option<String>,
}

/// An unfinished task, and the events that it is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskState {
    /// The task's number.
    pub task: TaskId,
    /// The task's name.
    pub name: String,
    /// The number and name of the task's node. `None` for a task of the test itself.
    pub node: Option<(NodeId, String)>,
    /// The file, line and column where the task was spawned.
    pub spawned_at: String,
    /// Number of times the task was polled.
    pub polls: u64,
    /// The simulated events that the task waits for. Empty if the task waits for something in the program, such as a
    /// channel.
    pub waits: Vec<String>,
    /// The last error that a program on the node handled itself. Only the node's first task has it.
    pub(crate) last_error: Option<String>,
    /// One sentence per server that has ended, and so has no task to list. Only the last task of a list has them.
    pub(crate) ended_servers: Vec<String>,
}

/// Formats as one line: the task, where it was spawned, and what it waits for.
impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.task, self.name)?;
        if let Some((_, node)) = &self.node {
            write!(f, " of {node}")?;
        }
        write!(f, ", started at {}, polled {} times, waits for ", self.spawned_at, self.polls)?;
        match &self.waits[..] {
            [] => f.write_str("something in the program, such as a channel")?,
            waits => f.write_str(&waits.join(" or "))?,
        }
        self.last_error.as_ref().map_or(Ok(()), |error| write!(f, "; last error: {}", escaped(error)))
    }
}

impl fmt::Display for TaskPanic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?} panicked", self.task, self.name)?;
        if let Some(location) = &self.location {
            write!(f, " at {location}")?;
        }
        write!(f, ": {}", self.message)
    }
}

/// `text` as one line. Control characters are escaped, because they could change the terminal.
pub(crate) fn escaped(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

struct Lines<'a>(&'a [TaskState]);

impl fmt::Display for Lines<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, task) in self.0.iter().enumerate() {
            let end = if index + 1 < self.0.len() { "\n" } else { "" };
            write!(f, "  {task}{end}")?;
            task.ended_servers.iter().try_for_each(|line| write!(f, "\n  {line}"))?;
        }
        Ok(())
    }
}
