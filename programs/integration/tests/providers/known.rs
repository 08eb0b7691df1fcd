//! The table of known differences between an implementation and tokio-providers on Linux.

use std::fmt::{self, Debug, Display};

use crate::Subject::{self, Memory, Ring, Sim, Threads};

/// A step at which two runs of a program differ.
pub(crate) struct Difference {
    subject: Subject,
    /// The earlier steps, each with its result.
    before: Vec<String>,
    step: String,
    linux: String,
    found: String,
}

impl Difference {
    /// Returns the first difference that the table does not know.
    pub(crate) fn of(
        subject: Subject,
        steps: &[impl Debug],
        linux: &[String],
        found: &[String],
    ) -> Option<Self> {
        for index in (0..steps.len()).filter(|index| linux[*index] != found[*index]) {
            let before =
                steps.iter().zip(linux).take(index).map(|(step, result)| format!("{step:?}: {result}"));
            let (step, linux, found) =
                (format!("{:?}", steps[index]), linux[index].clone(), found[index].clone());
            let difference = Self { subject, before: before.collect(), step, linux, found };
            match KNOWN.iter().find(|known| known.subjects.contains(&subject) && (known.applies)(&difference))
            {
                Some(Known { states: States::Agree, .. }) => {}
                Some(Known { states: States::Differ, .. }) => return None,
                None => return Some(difference),
            }
        }
        None
    }

    fn is(&self, call: &str) -> bool {
        self.step.split(['(', ' ']).next() == Some(call)
    }

    fn follows(&self, call: &str) -> bool {
        self.before.iter().any(|step| step.split(['(', ' ']).next() == Some(call))
    }

    fn both_fail(&self) -> bool {
        self.linux.starts_with("error") && self.found.starts_with("error")
    }

    fn has(&self, linux: &str, found: &str) -> bool {
        self.linux.ends_with(linux) && self.found.ends_with(found)
    }
}

impl Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { subject, before, step, linux, found } = self;
        write!(f, "after {before:#?}, {step} gives `{linux}` on Linux, and `{found}` on {subject:?}")
    }
}

struct Known {
    subjects: &'static [Subject],
    states: States,
    applies: fn(&Difference) -> bool,
}

/// Whether the later steps of the program can still be compared.
enum States {
    Agree,
    Differ,
}

const KNOWN: &[Known] = &[
    // The traits name no kind of error for a handle that was closed through its clone.
    Known {
        subjects: &[Sim, Memory, Ring, Threads],
        states: States::Agree,
        applies: |it| it.follows("Close") && it.both_fail() && it.found.ends_with("NotConnected"),
    },
    // `close(2)` succeeds after a reset. Only tokio-providers also asks the socket for its last error.
    Known {
        subjects: &[Sim, Memory, Ring, Threads],
        states: States::Agree,
        applies: |it| it.is("Close") && (it.has("ConnectionReset", "()") || it.has("BrokenPipe", "()")),
    },
    // A path has several defects, or names the root. Linux reports another of them first.
    Known {
        subjects: &[Sim, Memory],
        states: States::Agree,
        applies: |it| {
            it.both_fail() && (it.is("Rename") || it.is("CreateDirAll") || it.step == r#"RemoveDir("")"#)
        },
    },
    // Rust has no kind of error for `EAFNOSUPPORT`.
    Known {
        subjects: &[Memory],
        states: States::Agree,
        applies: |it| it.is("Send") && it.has("Uncategorized", "InvalidInput"),
    },
    // Linux reports a reset to one call. In uring-rt, that can be a receive which stays in the kernel between reads.
    Known {
        subjects: &[Ring, Threads],
        states: States::Differ,
        applies: |it| it.is("Write") && it.has("ConnectionReset", "BrokenPipe"),
    },
    // For the same reason, a read after the close of a clone still returns what uring-rt had received before.
    Known {
        subjects: &[Ring, Threads],
        states: States::Agree,
        applies: |it| {
            it.follows("Close") && it.step.starts_with("Read") && it.linux.ends_with("NotConnected")
        },
    },
    // If uring-rt has read ahead and taken the unread bytes, the close of its socket sends no reset. A reset on purpose would discard
    // the socket's own unsent bytes.
    Known {
        subjects: &[Ring, Threads],
        states: States::Differ,
        applies: |it| {
            (it.follows("ReadOneByte") || it.follows("ReadAll"))
                && (it.follows("Close") || it.follows("Drop"))
                && (it.has("BrokenPipe", "()")
                    || it.linux.contains("ConnectionReset")
                    || it.has("NotConnected", "()"))
        },
    },
    // The remaining differences stay because saved runs of sim must repeat.
    // A reset discards unread bytes, as it may when they are still in flight. Each later call reports it.
    Known {
        subjects: &[Sim],
        states: States::Differ,
        applies: |it| {
            it.found.ends_with("ConnectionReset") || it.is("Shutdown") && it.has("()", "BrokenPipe")
        },
    },
    // A UDP socket can send to an address of the other family.
    Known {
        subjects: &[Sim],
        states: States::Differ,
        applies: |it| it.is("Send") && (it.has("Uncategorized", "4") || it.has("NetworkUnreachable", "4")),
    },
    // A file cannot be closed twice.
    Known {
        subjects: &[Sim],
        states: States::Agree,
        applies: |it| it.is("Close") && it.has("()", "NotConnected"),
    },
];
