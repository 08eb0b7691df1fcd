//! How a thread waits for its group, and when it leads.

use std::sync::Arc;

use crate::blocking::group::Group;
use crate::blocking::group_commit::{Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::Failure;

impl<D: Disk> Shared<D> {
    /// Writes everything staged to the operating system.
    pub(crate) fn flush(&self) -> Result<(), Failure> {
        let (mut state, staged) = self.await_backlog(self.lock());
        state.check_open().and(staged)?;
        state.log.request_flush()?;
        let state = self.wait_until_written(state)?;
        self.lead_if_leaderless(state)
    }

    /// Like [`Self::flush`], but a failure that does not concern the staged records is left for later calls.
    pub(crate) fn write_staged<'a>(&'a self, state: MutexGuard<'a, WalState>) -> Result<(), Failure> {
        let state = self.wait_until_written(state)?;
        if !state.is_claimed() {
            drop(self.lead_for_others(state));
        }
        Ok(())
    }

    fn wait_until_written<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> Result<MutexGuard<'a, WalState>, Failure> {
        let mut end = state.log.end_watermark();
        loop {
            if state.log.written_watermark() >= end {
                return Ok(state);
            }
            // Fails if the log was closed or poisoned while this thread waited.
            if let Err(failure) = state.check_open().and_then(|()| state.log.request_flush()) {
                self.pass(state);
                return Err(failure);
            }
            if end > state.log.end_watermark() {
                // A call has withdrawn its change.
                end = state.log.end_watermark();
            } else if state.is_claimed() {
                state = self.wait_for_turn(state);
            } else {
                let (next, result) = self.lead(state, |state| state.log.written_watermark() >= end);
                state = next;
                result?;
            }
        }
    }

    /// Waits until `group` is settled, and leads if necessary. Returns the group's outcome.
    pub(crate) fn wait<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        group: &Arc<Group>,
    ) -> Result<(), Failure> {
        if state.is_deferred(group) {
            // The group gets the failure.
            (state, _) = self.await_backlog(state);
        }
        state.groups.count_waiter(group);
        self.settle(state, group)
    }

    /// Settles the newest group on behalf of waiting futures. The background thread calls this.
    pub(crate) fn wait_for_others<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> MutexGuard<'a, WalState> {
        let Some(group) = state.groups.newest().cloned() else {
            return self.lead_for_others(state);
        };
        state.is_led_in_background = true;
        let _told_to_the_futures = self.settle(state, &group);
        state = self.lock();
        state.is_led_in_background = false;
        state
    }

    fn settle<'a>(&'a self, mut state: MutexGuard<'a, WalState>, group: &Arc<Group>) -> Result<(), Failure> {
        let mut is_standby = false;
        // The end of the wait for other threads, and the number that was missing when it began.
        let mut gathering = None;
        loop {
            if let Some(outcome) = group.outcome() {
                let outcome = outcome.clone();
                self.pass(state);
                return outcome;
            }
            let Some(has_standby) = state.groups.get_mut(group).map(|pending| pending.has_standby) else {
                // The last leader is about to announce the outcome. The log may have failed since.
                drop(state);
                return group.wait().clone();
            };
            // Request the sync first: the leader then continues until this group is durable or has failed.
            if let Err(failure) = state.log.request_sync() {
                self.pass(state);
                return Err(failure);
            }
            let is_left_to_others = has_standby && !is_standby;
            let mut timeout = None;
            if !state.is_claimed() {
                if !is_left_to_others && state.missing() > 0 {
                    let now = self.clock.now();
                    let delay = &mut state.groups.delay;
                    let start = || (now.saturating_add(delay.max_wait()), delay.missing());
                    let (until, missing) = *gathering.get_or_insert_with(start);
                    if is_standby && now >= until {
                        delay.give_up(missing);
                    }
                    timeout = Some(until.saturating_sub(now));
                }
                if state.missing() == 0 {
                    state.groups.delay.start();
                    if let Some(state_after) = self.lead_group(state, group) {
                        state = state_after;
                        continue;
                    }
                    return group.wait().clone();
                }
            }
            if is_left_to_others {
                drop(state);
                return group.wait().clone();
            }
            is_standby = true;
            state.groups.get_mut(group).expect("the lock was held since the check").has_standby = true;
            drop(state);
            group.guard(timeout);
            if let Some(outcome) = group.outcome() {
                return outcome.clone();
            }
            state = self.lock();
        }
    }

    /// Leads until `group` is settled. Returns the lock if it is not settled.
    fn lead_group<'a>(
        &'a self,
        state: MutexGuard<'a, WalState>,
        group: &Arc<Group>,
    ) -> Option<MutexGuard<'a, WalState>> {
        let (mut state, result, mut outcomes) =
            self.perform_all(state, |state| !state.groups.contains(group));
        if let Err(failure) = result
            && state.groups.fail(group, &failure, &mut outcomes)
        {
            // The thread that was woken to lead next may have belonged to this group.
            self.hand_off(&state);
        }
        if state.groups.contains(group) {
            return Some(self.announce(state, outcomes));
        }
        drop(state);
        outcomes.announce();
        None
    }
}
