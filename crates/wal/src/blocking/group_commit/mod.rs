//! The commit path of the blocking API: many threads share one core, and one thread at a time performs operations.
//!
//! A thread that needs work done becomes the *leader* if there is none. The leader takes operations from the core and
//! performs them outside its lock, so that the next group fills in the meantime.
//!
//! The first non-leading thread that waits for a group is the group's *standby*. It wakes when the leader leaves,
//! and ensures that some thread leads again. All other threads sleep until their group is settled.
//!
//! A leader leaves when it has reached its goal and another thread can continue, or when there is no work. Last of
//! all, without a lock, it wakes the other threads of its group.
//!
//! Threads that a sync has woken soon append again. So the standby of the next group waits for them, and the last
//! of them leads: see [`CommitDelay`](crate::log::commit::delay::CommitDelay).

use std::ops::Range;
use std::sync::{Arc, PoisonError};

use samestep_replay_traits::Index;

use crate::blocking::clock::Clock;
use crate::blocking::group::Group;
pub(crate) use crate::blocking::group_commit::claims::{Claim, Obstacle};
pub(crate) use crate::blocking::group_commit::exclusive::{Exclusive, Led};
use crate::blocking::group_commit::losses::LossCounter;
pub(crate) use crate::blocking::group_commit::losses::LossCursor;
pub(crate) use crate::blocking::group_commit::state::{Fields, WalState};
use crate::blocking::sync::{Condvar, Mutex, MutexGuard};
use crate::disk::Disk;
use crate::disk::owner::OwnerProcess;
use crate::error::{AppendError, Failure};
use crate::id::Lsn;
use crate::log::{Log, StageError};
use crate::op::{FileName, Op};
use crate::options::CommitPolicy;
use crate::record::NewRecord;

mod backlog;
mod claims;
mod exclusive;
mod groups;
mod lead;
mod losses;
mod outcomes;
mod state;
mod wait;
mod withdrawal;
mod workers;

/// The state that all handles to one log share.
#[derive(Debug)]
pub(crate) struct Shared<D> {
    state: Mutex<WalState>,
    /// Only the leader locks it.
    disk: Mutex<D>,
    /// Threads that want to lead: the background thread, and calls that write without a sync or need exclusive
    /// access.
    leader_free: Condvar,
    /// Threads that want to stage something while the log is blocked.
    buffer_free: Condvar,
    /// Threads that wait for an index, which may not be appended yet, and those whose changes are pinned.
    index_durable: Condvar,
    /// The background thread, while it is idle.
    background: Condvar,
    /// The thread that preallocates segments, while it is idle.
    preparer: Condvar,
    /// The leader, while a rotation waits for a segment that is being preallocated.
    segment_ready: Condvar,
    pub(crate) last_loss: LossCounter,
    pub(crate) clock: Clock,
    pub(crate) policy: CommitPolicy,
    /// Each public call checks this before it takes any lock.
    pub(crate) owner: OwnerProcess,
}

impl<D: Disk> Shared<D> {
    pub(crate) fn new(log: Log, disk: D) -> Self {
        let policy = log.options().commit;
        let fields = Fields::new(log);
        let last_loss = LossCounter::default();
        // The opening thread often syncs or closes for the others.
        last_loss.register_thread();
        Self {
            state: Mutex::new(WalState::new(fields)),
            disk: Mutex::new(disk),
            leader_free: Condvar::new(),
            buffer_free: Condvar::new(),
            index_durable: Condvar::new(),
            background: Condvar::new(),
            preparer: Condvar::new(),
            segment_ready: Condvar::new(),
            last_loss,
            clock: Clock::start(),
            policy,
            owner: OwnerProcess::current(),
        }
    }

    /// Locks the core. If a thread panicked while it held the lock, the core's state is unknown, and the log is
    /// poisoned.
    pub(crate) fn lock(&self) -> MutexGuard<'_, WalState> {
        self.state.lock().unwrap_or_else(|poisoned| {
            self.state.clear_poison();
            let mut state = poisoned.into_inner();
            self.poison_by_driver(&mut state);
            state
        })
    }

    /// Like [`Self::lock`], as the first step of a public call. Fails in a forked child.
    #[inline]
    pub(crate) fn enter(&self) -> Result<MutexGuard<'_, WalState>, Failure> {
        self.owner.check()?;
        Ok(self.lock())
    }

    /// Like [`Self::enter`], for a call that cannot return an error. Panics in a forked child.
    #[track_caller]
    pub(crate) fn inspect(&self) -> MutexGuard<'_, WalState> {
        self.owner.assert_current();
        self.lock()
    }

    /// Closes a forked child's copy of the lock, which the missing threads would keep open. The parent's lock stays.
    pub(crate) fn close_inherited_lock(&self) {
        if let Ok(mut disk) = self.disk.try_lock() {
            let _closed = disk.perform(&mut Op::Close { file: FileName::Lock });
        }
    }

    /// Locks the disk. It is free once there is no leader.
    pub(crate) fn disk(&self) -> MutexGuard<'_, D> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `add_frames` until it has staged something, and in between waits for capacity or frees it. Returns the
    /// lock, the position of the frames, and the result of `add_frames`. `is_durable`: the call is durable on return.
    pub(crate) fn stage<'a, T>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        is_durable: bool,
        mut add_frames: impl FnMut(&mut Log) -> Result<T, StageError>,
    ) -> Result<(MutexGuard<'a, WalState>, Range<Lsn>, T), AppendError> {
        loop {
            state.check_open()?;
            let start = state.log.end_watermark();
            match self.try_stage(&mut state, &mut add_frames) {
                Ok(Some(staged)) => {
                    let frames = start..state.log.end_watermark();
                    return Ok((state, frames, staged));
                }
                Ok(None) => {}
                Err(error) => return Err(self.refuse(state, error, is_durable)),
            }
            let result;
            (state, result) = self.reserve(state);
            result?;
        }
    }

    /// Stages the batch of a ticket, or adds it to the backlog. Blocks only if neither is possible. Returns the lock,
    /// the first index and the ticket's group.
    pub(crate) fn stage_ticket<'a>(
        &'a self,
        records: &[NewRecord<'_>],
        is_durable: bool,
    ) -> Result<(MutexGuard<'a, WalState>, Index, Arc<Group>), AppendError> {
        let mut state = self.enter()?;
        loop {
            state.check_open()?;
            let accepted = match self.try_stage(&mut state, |log| log.stage(records)) {
                Ok(Some(first)) => Ok(Some((first, state.join(&self.clock)))),
                Ok(None) => state.defer(records).inspect(|deferred| {
                    if deferred.is_some() {
                        self.notify_staged(&state, true);
                    }
                }),
                Err(error) => Err(error),
            };
            match accepted {
                Ok(Some((first, group))) => return Ok((state, first, group)),
                Ok(None) => {}
                Err(error) => return Err(self.refuse(state, error, is_durable)),
            }
            let result;
            (state, result) = self.reserve(state);
            result?;
        }
    }

    /// Returns the error of a refused append, after the sync that [`Log::must_sync_before`] demands.
    #[cold]
    fn refuse<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        error: AppendError,
        is_durable: bool,
    ) -> AppendError {
        if !is_durable || !state.log.must_sync_before(&error, state.next_index()) {
            return error;
        }
        let group = state.newest_group(&self.clock);
        self.wait(state, &group).map_or_else(AppendError::from, |()| error)
    }

    /// Calls `add_frames`, unless an exclusive call or the backlog comes first. Returns `None` if nothing was staged.
    fn try_stage<T>(
        &self,
        state: &mut WalState,
        add_frames: impl FnOnce(&mut Log) -> Result<T, StageError>,
    ) -> Result<Option<T>, AppendError> {
        if state.exclusive.is_some() || state.backlog.is_some() {
            return Ok(None);
        }
        let was_synced = !state.log.has_unsynced();
        match add_frames(&mut state.log) {
            Ok(staged) => {
                self.notify_staged(state, was_synced);
                Ok(Some(staged))
            }
            Err(StageError::Append(error)) => Err(error),
            Err(StageError::Full) => Ok(None),
        }
    }

    /// Wakes the threads for which a staged record brings work.
    fn notify_staged(&self, state: &WalState, was_synced: bool) {
        if state.watchers > 0 {
            self.index_durable.notify_all();
        }
        if was_synced {
            self.start_interval(state);
        }
        self.wake_preparer(state);
    }

    /// Performs the operations that block the log, or waits for the thread that does. May return early.
    fn reserve<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>) {
        self.resume_backlog(&mut state);
        if !state.is_claimed() {
            return self.lead(state, |state| !state.log.is_blocked() && state.backlog.is_none());
        }
        state.blocked += 1;
        state = wait(&self.buffer_free, state);
        state.blocked -= 1;
        (state, Ok(()))
    }

    /// Completes a change after its `frames` were staged and [claimed](Fields::claim_frames). Unless `is_durable`, they
    /// may stay in the buffer. After an error, they are not part of the open log.
    #[inline]
    pub(crate) fn commit<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        claim: Option<Arc<Claim>>,
        frames: &Range<Lsn>,
        is_durable: bool,
    ) -> Result<(), Failure> {
        if !is_durable && claim.is_none() {
            state.renew_fast_path();
            return Ok(());
        }
        let result = self.await_staged(state, is_durable);
        let Some(claim) = claim else { return result };
        match result {
            Err(failure) if failure.is_retryable() => {
                self.retry_or_withdraw(&claim, frames, is_durable, failure)
            }
            result => claim.report().and(result),
        }
    }

    /// Waits until everything staged is written, and also synced if `is_durable`.
    #[inline]
    fn await_staged<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        is_durable: bool,
    ) -> Result<(), Failure> {
        if !is_durable {
            return self.write_staged(state);
        }
        // `wait` repeats this request.
        state.log.request_sync()?;
        if !state.log.has_unsynced() {
            return Ok(());
        }
        let group = state.join(&self.clock);
        self.wait(state, &group)
    }

    /// Makes everything appended durable.
    pub(crate) fn sync(&self) -> Result<(), Failure> {
        let (mut state, staged) = self.await_backlog(self.lock());
        state.check_open().and(staged)?;
        state.log.request_sync()?;
        if state.log.has_unsynced() {
            let group = state.join(&self.clock);
            return self.wait(state, &group);
        }
        self.lead_if_leaderless(state)
    }

    /// Waits until `index` is durable, even if it is not appended yet. An unreported withdrawal ends the wait.
    pub(crate) fn wait_durable(&self, index: Index, handle: &LossCursor) -> Result<(), Failure> {
        let mut state = self.lock();
        loop {
            if (state.log.next_index()..state.next_index()).contains(&index) {
                let staged;
                (state, staged) = self.await_backlog(state);
                staged?;
            }
            if state.log.durable_next() > index {
                return Ok(());
            }
            state.check_usable()?;
            state.losses.report(&self.last_loss, handle)?;
            let is_appended = index < state.next_index();
            if is_appended && (state.is_stuck() || !matches!(self.policy, CommitPolicy::Interval(_))) {
                // `wait` repeats this request.
                state.log.request_sync()?;
                if state.log.has_unsynced() {
                    let group = state.join(&self.clock);
                    self.wait(state, &group)?;
                    state = self.lock();
                }
            } else {
                state.watchers += 1;
                state = wait(&self.index_durable, state);
                state.watchers -= 1;
            }
        }
    }
}

fn wait<'a>(condvar: &Condvar, state: MutexGuard<'a, WalState>) -> MutexGuard<'a, WalState> {
    // Ignoring the poison is safe here: the lock stays poisoned, and the next call of `lock` handles it.
    condvar.wait(state).unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
