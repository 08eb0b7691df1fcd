//! Leases with fencing tokens, and the writes that they guard.

mod check;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that the tokens of each lease rise, and that its resource refuses a write with an outdated token.
///
/// | [`Anomaly`](crate::Anomaly), the gravest first | Meaning |
/// |---|---|
/// | `Stale` | A write is confirmed, although a write with a higher token was confirmed before it began. |
/// | `Duplicated` | Two grants have one token, and do not name the same holder. |
/// | `Reordered` | A grant has a lower token than one that was confirmed before it began. |
/// | `Invented` | A write is confirmed before any acquisition began that may have got its token. |
///
/// A lease may expire at any time, so two clients may both believe that they hold it. An old token may write until a newer
/// one has written. Each lease is checked alone. An acquisition with an unknown outcome may have got any token.
///
/// One lease needs a grant after a grant, and a write after a write; otherwise the result is [`CheckError::Incomplete`].
/// The time is O(n log n) for n calls.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, LeaseOperation, LeaseOutcome, Leases, Recording};
///
/// let mut recording = Recording::new();
/// for (client, token) in [(0, 33), (1, 34)] {
///     let acquire = recording.invoke(client, LeaseOperation::Acquire { lease: "file", holder: None });
///     recording.answer(acquire, Answer::Done(LeaseOutcome::Granted(token)));
/// }
/// // Client 0 was paused, and writes last.
/// for (client, token) in [(1, 34), (0, 33)] {
///     let write = recording.invoke(client, LeaseOperation::Write { lease: "file", token });
///     recording.answer(write, Answer::Done(LeaseOutcome::Written));
/// }
///
/// assert_eq!(Leases::new().check(&recording).unwrap_err().anomalies(), [Anomaly::Stale]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Leases<N = u64>(PhantomData<fn() -> N>);

/// An operation on [`Leases`]. `N` is the name of a lease or a holder. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum LeaseOperation<N = u64> {
    /// Takes or renews a lease. The answer is a refusal if another client holds it.
    Acquire {
        /// The lease to take.
        lease: N,
        /// A holder with a name may get its token again, as in a renewal. Without one, each grant needs a new token.
        holder: Option<N>,
    },
    /// Changes the resource that a lease guards. The answer is a refusal if the resource rejects the token.
    Write {
        /// The lease that guards the resource.
        lease: N,
        /// The token of the writer's grant.
        token: u64,
    },
}

/// The outcome of a [`LeaseOperation`]. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum LeaseOutcome {
    /// The outcome of an acquisition: its fencing token.
    Granted(u64),
    /// The outcome of a write.
    Written,
}

impl<N> Leases<N> {
    /// Creates the checker. The tokens of a lease may begin at any number, and may have gaps.
    pub const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<N> Default for Leases<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl<N: Clone + Ord + fmt::Debug> Checker for Leases<N> {
    type Operation = LeaseOperation<N>;
    type Outcome = LeaseOutcome;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check::check(recording)
    }
}
