//! The fate of changes after a failed write.
//!
//! The log keeps them all, and every sync fails until they are written. A change leaves the log only if its own call or
//! ticket returns the error: it is *withdrawn*. So no caller can miss a loss, whichever thread or handle it uses.
//!
//! Indices are consecutive, so only the newest change can be withdrawn. Failing calls therefore unwind newest first.
//! While newer changes remain, a change is *pinned*, and its caller pauses.

use std::ops::Range;
use std::sync::{Arc, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;

use samestep_replay_traits::Index;

use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::{Fields, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::Failure;
use crate::id::Lsn;

/// The newest batches, if their callers see only the outcome of their tickets. A failed write withdraws them at once,
/// also if their futures are dropped or not polled.
#[derive(Debug)]
pub(super) struct Revocable {
    from: Index,
    revocation: Revocation,
}

/// The first index that was withdrawn from a [`Revocable`], and the reason.
pub(crate) type Revocation = Arc<OnceLock<(Index, Failure)>>;

impl Fields {
    /// Adds the newest batch, which starts at `first`, to the [`Revocable`] ones.
    pub(crate) fn make_revocable(&mut self, first: Index) -> Revocation {
        let new = || Revocable { from: first, revocation: Arc::default() };
        Arc::clone(&self.revocable.get_or_insert_with(new).revocation)
    }

    /// Ends the [`Revocable`] batches, because another change follows them.
    pub(crate) fn pin_revocable(&mut self) {
        self.revocable = None;
    }

    /// Whether a [`Revocable`] batch is not written yet.
    pub(crate) fn has_revocable(&self) -> bool {
        self.revocable.is_some() && self.log.written_next() < self.next_index()
    }

    /// Withdraws the [`Revocable`] batches that are not written.
    pub(super) fn revoke(&mut self, failure: &Failure) {
        let Some(Revocable { from, revocation }) = self.revocable.take() else { return };
        let from = from.max(self.log.written_next());
        self.truncate_backlog(from);
        let next = self.log.next_index();
        if from < next {
            assert!(self.log.withdraw_entries(from..next), "revocable batches must be the newest changes");
        }
        revocation.get_or_init(|| (from, failure.clone()));
    }

    /// Whether changes wait for another attempt, because their write or their rotation failed.
    pub(crate) fn is_stuck(&self) -> bool {
        let has_failed = self.log.has_failed_write() || self.has_failed_backlog();
        has_failed && self.log.poison().is_none()
    }

    /// Whether readers can get all unwritten entries from the buffer, and no call is about to withdraw one.
    pub(crate) fn is_buffer_readable(&self) -> bool {
        self.log.is_buffer_readable() && self.backlog.is_none() && Arc::strong_count(&self.committing) == 1
    }

    /// Whether the unwritten batch `indices` is the newest change.
    pub(crate) fn is_newest(&self, indices: &Range<Index>) -> bool {
        indices.end == self.next_index() && (self.backlog.is_some() || self.log.may_end_with_entry())
    }

    /// Whether a pinned ticket should still wait for newer changes to be withdrawn. Their tickets may be about to be
    /// waited for. But they may also belong to the same caller, so the time is limited. All tickets share it.
    pub(crate) fn is_in_grace(&mut self, now: Duration) -> bool {
        now < *self.grace_until.get_or_insert(now.saturating_add(GRACE))
    }
}

impl<D: Disk> Shared<D> {
    /// Continues a call whose `frames` met `failure`. Returns `Ok` once they are written, or durable if `is_durable`.
    /// Returns `NoSpace` or `Refused` only after it has withdrawn them.
    pub(super) fn retry_or_withdraw(
        &self,
        frames: &Range<Lsn>,
        is_durable: bool,
        mut failure: Failure,
    ) -> Result<(), Failure> {
        let (mut state, mut retry_at) = (self.lock(), self.clock.now().saturating_add(PAUSE));
        loop {
            let is_written = state.log.written_watermark() >= frames.end;
            if state.log.durable_watermark() >= frames.end || (is_written && !is_durable) {
                return Ok(());
            }
            state.check_usable()?;
            if !is_written && state.backlog.is_none() && state.log.withdraw(frames) {
                self.finish_withdrawal(state, &failure);
                return Err(failure);
            }
            if !is_durable && state.log.options().buffer_bytes > 0 {
                // The policy allows the frames to stay in the buffer.
                return Ok(());
            }
            if !is_written && self.clock.now() < retry_at {
                state = self.pause(state);
                continue;
            }
            failure = self.await_staged(state, is_durable).err().unwrap_or(failure);
            state = self.lock();
            retry_at = self.clock.now().saturating_add(PAUSE);
        }
    }

    /// Withdraws the unwritten batch `indices`, if that is possible now.
    pub(crate) fn withdraw_batch(state: &mut WalState, indices: Range<Index>) -> bool {
        if state.backlog.is_none() {
            return state.log.withdraw_entries(indices);
        }
        let is_newest = state.is_newest(&indices);
        if is_newest {
            state.truncate_backlog(indices.start);
        }
        is_newest
    }

    /// Fails the groups that waited for a withdrawn change, and wakes the callers that it pinned.
    pub(crate) fn finish_withdrawal(&self, mut state: MutexGuard<'_, WalState>, failure: &Failure) {
        let (mut outcomes, end) = (Outcomes::default(), state.log.end_watermark());
        state.groups.fail_after(end, failure, &mut outcomes);
        state.remove_empty_backlog(failure, &mut outcomes);
        state.pin_revocable();
        state.grace_until = None;
        self.end_pause(&mut state, &mut outcomes);
        // The thread that was woken to lead next may have belonged to a failed group.
        self.hand_off(&state);
        drop(state);
        outcomes.announce();
    }

    /// Sleeps until an operation ends or a change is withdrawn, at most for [`PAUSE`].
    pub(crate) fn pause<'a>(&'a self, mut state: MutexGuard<'a, WalState>) -> MutexGuard<'a, WalState> {
        state.watchers += 1;
        state = self.index_durable.wait_timeout(state, PAUSE).unwrap_or_else(PoisonError::into_inner).0;
        state.watchers -= 1;
        state
    }

    /// Like [`Self::pause`], for a future. The background thread must be running.
    pub(crate) fn pause_future(&self, state: &mut WalState, waker: &Waker) {
        if state.paused.is_none() {
            self.wake_background(state);
        }
        state.paused.get_or_insert_default().register(&mut None, waker);
    }

    /// Wakes the paused threads, and adds the paused futures to `outcomes`.
    pub(super) fn end_pause(&self, state: &mut WalState, outcomes: &mut Outcomes) {
        if state.watchers > 0 {
            self.index_durable.notify_all();
        }
        if let Some(paused) = state.paused.take() {
            outcomes.push(paused, Ok(()));
        }
    }

    /// Lets the background thread time a pause. Afterwards, requests another sync if `retries`.
    pub(crate) fn pause_in_background<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
        retries: bool,
    ) -> MutexGuard<'a, WalState> {
        let mut state = self.sleep_in_background(state, Some(self.clock.now().saturating_add(PAUSE)));
        if retries && state.log.request_sync().is_ok() {
            self.resume_backlog(&mut state);
        }
        let mut outcomes = Outcomes::default();
        self.end_pause(&mut state, &mut outcomes);
        self.announce(state, outcomes)
    }
}

/// Time between two attempts to write on a full disk.
const PAUSE: Duration = Duration::from_millis(20);
/// See [`Fields::is_in_grace`].
const GRACE: Duration = Duration::from_millis(500);
