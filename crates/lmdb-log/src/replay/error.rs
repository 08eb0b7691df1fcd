//! Errors of a replay.

use std::error::Error;

use crate::replay::report::Divergence;
use crate::replay::snapshot::SnapshotError;
use crate::replay::state_machine::FailureKind;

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
    /// [`ReplayOptions::split_value`](crate::ReplayOptions::split_value) returned an error for the value of an event.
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
        "cannot stop at event {target}: the first {boot_events} events boot the machine as one step; \
         replay to event {boot_events} or later"
    )]
    TargetInBoot {
        /// The target event.
        target: u64,
        /// Number of events that boot the machine.
        boot_events: u64,
    },
    /// The log has fewer events than the machine needs to boot, which are
    /// [`ReplayOptions::boot_events`](crate::ReplayOptions::boot_events).
    #[error("{boot_events} events boot the machine, but the log has only {found}: check `boot_events`")]
    BootTooShort {
        /// Number of events that boot the machine.
        boot_events: u64,
        /// Number of events in the log.
        found: u64,
    },
    /// The machine failed to boot.
    #[error("the machine {} from the first {boot_events} events", boot_failure(*kind))]
    Boot {
        /// Number of events that boot the machine.
        boot_events: u64,
        /// The kind of failure.
        kind: FailureKind,
        /// The machine's error.
        source: M,
    },
    /// The machine failed to apply an event.
    #[error("event {number} failed{}", after(*attempts))]
    Event {
        /// The number of the event.
        number: u64,
        /// The kind of failure.
        kind: FailureKind,
        /// Number of times that the event was tried.
        attempts: u32,
        /// The machine's error.
        source: M,
    },
    /// The hash of the state after an event differs from the one in the log.
    #[error("{0}")]
    Diverged(Divergence),
    /// The machine failed to serialize its state.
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
    /// The hash of the restored state differs from the one that was saved with it.
    #[error(
        "the restored state after event {number} has hash {found:x}, but was saved with hash {expected:x}: start from another state"
    )]
    RestoredHash {
        /// The last event that the state includes.
        number: u64,
        /// The hash that was saved with the state.
        expected: u64,
        /// The hash of the restored state.
        found: u64,
    },
}

fn boot_failure(kind: FailureKind) -> &'static str {
    if kind == FailureKind::Interrupt { "was stopped while it booted" } else { "does not boot" }
}

fn after(attempts: u32) -> String {
    if attempts == 1 { String::new() } else { format!(" {attempts} times") }
}
