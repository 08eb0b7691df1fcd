//! Keeps secrets out of the failures of a run. Reports cut and escape their messages, after which a mask could miss one.

use samestep_secrets::mask;

use crate::failure::{Failure, TaskPanic};

impl Failure {
    /// The other kinds have a program's text only in later lines, which reports mask as a whole.
    pub(crate) fn masked(&self) -> Self {
        match self {
            Self::Panic(panic) => Self::Panic(TaskPanic { message: mask(&panic.message), ..panic.clone() }),
            Self::SetupPanic { message } => Self::SetupPanic { message: mask(message) },
            Self::Error { message } => Self::Error { message: mask(message) },
            Self::Check { name, message } => Self::Check { name: name.clone(), message: mask(message) },
            other => other.clone(),
        }
    }
}
