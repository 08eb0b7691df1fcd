//! The result of a search, as data and as text.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The confirmed causes of a program's nondeterminism.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// The independent causes. A cause has several sources if the output changes only when all of them vary.
    pub causes: Vec<Vec<Source>>,
    /// Number of experiments.
    pub run_count: u32,
    /// Whether a limit ended the search, so that there may be further causes.
    pub is_cut_short: bool,
}

/// A source of nondeterminism.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The kind of value.
    pub kind: Kind,
    /// The innermost frames in the user's code. The first one makes the call. It is empty if no call is known.
    pub frames: Vec<Frame>,
    /// One frame for each dependency between the user's code and the source, innermost first.
    pub dependencies: Vec<Frame>,
    /// Whether other calls depend on the value of this one.
    pub sharing: Sharing,
}

/// A kind of value that differs between runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The keys of a `RandomState`.
    HashSeed,
    /// Bytes from the operating system.
    RandomBytes,
    /// A thread-local generator of a dependency.
    Generator,
    /// A reading of any clock.
    Clock,
    /// The environment variable with this name.
    Variable(String),
    /// The CPU affinity.
    CpuCount,
    /// The order of a directory's entries.
    DirectoryOrder,
    /// The id of the process.
    ProcessId,
    /// The addresses of the heap, the stack or the executable.
    Addresses,
    /// The output varies with all other sources fixed, and the program starts threads.
    ThreadRace,
    /// The output varies with all other sources fixed, and the program starts no thread.
    Unknown,
}

/// The other calls that depend on the value of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sharing {
    /// The value belongs to this call.
    None,
    /// A dependency stores the value at its first use, for the whole process.
    Process,
    /// The value seeds a generator that all calls of a thread share, so the call that matters is unknown.
    Thread,
}

/// A function on a call stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    /// The name, without generic arguments.
    pub function: String,
    /// The file and the line, if the executable has debug information for the function. A file in the user's code is
    /// relative to its root, and a downloaded file begins with the directory of its package.
    pub line: Option<(String, u32)>,
}

impl Findings {
    /// All sources of all causes.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        self.causes.iter().flatten()
    }

    /// Whether an unoptimized build with debug information would locate a source better.
    pub fn needs_debug_build(&self) -> bool {
        self.sources().any(|source| source.kind.is_call() && !source.is_located())
    }

    /// The lines of a report, without indentation. They are empty if there is no cause.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for cause in &self.causes {
            for (index, source) in cause.iter().enumerate() {
                source.write(if index == 0 { "source" } else { "only together with" }, &mut lines);
            }
        }
        if self.sources().any(|source| source.kind.is_call()) {
            lines.push(format!("confirmed with all other sources fixed, in {} runs", self.run_count));
        }
        if self.is_cut_short && !lines.is_empty() {
            lines.push("the search reached its limit, so check again after you have fixed these".to_owned());
        }
        lines
    }
}

impl Source {
    /// A source without a call.
    pub(crate) fn class(kind: Kind) -> Self {
        Self { kind, frames: Vec::new(), dependencies: Vec::new(), sharing: Sharing::None }
    }

    /// Whether a user would see both sources as the same call.
    pub(crate) fn is_same_call(&self, other: &Self) -> bool {
        let place = |source: &Self| {
            let frame = source.frames.first()?.clone();
            Some(frame.line.ok_or(frame.function))
        };
        self.kind == other.kind && place(self) == place(other)
    }

    /// A frame without a line may belong to the user's code, even if it is listed as a dependency.
    fn is_located(&self) -> bool {
        !self.frames.is_empty()
            && self.frames.iter().take(1).chain(&self.dependencies).all(|it| it.line.is_some())
    }

    fn write(&self, label: &str, lines: &mut Vec<String>) {
        let Self { kind, frames, dependencies, sharing } = self;
        let Some((first, callers)) = frames.split_first() else {
            return lines.push(format!("{label}: {kind}{}", kind.explanation()));
        };
        lines.push(format!("{label}: {kind}, {first}"));
        lines.extend(dependencies.iter().rev().map(|frame| format!("  through the call {frame}")));
        lines.extend(callers.iter().map(|frame| format!("  called {frame}")));
        if *sharing == Sharing::Process {
            lines.push(
                "  this is the first use: later calls share the value, and may cause the difference"
                    .to_owned(),
            );
        }
    }
}

impl Kind {
    /// Whether single calls obtain such values.
    pub fn is_call(&self) -> bool {
        !matches!(self, Self::Addresses | Self::ThreadRace | Self::Unknown)
    }

    /// The text that replaces a call.
    fn explanation(&self) -> &'static str {
        match self {
            Self::Addresses => ": look for a printed pointer, or for an order or a hash that depends on one",
            Self::ThreadRace => {
                ": the runs differ with all other sources fixed. A value from a file, a socket or a child process would look the same"
            }
            Self::Unknown => {
                ": look for a file's time or inode number, a child process, a socket or a CPU counter"
            }
            _ => ": an unoptimized build with debug information shows the line",
        }
    }
}

/// The words that follow "differs with".
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HashSeed => "the seed of a hash map",
            Self::RandomBytes => "random bytes",
            Self::Generator => "a random number generator",
            Self::Clock => "a clock",
            Self::Variable(name) => return write!(f, "the environment variable {name}"),
            Self::CpuCount => "the number of CPUs",
            Self::DirectoryOrder => "the order of a directory listing",
            Self::ProcessId => "the process id",
            Self::Addresses => "memory addresses",
            Self::ThreadRace => "a race between threads",
            Self::Unknown => "a value that the search cannot control",
        })
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.line {
            Some((file, line)) => write!(f, "at {file}:{line} in {}", self.function),
            None => write!(f, "in {}", self.function),
        }
    }
}
