//! The calls that take several requests, with all operations performed in between: prune, restart, rotation and close.
//!
//! Nothing else may be staged while a procedure runs.

use std::ops::ControlFlow;

use samestep_replay_traits::Index;

use crate::error::{Failure, RestartError};
use crate::log::Log;

/// A call of several steps. A driver calls [`Self::advance`], performs operations until there are none, and repeats.
#[derive(Debug)]
pub(crate) struct Procedure {
    step: Step,
    /// The prune to start again if the disk is full.
    retry: Option<Index>,
}

#[derive(Debug)]
enum Step {
    /// After a full disk, a prune may have to come before all other work.
    Prune(Index),
    PruneSync(Index),
    PruneSynced(Index),
    Restart(Index),
    RestartSynced(Index),
    Rotate,
    /// The position in [`CLOSING_STEPS`].
    Close(usize),
    /// The last operations remove the files of pruned segments.
    Removing,
    /// The result, unless the last operations fail.
    End(Result<(), Failure>),
}

impl Procedure {
    /// Makes everything durable, and prunes. If the disk is full, prunes the entries that are durable already.
    pub(crate) fn prune(through: Index) -> Self {
        Self { step: Step::Prune(through), retry: Some(through) }
    }

    /// Makes everything durable, drops all entries, and continues at `first`.
    pub(crate) fn restart(log: &Log, first: Index) -> Result<Self, RestartError> {
        log.check_restart(first)?;
        Ok(Self { step: Step::Restart(first), retry: None })
    }

    /// Makes everything durable, and starts a new segment.
    pub(crate) fn rotate() -> Self {
        Self { step: Step::Rotate, retry: None }
    }

    /// Makes everything durable, and marks the log as closed. The driver closes the files.
    pub(crate) fn close() -> Self {
        Self { step: Step::Close(0), retry: None }
    }

    /// Makes the next request, or returns the result. `last` is the first failure of the operations since the last call.
    pub(crate) fn advance(
        &mut self,
        log: &mut Log,
        last: Result<(), Failure>,
    ) -> ControlFlow<Result<(), Failure>> {
        let (requested, next) = match (std::mem::replace(&mut self.step, Step::End(Ok(()))), last) {
            (Step::End(result), last) => return ControlFlow::Break(last.and(result)),
            (
                Step::Prune(index) | Step::PruneSync(index) | Step::PruneSynced(index),
                Err(full @ Failure::NoSpace(_)),
            ) => (log.prune_through(index), Step::End(Err(full))),
            (Step::Removing, last) | (_, last @ Err(_)) => return ControlFlow::Break(last),
            (Step::Prune(index), Ok(())) if log.must_prune_first() => {
                (log.prune_through(index), Step::PruneSync(index))
            }
            (Step::Prune(index) | Step::PruneSync(index), Ok(())) => {
                (log.request_sync(), Step::PruneSynced(index))
            }
            (Step::PruneSynced(index), Ok(())) => (log.prune_through(index), Step::Removing),
            (Step::Restart(first), Ok(())) => (log.request_sync(), Step::RestartSynced(first)),
            (Step::RestartSynced(first), Ok(())) => (log.request_checked_restart(first), Step::Removing),
            (Step::Rotate, Ok(())) => (log.request_rotate(), Step::End(Ok(()))),
            (Step::Close(at), Ok(())) => match CLOSING_STEPS.get(at).filter(|_| !log.is_read_only()) {
                Some(request) => (request(log), Step::Close(at + 1)),
                None => return ControlFlow::Break(Ok(())),
            },
        };
        self.step = next;
        if requested.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(requested) }
    }

    /// Whether the operations of the last request may remove files, which other work need not wait for.
    pub(crate) fn is_removing(&self) -> bool {
        matches!(self.step, Step::Removing)
    }

    /// Whether the procedure starts again after `result`. A prune does so once, because its removals have freed space.
    pub(crate) fn repeats_after(&mut self, result: &Result<(), Failure>) -> bool {
        let retry = self.retry.take().filter(|_| matches!(result, Err(Failure::NoSpace(_))));
        retry.map(|index| self.step = Step::Prune(index)).is_some()
    }
}

type Request = fn(&mut Log) -> Result<(), Failure>;

const CLOSING_STEPS: [Request; 4] =
    [Log::request_sync, Log::stage_close, Log::request_sync, Log::finish_close];
