//! The outcome of batches, for the caller that waits for them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use samestep_wal::Index;

use crate::error::Error;

/// If several batches share a reply, the failure of one also fails the later ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reply(Arc<Mutex<Progress>>);

#[derive(Debug, Default)]
struct Progress {
    unfinished: usize,
    error: Option<Error>,
    /// The index of the first entry that the last batch has appended.
    first: Option<Index>,
    waker: Option<Waker>,
}

pub(crate) type Outcome = Result<Option<Index>, Error>;

impl Reply {
    /// Ready once all batches are finished. Only the waker of the last call is kept.
    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<Outcome> {
        let mut progress = self.lock();
        if progress.unfinished > 0 {
            progress.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(progress.error.clone().map_or(Ok(progress.first), Err))
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.lock().unfinished > 0
    }

    pub(super) fn begin(&self) {
        self.lock().unfinished += 1;
    }

    pub(super) fn error(&self) -> Option<Error> {
        self.lock().error.clone()
    }

    /// Returns the waker to call once the state is unlocked.
    #[must_use]
    pub(super) fn finish(&self, outcome: Outcome) -> Option<Waker> {
        let mut progress = self.lock();
        progress.unfinished -= 1;
        match outcome {
            Ok(first) => progress.first = first,
            Err(error) => drop(progress.error.get_or_insert(error)),
        }
        if progress.unfinished == 0 { progress.waker.take() } else { None }
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
