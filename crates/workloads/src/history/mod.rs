//! The checkers of the history that executables record.

mod kind;
mod merge;
mod parts;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::str::FromStr;

use samestep_provider_traits::simulator;
use samestep_sim::Test;

use self::kind::Kind;
use self::parts::{Finding, Part, Parts};

/// Judges the history that executables write to the file in `$SAMESTEP_HISTORY`, as
/// [Jepsen's JSON lines](samestep_oracle::jepsen).
///
/// | Name | Checker | [Options](Self::with_option) |
/// |---|---|---|
/// | `register`, `registers` | [`Registers`](samestep_oracle::Registers), without and with keys | |
/// | `set` | [`Set`](samestep_oracle::Set) | `allow_stale_reads` |
/// | `log` | [`Log`](samestep_oracle::Log) | `allow_stale_reads`, `allow_duplicates` |
/// | `queue` | [`Queue`](samestep_oracle::Queue) | `forbid_duplicates` |
/// | `sessions` | [`Sessions`](samestep_oracle::Sessions), with keys | |
/// | `leases` | [`Leases`](samestep_oracle::Leases) | |
/// | `bank=TOTAL` | [`Bank`](samestep_oracle::Bank) with this sum of balances | `allow_negative_balances` |
/// | `read-committed`, `snapshot`, `strong-snapshot`, `serializable`, `strict-serializable` | [`Transactions`](samestep_oracle::Transactions) | `allow_stale_reads` |
///
/// The checkers of transactions [require durability](samestep_oracle::Transactions::require_durability), unless
/// `allow_stale_reads` is on.
///
/// ```
/// use samestep_workloads::Checker;
///
/// fn define(test: &mut samestep_sim::Test) {
///     let bank: Checker = "bank=100".parse().unwrap();
///     bank.with_option("allow_negative_balances").unwrap().judge(test);
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checker {
    kind: Kind,
    options: BTreeSet<&'static str>,
}

/// A text is not the name of a [`Checker`], or of one of its options. The message lists the names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ParseCheckerError {
    message: String,
}

impl Checker {
    /// The name, without the total of a bank.
    pub fn name(&self) -> &'static str {
        self.kind.name()
    }

    /// Turns on an option. Most have the name and the effect of a method of the checker in `samestep-oracle`.
    pub fn with_option(mut self, option: &str) -> Result<Self, ParseCheckerError> {
        let (name, known) = (self.kind.name(), self.kind.options());
        let Some(option) = known.iter().find(|known| **known == option) else {
            let message = match known {
                _ if option == "require_durability" => format!("{option:?} is the default: remove it"),
                [] => format!("{name} has no options: remove {option:?}"),
                _ => format!("{option:?} is no option of {name}: use {}", known.join(" or ")),
            };
            return Err(ParseCheckerError { message });
        };
        self.options.insert(option);
        Ok(self)
    }

    /// Adds the check of the history to the end of each run, after those of [`Test::finally`].
    ///
    /// The history has the lines of all processes and nodes, in the order of their writes. A call whose process has
    /// crashed is unknown, as after `info`. The run also fails if the history is malformed or empty, or lacks the
    /// confirmed calls that could show a violation. The directory of each failure has the history as `history.jsonl`.
    ///
    /// A call without a `session` shares its session only with the calls of the same program and the same `process`. So
    /// a restart begins a new session.
    pub fn judge(&self, test: &mut Test) {
        add_checks(vec![self.part(None)], test);
    }

    /// As [`Self::judge`], for a history whose lines each name one of `parts` in their field `part`.
    ///
    /// Each checker judges the lines of its part as a history of their own, which a failure's directory has as
    /// `history-PART.jsonl`. The run fails if a line belongs to no part, or if a part has no call.
    ///
    /// # Panics
    ///
    /// If `parts` is empty.
    pub fn judge_parts(parts: &BTreeMap<String, Self>, test: &mut Test) {
        assert!(!parts.is_empty(), "a history needs at least one part");
        add_checks(parts.iter().map(|(name, checker)| checker.part(Some(name.clone()))).collect(), test);
    }

    fn part(&self, name: Option<String>) -> Part {
        Part {
            name,
            has_sessions: self.kind == Kind::Sessions,
            can_waive_durability: self.kind.can_waive_durability(&self.options),
            oracle: self.kind.oracle(&self.options),
        }
    }
}

impl FromStr for Checker {
    type Err = ParseCheckerError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let kind = Kind::parse(name).map_err(|message| ParseCheckerError { message })?;
        Ok(Self { kind, options: BTreeSet::new() })
    }
}

fn add_checks(parts: Vec<Part>, test: &mut Test) {
    let parts = Rc::new(Parts(parts));
    let names = parts.check_names();
    let for_files = Rc::clone(&parts);
    test.save_history(move |lines| for_files.files(lines));
    let findings: Rc<LazyCell<Vec<Finding>, _>> = Rc::new(LazyCell::new(move || {
        parts.check(&simulator::current().map_or_default(|simulator| simulator.judge_history()))
    }));
    // Shrinking keeps the name of a check, so a violation cannot shrink to a lack of evidence, or to another part.
    for name in names {
        let findings = Rc::clone(&findings);
        test.defects_at_end(name.clone(), move || {
            findings.iter().filter(|(check, _)| *check == name).map(|(_, defect)| defect.clone()).collect()
        });
    }
}
