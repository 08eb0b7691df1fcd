//! Callbacks of a replay.

use std::error::Error;
use std::ops::ControlFlow;
use std::path::Path;

use crate::machine::mug_of;
use crate::play::Divergence;
use crate::snapshot::SnapshotError;

/// An event that a replay applies, as an [`Observer`] gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventAt<'a> {
    /// The number of the event.
    pub number: u64,
    /// The mug (31-bit hash) that the log recorded for the state after the event, or 0 if it recorded none.
    pub recorded_mug: u32,
    /// The bytes that the machine applies.
    pub payload: &'a [u8],
}

impl<'a> From<&samestep_lmdb_log::EventAt<'a>> for EventAt<'a> {
    fn from(event: &samestep_lmdb_log::EventAt<'a>) -> Self {
        Self { number: event.number, recorded_mug: mug_of(event.recorded_hash), payload: event.payload }
    }
}

/// Callbacks of a replay. By default, each method does nothing. For a replay without callbacks, pass `&mut ()`.
pub trait Observer {
    /// Called before an event is applied. `Break` ends the replay with the state before this event.
    fn starting(&mut self, event: &EventAt<'_>) -> ControlFlow<()> {
        let _ = event;
        ControlFlow::Continue(())
    }

    /// Called after an event was applied. `mug` is the 31-bit hash of the state after the event.
    fn applied(&mut self, event: &EventAt<'_>, mug: u32) {
        let _ = (event, mug);
    }

    /// Called after the first `count` events booted the machine. `mug` is the 31-bit hash of the state after these
    /// events.
    fn booted(&mut self, count: u64, mug: u32) {
        let _ = (count, mug);
    }

    /// Called when the state after event `number` is durable in the file at `path`.
    fn saved(&mut self, number: u64, path: &Path) {
        let _ = (number, path);
    }

    /// Called for a problem that the replay does not return as an error.
    fn notice(&mut self, notice: &Notice<'_>) {
        let _ = notice;
    }
}

impl Observer for () {}

/// Adapts an [`Observer`] of this crate to that of `samestep_lmdb_log`.
pub(super) struct AsGeneral<'o, O: ?Sized>(pub(super) &'o mut O);

impl<O: Observer + ?Sized> samestep_lmdb_log::Observer for AsGeneral<'_, O> {
    fn starting(&mut self, event: &samestep_lmdb_log::EventAt<'_>) -> ControlFlow<()> {
        self.0.starting(&event.into())
    }

    fn applied(&mut self, event: &samestep_lmdb_log::EventAt<'_>, state_hash: Option<u64>) {
        self.0.applied(&event.into(), mug_of(state_hash));
    }

    fn booted(&mut self, count: u64, state_hash: Option<u64>) {
        self.0.booted(count, mug_of(state_hash));
    }

    fn saved(&mut self, number: u64, path: &Path) {
        self.0.saved(number, path);
    }

    fn notice(&mut self, notice: &samestep_lmdb_log::Notice<'_>) {
        use samestep_lmdb_log::Notice as General;
        self.0.notice(&match *notice {
            General::Retrying { number, attempt, error } => Notice::Retrying { number, attempt, error },
            General::Diverged(divergence) => Notice::Diverged(divergence.into()),
            General::SaveFailed(error) => Notice::SaveFailed(error),
            ref other => Notice::Other(other.to_string()),
        });
    }
}

/// A problem that a replay reports to its [`Observer`], and does not return as an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Notice<'a> {
    /// The machine ran out of memory while it applied an event. The event is applied again.
    #[error("event {number} is applied again, because attempt {attempt} ran out of memory: {error}")]
    Retrying {
        /// The number of the event.
        number: u64,
        /// The number of the failed attempt, from 1.
        attempt: u32,
        /// The machine's error.
        error: &'a (dyn Error + 'static),
    },
    /// The mug (31-bit hash) of the state after an event differs from the one in the log. The replay continues, because
    /// of [`MugCheck::Soft`](crate::play::MugCheck::Soft).
    #[error("{0}")]
    Diverged(Divergence),
    /// The replay failed, and its last good state could not be saved.
    #[error("the last good state could not be saved: {0}")]
    SaveFailed(&'a SnapshotError),
    /// A snapshot or rock cannot be used, because it is corrupt or belongs to another log. The replay starts from an
    /// earlier state.
    #[error("the replay cannot start from {what}, and skips it: {error}")]
    StartSkipped {
        /// A description of the skipped snapshot or rock.
        what: String,
        /// Why the snapshot or rock was skipped.
        error: &'a (dyn Error + 'static),
    },
    /// The text of any other problem. This release has no variant for it.
    #[error("{0}")]
    Other(String),
}
