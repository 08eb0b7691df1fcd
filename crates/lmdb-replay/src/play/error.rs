//! Errors of a replay.

use std::error::Error;

use crate::machine::{FailureKind, mug_of};
use crate::play::report::Divergence;
use crate::snapshot::SnapshotError;

/// Why a replay failed: the log cannot be read, or any other failure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError<M: Error + 'static, S: Error + 'static> {
    /// The rest of the log cannot be read: corruption, a gap, or an error of the device.
    #[error("the rest of the log cannot be read")]
    Source(#[source] S),
    /// Any other failure, such as an event that the machine cannot apply.
    #[error(transparent)]
    Failure(#[from] ReplayFailure<M>),
}

/// Why a replay failed, or why the machine's state could not be saved or restored. If the log cannot be read, the
/// replay returns [`ReplayError::Source`] instead.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayFailure<M: Error + 'static> {
    /// An event is missing, or was pruned from the log.
    #[error("event {expected} is missing: the log continues with event {found}")]
    Gap {
        /// The event that should come next.
        expected: u64,
        /// The event that follows in the log.
        found: u64,
    },
    /// A value is too short to be an event, or its mug has more than 31 bits.
    #[error("event {number} is corrupt: {problem}")]
    Value {
        /// The number of the event.
        number: u64,
        /// The problem with the value.
        problem: &'static str,
    },
    /// The target is one of the events that boot the machine. A replay cannot end there, because these events are
    /// applied in one step.
    #[error(
        "cannot stop at event {target}: the first {boot_events} events boot the machine as one step; replay to event {boot_events} or later"
    )]
    TargetInBoot {
        /// The target event.
        target: u64,
        /// Number of events that boot the machine.
        boot_events: u64,
    },
    /// The log has fewer events than the machine needs to boot, which are
    /// [`ReplayOptions::boot_events`](crate::ReplayOptions::boot_events).
    #[error(
        "{boot_events} events boot the machine, but the log has only {found}: check `boot_events` (`play --boot`)"
    )]
    BootTooShort {
        /// Number of events that boot the machine.
        boot_events: u64,
        /// Number of events in the log.
        found: u64,
    },
    /// The machine did not boot.
    #[error("the machine {} from the first {boot_events} events", boot_failure(*kind))]
    Boot {
        /// Number of events that boot the machine.
        boot_events: u64,
        /// The kind of failure.
        kind: FailureKind,
        /// The machine's error.
        source: M,
    },
    /// The machine failed to apply an event. Vere logs only events that succeed, so no event of a sound log of Vere
    /// fails.
    #[error("event {number} failed{}", after(*attempts))]
    Event {
        /// The number of the event.
        number: u64,
        /// The kind of failure.
        kind: FailureKind,
        /// Number of times that the event was tried.
        attempts: u32,
        /// The machine's error, with the trace if the event crashed.
        source: M,
    },
    /// The mug (31-bit hash) of the state after an event differs from the one in the log.
    #[error("{0}")]
    Diverged(Divergence),
    /// The machine did not return its state.
    #[error("the machine did not return its state after event {number}, so the state is not saved")]
    Save {
        /// The last event that the state includes.
        number: u64,
        /// The machine's error.
        source: M,
    },
    /// A snapshot of the state could not be written, the directory of the store belongs to another log, or the machine
    /// has no state to save.
    #[error("a snapshot of the machine's state cannot be saved")]
    Snapshot(#[from] SnapshotError),
    /// The machine could not restore a saved state.
    #[error("the machine cannot restore the state after event {number}; start from another state")]
    Restore {
        /// The last event that the state includes.
        number: u64,
        /// The machine's error.
        source: M,
    },
    /// The mug (31-bit hash) of the restored state differs from the one that was saved with it.
    #[error(
        "the restored state after event {number} has mug {found:08x}, but was saved with mug {expected:08x}: start from another state"
    )]
    RestoredMug {
        /// The last event that the state includes.
        number: u64,
        /// The mug (31-bit hash) that was saved with the state.
        expected: u32,
        /// The mug of the restored state.
        found: u32,
    },
    /// Any other failure. This release has no variant for it.
    #[error("{why}")]
    Other {
        /// The message of the failure.
        why: String,
    },
}

impl<M: Error + 'static, S: Error + 'static> From<samestep_lmdb_log::ReplayError<M, S>>
    for ReplayError<M, S>
{
    fn from(error: samestep_lmdb_log::ReplayError<M, S>) -> Self {
        match error {
            samestep_lmdb_log::ReplayError::Source(source) => Self::Source(source),
            samestep_lmdb_log::ReplayError::Failure(failure) => Self::Failure(failure.into()),
            other => Self::Failure(ReplayFailure::Other { why: other.to_string() }),
        }
    }
}

impl<M: Error + 'static> From<samestep_lmdb_log::ReplayFailure<M>> for ReplayFailure<M> {
    fn from(failure: samestep_lmdb_log::ReplayFailure<M>) -> Self {
        use samestep_lmdb_log::ReplayFailure as General;
        match failure {
            General::Gap { expected, found } => Self::Gap { expected, found },
            General::Value { number, problem } => Self::Value { number, problem },
            General::TargetInBoot { target, boot_events } => Self::TargetInBoot { target, boot_events },
            General::BootTooShort { boot_events, found } => Self::BootTooShort { boot_events, found },
            General::Boot { boot_events, kind, source } => Self::Boot { boot_events, kind, source },
            General::Event { number, kind, attempts, source } => {
                Self::Event { number, kind, attempts, source }
            }
            General::Diverged(divergence) => Self::Diverged(divergence.into()),
            General::Save { number, source } => Self::Save { number, source },
            General::Snapshot(error) => Self::Snapshot(error),
            General::Restore { number, source } => Self::Restore { number, source },
            General::RestoredHash { number, expected, found } => {
                Self::RestoredMug { number, expected: mug_of(Some(expected)), found: mug_of(Some(found)) }
            }
            other => Self::Other { why: other.to_string() },
        }
    }
}

fn boot_failure(kind: FailureKind) -> &'static str {
    if kind == FailureKind::Interrupt { "was stopped while it booted" } else { "does not boot" }
}

fn after(attempts: u32) -> String {
    if attempts == 1 { String::new() } else { format!(" {attempts} times") }
}
