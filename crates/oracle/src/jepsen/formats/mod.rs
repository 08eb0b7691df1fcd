//! The `f` and `value` of each checker's operations: one file per checker.

mod bank;
mod leases;
mod log;
mod queue;
mod registers;
mod sessions;
mod set;
mod transactions;

use crate::checkers::Checker;

/// The `error` of a failed call that found another value than it expected.
pub(super) const MISMATCH: &str = "mismatch";

/// A checker whose recordings can be read and written in Jepsen's history [format](super). This trait is
/// sealed.
///
/// Each checker of this crate implements it, if its keys and values implement serde's `Serialize` and `DeserializeOwned`.
pub trait Format: Checker + Codec {}

/// Converts between operations and the JSON text of `value`. An error is the reason for the user.
#[expect(unnameable_types, reason = "seals `Format`")]
pub trait Codec: Checker {
    /// The known values of `f`.
    const FUNCTIONS: &[&str];
    /// Whether a verdict depends on the clients. The field `session` then names them.
    const HAS_SESSIONS: bool = false;

    fn function(operation: &Self::Operation) -> &'static str;

    /// Parses the arguments of an invocation or a completion, and ignores results. `f` is one of `FUNCTIONS`.
    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String>;

    /// Parses the results of a completion of the type `ok`.
    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String>;

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String>;

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool;

    /// The outcome of a failure with [`MISMATCH`], if the operation has one.
    fn mismatch(_: &Self::Operation) -> Option<Self::Outcome> {
        None
    }

    fn is_mismatch(_: &Self::Operation, _: &Self::Outcome) -> bool {
        false
    }
}

fn wrong_outcome() -> Result<String, String> {
    Err("the outcome is that of another operation".to_owned())
}
