//! The leader: the one thread that performs operations, and how it passes that role on.

use std::sync::PoisonError;

use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::{Fields, Shared, WalState, wait};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::Failure;
use crate::op::Op;
use crate::options::CommitPolicy;

impl<D: Disk> Shared<D> {
    /// Gives up a turn to lead that this thread no longer needs. Wakes the next candidate, or performs the pending
    /// work if there is none.
    pub(crate) fn pass<'a>(&'a self, state: MutexGuard<'a, WalState>) {
        if state.is_claimed() {
            return;
        }
        if !self.wake_successor(&state) && state.log.wants_work() {
            drop(self.lead_for_others(state));
        }
    }

    /// Leads on behalf of other threads and settles their groups.
    pub(crate) fn lead_for_others<'a>(&'a self, state: MutexGuard<'a, WalState>) -> MutexGuard<'a, WalState> {
        let (state, _, outcomes) = self.perform_all(state, |_| true);
        self.announce(state, outcomes)
    }

    /// Performs all pending operations.
    pub(crate) fn lead_all<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>) {
        self.lead(state, |_| false)
    }

    /// Performs operations until `goal` is reached and another thread can continue, or until there are none. Returns
    /// the first failure before the goal for the caller to report. Operations after a failure clean up.
    pub(super) fn lead<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
        goal: impl Fn(&Fields) -> bool,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>) {
        let (state, result, outcomes) = self.perform_all(state, goal);
        (self.announce(state, outcomes), result)
    }

    /// Wakes the threads whose groups are settled, without holding a lock.
    pub(super) fn announce<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
        mut outcomes: Outcomes,
    ) -> MutexGuard<'a, WalState> {
        if outcomes.are_empty() {
            return state;
        }
        drop(state);
        outcomes.announce();
        self.lock()
    }

    /// Like [`Self::lead`], but the caller must announce the last outcomes.
    pub(super) fn perform_all<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
        goal: impl Fn(&Fields) -> bool,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>, Outcomes) {
        // Dropped last, and therefore without a lock.
        let mut seat = LeaderGuard { shared: self, is_left: false };
        let mut state = state;
        let mut disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
        state.has_leader = true;
        let mut result = Ok(());
        let mut outcomes = Outcomes::default();
        let mut failures = 0;
        while failures < FAILURES_MAX {
            if state.exclusive.is_none() {
                self.stage_backlog(&mut state);
            }
            let is_reached = goal(&state);
            if is_reached && (state.has_successor() || state.log.is_done()) {
                break;
            }
            if !outcomes.are_empty() {
                drop(state);
                outcomes.announce();
                state = self.lock();
            }
            state = self.gather(state);
            let Some(op) = state.log.poll_op() else {
                if state.log.awaits_spare() {
                    state = wait(&self.segment_ready, state);
                    continue;
                }
                break;
            };
            if state.blocked > 0 && !state.log.is_blocked() {
                self.buffer_free.notify_all();
            }
            let completed;
            (state, completed) = self.perform(state, &mut *disk, op, &mut outcomes);
            failures += u32::from(completed.is_err());
            if !is_reached {
                result = result.and(completed);
            }
            self.end_pause(&mut state, &mut outcomes);
            if state.blocked > 0 && !state.log.is_blocked() {
                self.buffer_free.notify_all();
            }
        }
        drop(disk);
        state.has_leader = false;
        seat.is_left = true;
        self.hand_off(&state);
        (state, result, outcomes)
    }

    /// Performs one operation outside the lock and passes its outcome to the core. Adds settled groups to `outcomes`.
    fn perform<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        disk: &mut D,
        mut op: Op,
        outcomes: &mut Outcomes,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>) {
        let commit = state.log.commit_in_flight();
        drop(state);
        let started = commit.map(|_| self.clock.now());
        let outcome = disk.perform(&mut op);
        let took = started.map(|started| self.clock.now().saturating_sub(started));
        state = self.lock();
        let is_removal = state.log.is_removing();
        let next = state.log.next_index();
        let completed = state.log.handle_completion_keeping(op, outcome);
        // Record the effects before the lock is released, so that no call sees the log without them.
        state.retire_claims();
        match &completed {
            // A new segment may begin below the end of the old one.
            Ok(()) => state.note_truncation(next),
            Err(failure) if is_removal && failure.is_retryable() => {}
            Err(failure) => state.handle_failure(failure, outcomes),
        }
        if let (Some(commit), Some(took), Some(started), Ok(())) = (commit, took, started, &completed) {
            let Fields { log, groups, .. } = &mut **state;
            if commit.writes() {
                for since in groups.take_wait_starts(log.written_watermark()) {
                    log.count_queue_wait(started.saturating_sub(since));
                }
            }
            if commit.syncs() {
                groups.delay.handle_sync(took);
            }
            if let Some(slow) = log.count_commit(commit, took) {
                drop(state);
                slow.report(took);
                state = self.lock();
            }
        }
        state.settle_durable(outcomes);
        (state, completed)
    }

    /// Under [`CommitPolicy::Group`], yields before the group is written, so that threads that are ready can append
    /// to it.
    fn gather<'a>(&'a self, mut state: MutexGuard<'a, WalState>) -> MutexGuard<'a, WalState> {
        let CommitPolicy::Group { max_bytes } = self.policy else { return state };
        loop {
            let bytes = state.log.group_bytes();
            if bytes == 0 || bytes >= max_bytes || state.log.is_blocked() || state.groups.delay.is_complete()
            {
                return state;
            }
            drop(state);
            std::thread::yield_now();
            state = self.lock();
            if state.log.group_bytes() == bytes {
                return state;
            }
        }
    }

    /// Wakes one thread that wants to lead, and all that want to stage.
    pub(super) fn hand_off(&self, state: &WalState) {
        self.wake_preparer(state);
        if state.is_stuck() {
            self.start_interval(state);
        }
        if !self.wake_successor(state) && state.log.wants_work() {
            // Only futures wait for it.
            self.wake_background(state);
        }
        if state.blocked > 0 {
            self.buffer_free.notify_all();
        }
    }

    /// Wakes the next candidate. It leads, takes exclusive access, or wakes the next one. Returns `false` if there is
    /// none.
    pub(super) fn wake_successor(&self, state: &WalState) -> bool {
        if state.candidates > 0 {
            // If a call waits for exclusive access, only that one can continue.
            if state.exclusive.is_some() {
                self.leader_free.notify_all();
            } else {
                self.leader_free.notify_one();
            }
            return true;
        }
        state.groups.guarded().inspect(|group| group.wake_standby()).is_some()
    }

    /// Returns when another thread passes the turn to lead to this one, or spuriously. See [`Self::pass`].
    pub(crate) fn wait_for_turn<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> MutexGuard<'a, WalState> {
        if !state.is_claimed() {
            self.wake_successor(&state);
        }
        state.candidates += 1;
        state = wait(&self.leader_free, state);
        state.candidates -= 1;
        state
    }

    pub(super) fn lead_if_leaderless<'a>(&'a self, state: MutexGuard<'a, WalState>) -> Result<(), Failure> {
        if state.is_claimed() { Ok(()) } else { self.lead(state, Fields::has_successor).1 }
    }

    /// Poisons the log after a panic, because the state of its files is unknown. Wakes all waiting threads with that
    /// error.
    pub(super) fn poison_by_driver(&self, state: &mut WalState) {
        state.log.poison_by_driver("a thread panicked while it used the log");
        state.has_leader = false;
        state.is_led_in_background = false;
        state.exclusive = None;
        // A callback may have panicked after its sync. The records of that sync are durable.
        let (failure, mut outcomes) = (state.last_failure(), Outcomes::default());
        state.settle_durable(&mut outcomes);
        state.handle_failure(&failure, &mut outcomes);
        self.end_pause(state, &mut outcomes);
        outcomes.announce();
        self.leader_free.notify_all();
        self.buffer_free.notify_all();
        self.background.notify_all();
        self.segment_ready.notify_all();
    }
}

/// Number of failures after which a leader leaves. On a full disk, other threads can keep requesting the write,
/// and the leader may be the one that frees space.
const FAILURES_MAX: u32 = 4;

/// Marks a thread as the leader. If the leader panics, this poisons the log and wakes the threads that wait for it.
struct LeaderGuard<'a, D: Disk> {
    shared: &'a Shared<D>,
    is_left: bool,
}

impl<D: Disk> Drop for LeaderGuard<'_, D> {
    fn drop(&mut self) {
        if !self.is_left {
            let mut state = self.shared.lock();
            self.shared.poison_by_driver(&mut state);
        }
    }
}
