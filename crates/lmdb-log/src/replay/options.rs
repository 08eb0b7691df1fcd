//! Options of a replay.

use crate::replay::state_machine::Reclaim;

/// Options of a replay.
///
/// By default, a replay applies the whole log, stops at the first state whose hash differs from the one in the log, and
/// saves only the last state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplayOptions {
    /// Number of the last event to apply. Default: the last event of the log. If the log ends before the target, the
    /// replay ends with the log. If the state already includes later events, no event is applied, and the state stays
    /// as it is.
    pub target: Option<u64>,
    /// Number of events at the start of the log that a new machine gets in one call of
    /// [`boot`](crate::StateMachine::boot). The later events are applied one by one. Default: 0.
    pub boot_events: u64,
    /// Splits a value of the log into a recorded state hash and the payload. Default: the whole value is the payload.
    pub split_value: SplitValue,
    /// Whether the replay continues if the hash of the state after an event differs from the one in the log. Default:
    /// [`OnDivergence::Stop`], which ends the replay.
    pub on_divergence: OnDivergence,
    /// How the machine frees memory before it retries an event that ran out of memory. Default:
    /// [`Reclaim::Quick`].
    pub reclaim: Reclaim,
    /// Maximum number of attempts to apply one event if memory runs out. Default: 3. A value of 0 counts as 1.
    pub attempts_max: u32,
    /// Number of events between two snapshots. Default: `None`, one snapshot at the end of the replay. A value of 0
    /// counts as 1. Without a [`SnapshotStore`](crate::SnapshotStore), no snapshot is saved.
    pub snapshot_every: Option<u64>,
}

/// Splits a value of the log into its parts. The error describes the corruption of the value in a few words.
pub type SplitValue = fn(&[u8]) -> Result<StoredValue<'_>, &'static str>;

/// A value of the log, split into its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredValue<'a> {
    /// The hash of the state after the event, if it was recorded.
    pub state_hash: Option<u64>,
    /// The bytes that the machine applies.
    pub payload: &'a [u8],
}

/// Whether the replay continues if the hash of the state after an event differs from the one in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDivergence {
    /// End the replay with [`ReplayFailure::Diverged`](crate::ReplayFailure::Diverged). If the machine can
    /// undo the event, it returns to the state before the event.
    #[default]
    Stop,
    /// Continue from the machine's own state. The report counts the event, and the observer is notified.
    Continue,
}

impl Default for ReplayOptions {
    fn default() -> Self {
        Self {
            target: None,
            boot_events: 0,
            split_value: |payload| Ok(StoredValue { state_hash: None, payload }),
            on_divergence: OnDivergence::Stop,
            reclaim: Reclaim::Quick,
            attempts_max: 3,
            snapshot_every: None,
        }
    }
}

impl ReplayOptions {
    /// Sets the number of the last event to apply. Default: the last event of the log.
    #[must_use]
    pub fn target(mut self, number: u64) -> Self {
        self.target = Some(number);
        self
    }

    /// Sets the number of events at the start of the log that a new machine gets in one call of
    /// [`boot`](crate::StateMachine::boot). Default: 0.
    #[must_use]
    pub fn boot_events(mut self, count: u64) -> Self {
        self.boot_events = count;
        self
    }

    /// Sets the function that splits a value of the log into a recorded state hash and the payload. Default: the whole
    /// value is the payload.
    #[must_use]
    pub fn split_value(mut self, split: SplitValue) -> Self {
        self.split_value = split;
        self
    }

    /// Sets whether the replay continues if the hash of the state after an event differs from the one in the log.
    /// Default: [`OnDivergence::Stop`], which ends the replay.
    #[must_use]
    pub fn on_divergence(mut self, action: OnDivergence) -> Self {
        self.on_divergence = action;
        self
    }

    /// Sets how the machine frees memory before it retries an event that ran out of memory. Default:
    /// [`Reclaim::Quick`].
    #[must_use]
    pub fn reclaim(mut self, effort: Reclaim) -> Self {
        self.reclaim = effort;
        self
    }

    /// Sets the maximum number of attempts to apply one event if memory runs out. Default: 3.
    #[must_use]
    pub fn attempts_max(mut self, count: u32) -> Self {
        self.attempts_max = count;
        self
    }

    /// Sets the number of events between two snapshots. Default: one snapshot, at the end of the replay.
    #[must_use]
    pub fn snapshot_every(mut self, events: u64) -> Self {
        self.snapshot_every = Some(events);
        self
    }
}
