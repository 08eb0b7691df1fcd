//! The last line of a replay, and its exit code.

use samestep_sim::command::Recheck;

use crate::report::INCONCLUSIVE;
use crate::terminal::{counted, print};

/// A later variant is worse. Each text continues the line.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Passed(String),
    /// No run has failed, but an unchanged bug could have given the same result.
    NotConfirmed(String),
    Inconclusive(String),
    Failed(String),
}

impl Verdict {
    /// Prints the line, and returns the exit code.
    pub(crate) fn conclude(self) -> u8 {
        let (word, text, code) = match self {
            Self::Passed(text) => ("PASSED", text, 0),
            Self::NotConfirmed(text) => ("NOT CONFIRMED", text, INCONCLUSIVE),
            Self::Inconclusive(text) => ("INCONCLUSIVE", text, INCONCLUSIVE),
            Self::Failed(text) => ("FAILED", text, 1),
        };
        print(&format!("{word}: {text}"));
        code
    }
}

/// The verdict of a replay in which no run fails.
pub(super) fn verdict_of_pass(recheck: &Recheck) -> Verdict {
    let runs = counted(recheck.runs, "similar run");
    if recheck.is_back {
        Verdict::NotConfirmed("the saved failure is still there, as a known one".to_owned())
    } else if recheck.is_enough() {
        Verdict::Passed(format!(
            "an unchanged bug would probably have failed one of {runs}. A rarer bug can remain"
        ))
    } else {
        Verdict::NotConfirmed(format!("an unchanged bug could have passed these {runs} too"))
    }
}
