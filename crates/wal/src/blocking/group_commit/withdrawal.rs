//! The fate of changes after a failed write.
//!
//! The log keeps them all, and every sync fails until they are written. A change leaves the log only if its own call or
//! ticket returns the error: it is *withdrawn*.
//!
//! Indices are consecutive, so a withdrawal includes all later changes, and their calls and tickets fail too. If one of
//! them is acknowledged, nothing is withdrawn: the earlier change is *pinned*.

use std::ops::Range;
use std::sync::{Arc, PoisonError};
use std::task::Waker;
use std::time::Duration;

use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::{Claim, Exclusive, Fields, Obstacle, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::Failure;
use crate::id::Lsn;

impl Fields {
    /// Whether changes wait for another attempt, because their write or their rotation failed.
    pub(crate) fn is_stuck(&self) -> bool {
        let has_failed = self.log.has_failed_write() || self.has_failed_backlog();
        // `Log::request_sync` would refuse another attempt on a poisoned log too.
        has_failed && self.log.poison().is_none()
    }

    /// Whether readers can get all unwritten entries from the buffer, and no call is about to withdraw one.
    pub(crate) fn is_buffer_readable(&self) -> bool {
        self.log.is_buffer_readable() && self.backlog.is_none() && !self.has_pending_call()
    }
}

impl<D: Disk> Shared<D> {
    /// Continues a call whose `frames` met `failure`. Returns `Ok` once they are written, or durable if `is_durable`.
    /// Returns `NoSpace` or `Refused` only if they are withdrawn. If they stay pinned, poisons the log.
    pub(super) fn retry_or_withdraw(
        &self,
        claim: &Arc<Claim>,
        frames: &Range<Lsn>,
        is_durable: bool,
        mut failure: Failure,
    ) -> Result<(), Failure> {
        let (mut state, mut retry_at) = (self.lock(), self.clock.now().saturating_add(PAUSE));
        let mut retries = 0;
        loop {
            claim.report()?;
            let is_written = state.log.written_watermark() >= frames.end;
            if state.log.durable_watermark() >= frames.end || (is_written && !is_durable) {
                return Ok(());
            }
            state.check_usable()?;
            if !is_written {
                let obstacle;
                (state, obstacle) = match self.withdraw(state, claim, &failure) {
                    Ok(()) => return Err(failure),
                    Err(refused) => refused,
                };
                let is_pinned = matches!(obstacle, Obstacle::Pinned);
                if is_pinned && !is_durable && state.log.options().buffer_bytes > 0 {
                    // The policy allows the frames to stay in the buffer.
                    return Ok(());
                }
                if is_pinned && retries >= RETRIES_MAX {
                    drop(state);
                    state = self.poison_unless_written(frames, &failure);
                    continue;
                }
                if !is_pinned || self.clock.now() < retry_at {
                    state = self.pause(state);
                    continue;
                }
                retries += 1;
            }
            failure = self.await_staged(state, is_durable).err().unwrap_or(failure);
            state = self.lock();
            retry_at = self.clock.now().saturating_add(PAUSE);
        }
    }

    /// Withdraws the unwritten change of `claim` and all later ones, and wakes their callers. If that is impossible,
    /// changes nothing and returns the lock.
    pub(crate) fn withdraw<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        claim: &Arc<Claim>,
        failure: &Failure,
    ) -> Result<(), (MutexGuard<'a, WalState>, Obstacle)> {
        let claims = match state.withdraw_from(claim, failure) {
            Ok(claims) => claims,
            Err(obstacle) => return Err((state, obstacle)),
        };
        let _returned_by_the_caller = claim.report();
        state.losses.record(&self.last_loss, claims);
        let (mut outcomes, end) = (Outcomes::default(), state.log.end_watermark());
        state.groups.fail_after(end, failure, &mut outcomes);
        state.remove_empty_backlog(failure, &mut outcomes);
        self.end_pause(&mut state, &mut outcomes);
        // The thread that was woken to lead next may have belonged to a failed group.
        self.hand_off(&state);
        drop(state);
        outcomes.announce();
        Ok(())
    }

    /// Ends the wait for pinned `frames`. Only `Poisoned` is true of a change that is neither written nor withdrawn.
    fn poison_unless_written(&self, frames: &Range<Lsn>, failure: &Failure) -> MutexGuard<'_, WalState> {
        // No operation may be in flight.
        let (mut state, _) = self.acquire_exclusive(Exclusive::KeepsIndices);
        let mut outcomes = Outcomes::default();
        if let Failure::NoSpace(cause) | Failure::Refused(cause) = failure
            && state.check_usable().is_ok()
            && state.log.written_watermark() < frames.end
        {
            state.log.poison_with(cause.clone());
            state.handle_failure(&Failure::Poisoned(cause.clone()), &mut outcomes);
            self.end_pause(&mut state, &mut outcomes);
        }
        self.announce(self.release(state), outcomes)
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
/// Number of times that a pinned call repeats its write, while another thread may free space. That takes about 1 s.
const RETRIES_MAX: u32 = 50;
