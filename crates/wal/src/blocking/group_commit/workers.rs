//! Sleep and wake-up of the log's own threads: the background thread, and the one that preallocates segments.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use crate::blocking::group::Group;
use crate::blocking::group_commit::{Shared, WalState, wait};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::options::CommitPolicy;

/// Flags of the background thread and of the thread that preallocates segments.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Background {
    pub(crate) sleeps: bool,
    /// The thread that preallocates segments sleeps.
    pub(super) preparer_sleeps: bool,
    pub(crate) must_stop: bool,
}

impl<D: Disk> Shared<D> {
    /// Sleeps until the background thread is woken, or until `deadline`. If there is no leader, first passes the turn
    /// on.
    pub(crate) fn sleep_in_background<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        deadline: Option<Duration>,
    ) -> MutexGuard<'a, WalState> {
        if !state.is_claimed() {
            self.wake_successor(&state);
        }
        state.background.sleeps = true;
        state = match deadline {
            None => wait(&self.background, state),
            Some(deadline) => {
                let timeout = deadline.saturating_sub(self.clock.now());
                let waited = self.background.wait_timeout(state, timeout);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
        };
        state.background.sleeps = false;
        state
    }

    /// Makes the background thread settle `group`, unless another thread is about to. `is_new`: this future was not
    /// counted as a waiter yet.
    pub(crate) fn kick_background(&self, group: &Arc<Group>, is_new: bool) {
        let mut state = self.lock();
        if group.outcome().is_some() || state.log.request_sync().is_err() {
            return;
        }
        if is_new {
            state.groups.count_waiter(group);
            if let Some(backlog) = &mut state.backlog {
                backlog.count_waiter(group);
            }
        }
        if state.is_deferred(group) {
            self.resume_backlog(&mut state);
        }
        if state.has_leader {
            return;
        }
        if state.groups.guarded().is_none() {
            self.wake_background(&state);
        } else if state.missing() == 0 {
            self.wake_successor(&state);
        }
    }

    pub(crate) fn stop_background(&self) {
        let mut state = self.lock();
        state.background.must_stop = true;
        self.background.notify_all();
        self.preparer.notify_all();
        self.leader_free.notify_all();
    }

    /// Under [`CommitPolicy::Interval`], lets the background thread see that there are unsynced records.
    pub(super) fn start_interval(&self, state: &WalState) {
        if matches!(self.policy, CommitPolicy::Interval(_)) {
            self.wake_background(state);
        }
    }

    pub(super) fn wake_background(&self, state: &WalState) {
        if state.background.sleeps {
            self.background.notify_one();
        }
    }

    pub(super) fn wake_preparer(&self, state: &WalState) {
        if state.background.preparer_sleeps && state.log.wants_spare() {
            self.preparer.notify_one();
        }
    }

    pub(crate) fn sleep_until_spare_is_wanted<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> MutexGuard<'a, WalState> {
        state.background.preparer_sleeps = true;
        state = wait(&self.preparer, state);
        state.background.preparer_sleeps = false;
        state
    }

    /// Notifies a waiting rotation that an operation on its preallocated segment has ended.
    pub(crate) fn notify_spare_done(&self) {
        self.segment_ready.notify_all();
    }
}
