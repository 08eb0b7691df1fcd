//! The checkers of the history that executables record.

mod merge;

use std::cell::LazyCell;
use std::rc::Rc;
use std::str::FromStr;

use samestep_oracle::jepsen::{self, Format, ReadError, Scalar};
use samestep_oracle::{Bank, CheckError, Isolation, Log, Registers, Set, Transactions};
use samestep_provider_traits::simulator::{self, HistoryLine};
use samestep_sim::Test;

/// Judges the history that executables write to the file in `$SAMESTEP_HISTORY`, as [Jepsen's JSON lines](jepsen).
///
/// | Name | Checker |
/// |---|---|
/// | `register`, `registers` | [`Registers`], without and with keys |
/// | `set` | [`Set`] |
/// | `log` | [`Log`] |
/// | `bank=TOTAL` | [`Bank`] with this sum of balances |
/// | `read-committed`, `snapshot`, `strong-snapshot`, `serializable`, `strict-serializable` | [`Transactions`] |
///
/// ```
/// use samestep_workloads::Checker;
///
/// fn define(test: &mut samestep_sim::Test) {
///     "bank=100".parse::<Checker>().unwrap().judge(test);
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Checker(Kind);

/// A text is not the name of a [`Checker`]. The message lists the names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} is no checker: use {}, or bank=TOTAL with an integer", NAMES.map(|(name, _)| name).join(", "))]
pub struct ParseCheckerError {
    name: String,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Register,
    Registers,
    Set,
    Log,
    Bank(i64),
    Transactions(Isolation),
}

/// The name of the check that fails, and its message.
type Refusal = (&'static str, String);

impl Checker {
    /// Adds the check of the history to the end of each run, after those of [`Test::finally`].
    ///
    /// The history has the lines of all processes and nodes, in the order of their writes. A call whose process has
    /// crashed is unknown, as after `info`. The run also fails if the history is malformed or empty, or lacks the
    /// confirmed calls that could show a violation.
    pub fn judge(&self, test: &mut Test) {
        let kind = self.0;
        let verdict = Rc::new(LazyCell::new(move || {
            kind.check(&simulator::current().map(|simulator| simulator.judge_history()).unwrap_or_default())
        }));
        // Shrinking keeps the name of a check, so a violation cannot shrink to a lack of evidence.
        for name in [WELL_FORMED, CONCLUSIVE, CONSISTENT] {
            let verdict = Rc::clone(&verdict);
            test.at_end(name, move |_| match &**verdict {
                // A report indents only the first line of a failure.
                Err((failed, message)) if *failed == name => Err(message.replace('\n', "\n    ")),
                _ => Ok(()),
            });
        }
    }
}

impl FromStr for Checker {
    type Err = ParseCheckerError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let bank = || name.strip_prefix("bank=")?.parse().ok().map(Kind::Bank);
        let kind = NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, kind)| kind);
        kind.or_else(bank).map(Self).ok_or_else(|| ParseCheckerError { name: name.to_owned() })
    }
}

impl Kind {
    fn check(self, lines: &[HistoryLine]) -> Result<(), Refusal> {
        match self {
            Self::Register => check(&Registers::<(), Scalar>::new(), lines),
            Self::Registers => check(&Registers::<Scalar, Scalar>::new(), lines),
            Self::Set => check(&Set::<Scalar>::new(), lines),
            Self::Log => check(&Log::<Scalar>::new(), lines),
            Self::Bank(total) => check(&Bank::<Scalar>::new(total), lines),
            Self::Transactions(isolation) => check(&Transactions::<Scalar, Scalar>::new(isolation), lines),
        }
    }
}

fn check(checker: &impl Format, lines: &[HistoryLine]) -> Result<(), Refusal> {
    let recording = jepsen::read(checker, &merge::merge(lines)[..])
        .map_err(|error| (WELL_FORMED, with_line(&error, lines)))?;
    if recording.calls().is_empty() {
        return Err((
            CONCLUSIVE,
            "the history is empty: append each call to the file in $SAMESTEP_HISTORY".to_owned(),
        ));
    }
    checker.check(&recording).map_err(|error| match error {
        CheckError::Violated(_) => (CONSISTENT, error.to_string()),
        CheckError::Malformed { .. } => (WELL_FORMED, error.to_string()),
        _ => (CONCLUSIVE, error.to_string()),
    })
}

/// Quotes the line of an error, because no file has it.
fn with_line(error: &ReadError, lines: &[HistoryLine]) -> String {
    if let ReadError::Malformed { line, .. } = error
        && let Some((_, line)) = (1..).zip(lines).find(|(number, _)| number == line)
    {
        let text = String::from_utf8_lossy(&line.text[..line.text.len().min(SHOWN_BYTES_MAX)]);
        return format!("{error}\nThe line is {text:?}.");
    }
    error.to_string()
}

const NAMES: [(&str, Kind); 9] = [
    ("register", Kind::Register),
    ("registers", Kind::Registers),
    ("set", Kind::Set),
    ("log", Kind::Log),
    ("read-committed", Kind::Transactions(Isolation::ReadCommitted)),
    ("snapshot", Kind::Transactions(Isolation::Snapshot)),
    ("strong-snapshot", Kind::Transactions(Isolation::StrongSnapshot)),
    ("serializable", Kind::Transactions(Isolation::Serializable)),
    ("strict-serializable", Kind::Transactions(Isolation::StrictSerializable)),
];
const WELL_FORMED: &str = "format of the history";
const CONCLUSIVE: &str = "evidence in the history";
const CONSISTENT: &str = "consistency of the history";
const SHOWN_BYTES_MAX: usize = 400;
