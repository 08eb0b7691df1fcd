//! The sequential behaviour of objects.

use std::fmt;
use std::marker::PhantomData;

/// The sequential specification of an object: its behaviour if its operations run one at a time. A
/// [`History`](crate::History) compares the outcomes of concurrent calls with this behaviour.
pub trait Specification {
    /// State of the object. Equal states behave alike.
    type State: Clone + Ord + fmt::Debug;
    /// An operation with its arguments.
    type Operation: Clone + fmt::Debug;
    /// The result of an operation.
    type Outcome: Clone + fmt::Debug;

    /// The initial state.
    fn initial(&self) -> Self::State;

    /// Returns the state after `operation` in `state`, or `None` if the operation cannot have this `outcome`. If
    /// `outcome` is `None`, the outcome is unknown, and any outcome is possible.
    fn step(
        &self,
        state: &Self::State,
        operation: &Self::Operation,
        outcome: Option<&Self::Outcome>,
    ) -> Option<Self::State>;

    /// Whether an operation with this outcome never changes the state. The search does not branch on such operations,
    /// so it is much shorter. `false` is always safe; a wrong `true` can cause a wrong verdict.
    fn is_read(&self, operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> bool;

    /// Describes a call to a [`Register`], for which there are faster algorithms.
    #[doc(hidden)]
    fn access<'a>(
        &self,
        _operation: &'a Self::Operation,
        _outcome: Option<&'a Self::Outcome>,
    ) -> Option<Access<&'a Self::State>> {
        None
    }
}

/// The meaning of a call to a register, if the call takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(unnameable_types, reason = "only `Register` may implement `Specification::access`")]
pub enum Access<V> {
    /// The call neither changes nor observes the value.
    Nothing,
    /// The register holds this value.
    Read(V),
    /// The register does not hold this value.
    Mismatch(V),
    /// The register is set to this value.
    Write(V),
    /// The register holds the first value, and is set to the second one, which differs.
    Swap(V, V),
}

/// A register that holds one value or none, like a key of a key-value store.
#[derive(Clone, Copy, Debug)]
pub struct Register<V>(PhantomData<fn() -> V>);

impl<V> Register<V> {
    /// Creates the specification of a register that is initially empty.
    pub const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<V> Default for Register<V> {
    fn default() -> Self {
        Self::new()
    }
}

/// An operation on a [`Register`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum RegisterOperation<V> {
    /// Reads the register's value.
    Read,
    /// Sets the register's value. `None` removes the value.
    Write(Option<V>),
    /// Sets the register's value to `new` if the current value is `expected`.
    CompareAndSet {
        /// The value that the register must have; `None` for an empty register.
        expected: Option<V>,
        /// The new value; `None` empties the register.
        new: Option<V>,
    },
}

/// The outcome of a [`RegisterOperation`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum RegisterOutcome<V> {
    /// The register's value: the outcome of a read.
    Value(Option<V>),
    /// Success: the outcome of a write, and of a compare-and-set that found the expected value.
    Done,
    /// The outcome of a compare-and-set that did not find the expected value. The register did not change.
    Mismatch,
}

impl<V: Clone + Ord + fmt::Debug> Specification for Register<V> {
    type State = Option<V>;
    type Operation = RegisterOperation<V>;
    type Outcome = RegisterOutcome<V>;

    fn initial(&self) -> Option<V> {
        None
    }

    fn step(
        &self,
        state: &Option<V>,
        operation: &RegisterOperation<V>,
        outcome: Option<&RegisterOutcome<V>>,
    ) -> Option<Option<V>> {
        let (new, expected) = match operation {
            RegisterOperation::Read => (state, RegisterOutcome::Value(state.clone())),
            RegisterOperation::Write(new) => (new, RegisterOutcome::Done),
            RegisterOperation::CompareAndSet { expected, new } if expected == state => {
                (new, RegisterOutcome::Done)
            }
            RegisterOperation::CompareAndSet { .. } => (state, RegisterOutcome::Mismatch),
        };
        outcome.is_none_or(|outcome| *outcome == expected).then(|| new.clone())
    }

    fn is_read(&self, operation: &RegisterOperation<V>, outcome: Option<&RegisterOutcome<V>>) -> bool {
        matches!(operation, RegisterOperation::Read) || matches!(outcome, Some(RegisterOutcome::Mismatch))
    }

    /// Returns `None` if the outcome is that of another operation.
    fn access<'a>(
        &self,
        operation: &'a RegisterOperation<V>,
        outcome: Option<&'a RegisterOutcome<V>>,
    ) -> Option<Access<&'a Option<V>>> {
        use RegisterOperation::{CompareAndSet, Read, Write};
        use RegisterOutcome::{Done, Mismatch, Value};
        Some(match (operation, outcome) {
            (Read, Some(Value(value))) => Access::Read(value),
            (Write(new), None | Some(Done)) => Access::Write(new),
            (CompareAndSet { expected, new }, None | Some(Done)) if expected != new => {
                Access::Swap(expected, new)
            }
            (CompareAndSet { expected, .. }, Some(Done)) => Access::Read(expected),
            (CompareAndSet { expected, .. }, Some(Mismatch)) => Access::Mismatch(expected),
            (Read | CompareAndSet { .. }, None) => Access::Nothing,
            _ => return None,
        })
    }
}
