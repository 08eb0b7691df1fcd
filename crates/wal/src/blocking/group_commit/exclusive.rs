//! Exclusive access, for calls that need several steps during which no other thread stages or leads.

use std::ops::ControlFlow;

use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::{Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::Failure;
use crate::log::commit::procedure::Procedure;
use crate::op::{DiskError, Op};

/// The main lock, and the first failure of the operations that were performed.
pub(crate) type Led<'a> = (MutexGuard<'a, WalState>, Result<(), Failure>);

/// The effect of an exclusive call on the next index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exclusive {
    /// The next index stays, so tickets can get their indices and wait in the backlog.
    KeepsIndices,
    /// The call truncates, restarts or closes the log, so tickets must wait for it.
    MovesIndices,
}

impl<D: Disk> Shared<D> {
    /// Takes exclusive access, after the present leader: no other thread can stage until [`Self::release`]. Also
    /// returns whether the log is open and its backlog could be staged.
    pub(crate) fn acquire_exclusive(
        &self,
        kind: Exclusive,
    ) -> (MutexGuard<'_, WalState>, Result<(), Failure>) {
        let mut state = self.lock();
        while state.exclusive.is_some() {
            state = self.wait_for_turn(state);
        }
        // From now on, no other thread starts to lead. Otherwise, one that appends in a loop could always be faster.
        state.exclusive = Some(kind);
        while state.has_leader {
            state = self.wait_for_turn(state);
        }
        // A panic of the leader has reset it.
        state.exclusive = Some(kind);
        self.resume_backlog(&mut state);
        let mut result = state.check_open();
        while result.is_ok() && !self.stage_backlog(&mut state) {
            (state, result) = self.lead(state, |state| !state.log.is_blocked());
            result = result.and(state.check_backlog());
        }
        (state, result)
    }

    /// Ends the exclusive access that [`Self::acquire_exclusive`] took. Returns the lock, which was held throughout.
    pub(crate) fn release<'a>(&self, mut state: MutexGuard<'a, WalState>) -> MutexGuard<'a, WalState> {
        state.exclusive = None;
        self.stage_backlog(&mut state);
        self.hand_off(&state);
        if state.has_unsynced() {
            // The call may have staged the first unsynced bytes, with which the interval starts.
            self.start_interval(&state);
        }
        state
    }

    /// Runs `procedure` once, with exclusive access. `lead` performs the operations of each step.
    pub(crate) fn run_procedure<'a>(
        (mut state, mut last): Led<'a>,
        procedure: &mut Procedure,
        mut lead: impl FnMut(MutexGuard<'a, WalState>, &Procedure) -> Led<'a>,
    ) -> Led<'a> {
        loop {
            match procedure.advance(&mut state.log, last) {
                ControlFlow::Continue(()) => (state, last) = lead(state, procedure),
                ControlFlow::Break(result) => return (state, result),
            }
        }
    }

    /// Makes everything durable, and closes the log and its files. The log's own threads must do no more work.
    pub(crate) fn close(&self) -> Result<(), Failure> {
        self.lock().check_open()?;
        let acquired = self.acquire_exclusive(Exclusive::MovesIndices);
        if acquired.0.is_closed {
            drop(self.release(acquired.0));
            return Err(Failure::Closed);
        }
        let (state, mut result) =
            Self::run_procedure(acquired, &mut Procedure::close(), |state, _| self.lead_all(state));
        let files = state.log.open_files();
        self.finish_close(state);
        let mut disk = self.disk();
        for file in files {
            let mut op = Op::Close { file };
            let outcome = disk.perform(&mut op);
            let closed = outcome.map(drop).map_err(|error| Failure::Poisoned(DiskError::new(&op, error)));
            result = result.and(closed);
        }
        result
    }

    /// Marks the log as closed, so that every later call fails, and wakes all waiting threads.
    pub(crate) fn finish_close(&self, mut state: MutexGuard<'_, WalState>) {
        state.is_closed = true;
        state.exclusive = None;
        let mut outcomes = Outcomes::default();
        state.handle_failure(&Failure::Closed, &mut outcomes);
        self.end_pause(&mut state, &mut outcomes);
        self.leader_free.notify_all();
        self.buffer_free.notify_all();
        drop(state);
        outcomes.announce();
    }
}
