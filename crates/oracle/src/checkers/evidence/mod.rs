//! The parts that the checkers share.

mod finding;
mod tally;
mod writes;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

pub(super) use self::finding::{Finding, verdict, violation};
pub(super) use self::tally::Tally;
pub(super) use self::writes::Writes;
use crate::checkers::error::CheckError;
use crate::history::CallId;
use crate::recording::{Brief, RecordedCall, Recording};

/// The positions of the events between which a call takes effect.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) id: CallId,
    pub(super) begin: u64,
    /// `u64::MAX` unless the call is confirmed.
    pub(super) end: u64,
}

impl Span {
    pub(super) fn of<O, T>(call: &RecordedCall<O, T>) -> Self {
        Self { id: call.id, begin: call.invoked.position, end: call.done_at().unwrap_or(u64::MAX) }
    }

    pub(super) fn is_confirmed(self) -> bool {
        self.end != u64::MAX
    }

    /// Whether this call was confirmed before `other` began.
    pub(super) fn precedes(self, other: Self) -> bool {
        self.end < other.begin
    }

    /// Whether this call is confirmed, but not before `last_read` began.
    pub(super) fn is_unread(self, last_read: Option<Self>) -> bool {
        self.is_confirmed() && last_read.is_none_or(|read| !self.precedes(read))
    }

    /// The call that was confirmed first.
    pub(super) fn earlier(self, other: Self) -> Self {
        if other.end < self.end { other } else { self }
    }
}

/// The error for a call that is done with the outcome of another operation.
pub(super) fn wrong_outcome<O: fmt::Debug, T: fmt::Debug>(
    call: &RecordedCall<O, T>,
    outcome: &T,
) -> CheckError {
    let reason = format!("{} is not an outcome of {}", Brief(outcome), Brief(&call.operation));
    CheckError::Malformed { call: call.id, reason }
}

/// Fails unless one of `changes` is confirmed. `noun` names such a change.
pub(super) fn require_change<O, T>(
    recording: &Recording<O, T>,
    noun: &str,
    mut changes: impl Iterator<Item = Span>,
) -> Result<(), CheckError> {
    let calls = recording.calls();
    let reason = if changes.any(Span::is_confirmed) {
        return Ok(());
    } else if calls.iter().any(|call| call.done_at().is_some()) {
        format!(
            "no {noun} is confirmed; make one succeed after the faults, or find out why the system confirms none"
        )
    } else {
        format!("no call is confirmed ({} recorded); check that the clients reach the system", calls.len())
    };
    Err(CheckError::Incomplete { reason })
}

/// Fails if there are `unread` writes: confirmed ones whose loss no read could have shown.
pub(super) fn require_final_read(unread: impl Iterator<Item = CallId>) -> Result<(), CheckError> {
    let unread: BTreeSet<CallId> = unread.collect();
    let Some(first) = unread.first() else { return Ok(()) };
    let reason = format!(
        "no later read covers {} of the confirmed writes, from {first} on; end the test with a read of all data",
        unread.len()
    );
    Err(CheckError::Incomplete { reason })
}

/// Removes and returns the keys in `range` that a read lacks.
///
/// Each visited key is either in the read or never visited again. So all reads together take near-linear time.
pub(super) fn take_missing<K: Copy + Ord>(
    pending: &mut BTreeSet<K>,
    range: Range<K>,
    is_present: impl Fn(K) -> bool,
) -> Vec<K> {
    if range.is_empty() {
        return Vec::new();
    }
    let missing: Vec<K> = pending.range(range).copied().filter(|key| !is_present(*key)).collect();
    for key in &missing {
        pending.remove(key);
    }
    missing
}
