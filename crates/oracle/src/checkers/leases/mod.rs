//! Leases with fencing tokens, and the writes that they guard.

mod check;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that the fencing tokens of each lease increase, and that the guarded resource rejects a write with
/// a stale token.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Stale` | A write is confirmed, although a write with a higher token was confirmed before it began. |
/// | `Duplicated` | Two grants return the same token, and do not name the same holder. |
/// | `Reordered` | A grant returns a lower token than a grant that was confirmed before it began. |
/// | `Invented` | A write is confirmed before the start of every acquisition that could have obtained its token. |
///
/// A lease may expire at any time, so two clients may both believe that they hold it. A write with an old
/// token is valid until a write with a newer token succeeds. Each lease is checked independently. An
/// acquisition with an unknown outcome may have obtained any token.
///
/// At least one lease needs two successive grants and two successive writes; otherwise the result is
/// [`CheckError::Incomplete`]. The check takes O(n log n) time for n calls.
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
    /// Acquires or renews a lease. The call is refused if another client holds the lease.
    Acquire {
        /// The lease to acquire.
        lease: N,
        /// The name of the holder. A named holder may be granted the same token again, as in a renewal.
        /// Without a name, each grant needs a new token.
        holder: Option<N>,
    },
    /// Changes the resource that a lease guards. The call is refused if the resource rejects the token.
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
