//! A set of unique elements.

mod check;
mod lifetime;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that a set retains its elements. A recording passes if and only if the calls are linearizable for
/// each element separately.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Lost` | The last read lacks an element that was confirmed or read before, and no remove accounts for it. |
/// | `Resurrected` | The last read returns an element whose removal was confirmed or read before. |
/// | `Invented` | A read returns an element whose add is missing, was refused, or began after the read. |
/// | `Duplicated` | A read returns an element twice. |
/// | `Stale` | An earlier read misses an add or a remove that was confirmed or read before it began. |
///
/// The last read is the confirmed read that began last. At least one add must be confirmed, and the last read
/// must begin after all confirmed changes; otherwise the result is [`CheckError::Incomplete`]. The check
/// takes O(n log n) time for n calls and returned elements.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, Recording, Set, SetOperation, SetOutcome};
///
/// let mut recording = Recording::new();
/// let add = recording.invoke(0, SetOperation::Add(17));
/// recording.answer(add, Answer::Done(SetOutcome::Changed));
/// let read = recording.invoke(1, SetOperation::Read);
/// recording.answer(read, Answer::Done(SetOutcome::Elements(vec![])));
///
/// let error = Set::new().check(&recording).unwrap_err();
/// assert_eq!(error.anomalies(), [Anomaly::Lost]);
/// assert!(error.to_string().starts_with("confirmed adds are lost: 1 of 1 (17)"));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Set<E = u64> {
    allows_stale_reads: bool,
    element: PhantomData<fn() -> E>,
}

/// An operation on a [`Set`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SetOperation<E = u64> {
    /// Adds an element that no other call adds, unless that call is refused.
    Add(E),
    /// Removes an element, if it is present.
    Remove(E),
    /// Reads all elements.
    Read,
}

/// The outcome of a [`SetOperation`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SetOutcome<E = u64> {
    /// The outcome of an add or a remove.
    Changed,
    /// The outcome of a read: all elements, in any order.
    Elements(Vec<E>),
}

impl<E> Set<E> {
    /// Creates the checker of a set that is initially empty.
    pub const fn new() -> Self {
        Self { allows_stale_reads: false, element: PhantomData }
    }

    /// Accepts stale reads. The last read must still be current.
    pub const fn allow_stale_reads(mut self) -> Self {
        self.allows_stale_reads = true;
        self
    }
}

impl<E> Default for Set<E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<E: Clone + Ord + fmt::Debug> Checker for Set<E> {
    type Operation = SetOperation<E>;
    type Outcome = SetOutcome<E>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check::check(recording, self.allows_stale_reads)
    }
}
