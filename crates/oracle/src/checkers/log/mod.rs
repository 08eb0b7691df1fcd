//! An append-only log with offsets.

mod index;
mod missing;
mod order;

use std::fmt;
use std::marker::PhantomData;

use self::index::Index;
use self::missing::Missing;
use crate::checkers::Checker;
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{Finding, require_change, require_final_read, verdict};
use crate::recording::Recording;

/// Checks that an append-only log keeps its records in one order.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Lost` | A read skips a record's offset. Or a record existed before the last read that covers its offset, and that read lacks it. |
/// | `Divergent` | Two calls report different records at one offset. |
/// | `Invented` | A read returns a record whose append is missing, was refused, or began after the read. |
/// | `Duplicated` | A record is at two offsets. |
/// | `Reordered` | A read's offsets do not ascend from `from`. Or a new record precedes a record that already existed when the new one's append began. |
/// | `Stale` | A read ends before a record that existed when it began, and a later read covers the record. |
///
/// A record exists once its append is confirmed, or a read returns it or a higher offset. The last read is
/// the confirmed read that began last. The check takes O(n log n) time for n calls and returned records.
///
/// If appends report their offsets, the check finds a violation if and only if the calls are not
/// linearizable. Otherwise it reports a loss only if a read covers every offset that the record can have. At
/// least one append must be confirmed, and each confirmed record must be covered by a read that began after
/// its append; otherwise the result is [`CheckError::Incomplete`]. So end a test with a read from offset 0.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, Log, LogOperation, LogOutcome, Recording};
///
/// let mut recording = Recording::new();
/// let append = recording.invoke(0, LogOperation::Append("a"));
/// recording.answer(append, Answer::Done(LogOutcome::Appended(Some(0))));
/// let read = recording.invoke(1, LogOperation::Read { from: 0 });
/// recording.answer(read, Answer::Done(LogOutcome::Records(vec![(0, "a"), (1, "a")])));
///
/// assert_eq!(Log::new().check(&recording).unwrap_err().anomalies(), [Anomaly::Duplicated]);
/// assert_eq!(Log::new().allow_duplicates().check(&recording), Ok(()));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Log<R = u64> {
    allows_stale_reads: bool,
    allows_duplicates: bool,
    record: PhantomData<fn() -> R>,
}

/// An operation on a [`Log`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum LogOperation<R = u64> {
    /// Appends a record that no other call appends, unless that call is refused.
    Append(R),
    /// Reads all records from the offset `from` to the end of the log.
    Read {
        /// The lowest offset to return.
        from: u64,
    },
}

/// The outcome of a [`LogOperation`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum LogOutcome<R = u64> {
    /// The outcome of an append: the record's offset, if the system reports it.
    Appended(Option<u64>),
    /// The outcome of a read: offsets and their records, in the order of delivery. Offsets may have gaps.
    Records(Vec<(u64, R)>),
}

impl<R> Log<R> {
    /// Creates the checker of a log that is initially empty.
    pub const fn new() -> Self {
        Self { allows_stale_reads: false, allows_duplicates: false, record: PhantomData }
    }

    /// Accepts reads that end before the newest confirmed record. The last read must still be current.
    pub const fn allow_stale_reads(mut self) -> Self {
        self.allows_stale_reads = true;
        self
    }

    /// Accepts a record at several offsets, as with a producer that retries.
    pub const fn allow_duplicates(mut self) -> Self {
        self.allows_duplicates = true;
        self
    }
}

impl<R> Default for Log<R> {
    fn default() -> Self {
        Self::new()
    }
}

impl<R: Clone + Ord + fmt::Debug> Checker for Log<R> {
    type Operation = LogOperation<R>;
    type Outcome = LogOutcome<R>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        let mut invented = Finding::new(Anomaly::Invented, "records were read but not appended");
        let index = Index::new(recording, self.allows_duplicates, &mut invented)?;
        let missing = Missing::find(&index, self.allows_stale_reads);
        let duplicated = (!self.allows_duplicates).then(|| order::duplicated(&index));
        let total = Some(index.appends.list.len());
        verdict([
            missing.lost_confirmed.explain(recording, Some(index.appends.confirmed())),
            missing.lost_observed.explain(recording, total),
            order::divergent(&index).explain(recording, total),
            invented.explain(recording, None),
            duplicated.and_then(|finding| finding.explain(recording, total)),
            order::reordered(&index).explain(recording, None),
            missing.stale.explain(recording, total),
        ])?;
        require_change(recording, "append", index.appends.spans())?;
        require_final_read(index.unread_appends())
    }
}
