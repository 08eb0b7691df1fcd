//! Registers that clients write on a primary, and may read on replicas.

mod check;
mod order;
mod swaps;
mod versions;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;
use crate::specification::{RegisterOperation, RegisterOutcome};

/// Checks two session guarantees: read-your-writes and monotonic reads.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Invented` | A read returns a value whose write is missing, was refused, or began after the read. |
/// | `Stale` | A read returns an older value of a key than its client wrote or read before. Or a compare-and-set succeeds on a value that any client had replaced. |
/// | `Divergent` | Sessions see the writes to a key in contradictory orders, as with two primaries. |
///
/// Each client is a session, and each key is a register that is initially empty. The writes to a key must
/// take effect in an order that respects real time, as on one primary. A read may miss any number of other
/// sessions' writes. Each key is checked independently, so this is weaker than causal consistency.
///
/// A write with an unknown outcome may take effect at any later time, or never. A compare-and-set that
/// succeeds is a read of its expected value on the primary, and then a write. A compare-and-set that fails
/// with a mismatch counts as refused.
///
/// If several calls write one value to a key, a read of that value is stale if every write that could explain
/// it is too old. The checker does not search through the orders of concurrent or unknown writes. So it can
/// miss a violation among such writes, if they repeat a value or are compare-and-sets.
///
/// At least one session must read a key after its own confirmed write, or after a read of a value; otherwise
/// the result is [`CheckError::Incomplete`]. The result is [`CheckError::Malformed`] if a call writes `None`,
/// or if two confirmed calls of a session to one key overlap. The check takes O(n log n) time for n calls.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, Recording, RegisterOperation, RegisterOutcome, Sessions};
///
/// let mut recording = Recording::new();
/// let write = recording.invoke(0, ("name", RegisterOperation::Write(Some("Ada"))));
/// recording.answer(write, Answer::Done(RegisterOutcome::Done));
/// let read = recording.invoke(0, ("name", RegisterOperation::Read));
/// recording.answer(read, Answer::Done(RegisterOutcome::Value(Some("Ada"))));
/// // Another session may miss the write.
/// let read = recording.invoke(1, ("name", RegisterOperation::Read));
/// recording.answer(read, Answer::Done(RegisterOutcome::Value(None)));
/// assert_eq!(Sessions::new().check(&recording), Ok(()));
///
/// let read = recording.invoke(0, ("name", RegisterOperation::Read));
/// recording.answer(read, Answer::Done(RegisterOutcome::Value(None)));
/// assert_eq!(Sessions::new().check(&recording).unwrap_err().anomalies(), [Anomaly::Stale]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sessions<K = u64, V = u64>(PhantomData<fn() -> (K, V)>);

impl<K, V> Sessions<K, V> {
    /// Creates the checker of a store that is initially empty.
    pub const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<K, V> Default for Sessions<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone + Ord + fmt::Debug, V: Clone + Ord + fmt::Debug> Checker for Sessions<K, V> {
    type Operation = (K, RegisterOperation<V>);
    type Outcome = RegisterOutcome<V>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check::check(recording)
    }
}
