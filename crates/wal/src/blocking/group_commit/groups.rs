//! The queue of groups that are not settled.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::blocking::group::Group;
use crate::blocking::group_commit::outcomes::Outcomes;
use crate::error::Failure;
use crate::id::Lsn;
use crate::log::commit::delay::CommitDelay;

/// The groups that callers may wait for. A record without such a caller is in no group.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// Oldest first.
    pending: VecDeque<Pending>,
    /// Settled groups, kept for reuse once no ticket or thread refers to them.
    settled: VecDeque<Arc<Group>>,
    pub(super) delay: CommitDelay,
}

/// A group that is not settled.
#[derive(Debug)]
pub(super) struct Pending {
    end: Lsn,
    group: Arc<Group>,
    /// The time at which the group began to wait for its write, if it had to.
    since: Option<Duration>,
    /// Number of threads and futures that wait for the group, including the leader.
    waiters: usize,
    /// A waiting thread of this group is awake, or is woken soon after the leader leaves.
    pub(super) has_standby: bool,
}

impl Groups {
    /// Returns the group of the buffer from `start` to `end`, or creates it. `since` is called for a new group.
    pub(super) fn join(
        &mut self,
        start: Lsn,
        end: Lsn,
        since: impl FnOnce() -> Option<Duration>,
    ) -> Arc<Group> {
        if let Some(last) = self.pending.back_mut().filter(|last| last.end > start || last.end == end) {
            last.end = end;
            return Arc::clone(&last.group);
        }
        let group = self.fresh();
        self.pending.push_back(Pending { since: since(), ..Pending::new(Arc::clone(&group), end) });
        group
    }

    /// Adds the group of a backlog that was just staged.
    pub(super) fn adopt(&mut self, group: Arc<Group>, end: Lsn, waiters: usize) {
        self.pending.push_back(Pending { waiters, ..Pending::new(group, end) });
        (0..waiters).for_each(|_| self.delay.arrive());
    }

    /// Counts one more thread or future that waits for `group`, unless the group is settled.
    pub(super) fn count_waiter(&mut self, group: &Arc<Group>) {
        if let Some(pending) = self.get_mut(group) {
            pending.waiters += 1;
            self.delay.arrive();
        }
    }

    pub(super) fn contains(&self, group: &Arc<Group>) -> bool {
        self.position(group).is_some()
    }

    pub(super) fn get_mut(&mut self, group: &Arc<Group>) -> Option<&mut Pending> {
        self.position(group).map(|at| &mut self.pending[at])
    }

    pub(super) fn newest(&self) -> Option<&Arc<Group>> {
        self.pending.back().map(|pending| &pending.group)
    }

    /// The oldest group that has a standby.
    pub(super) fn guarded(&self) -> Option<&Group> {
        self.pending.iter().find(|pending| pending.has_standby).map(|pending| &*pending.group)
    }

    /// For each group up to `written` that had to wait for its write, returns once when that wait began.
    pub(super) fn take_wait_starts(&mut self, written: Lsn) -> impl Iterator<Item = Duration> {
        let written = self.pending.iter_mut().filter(move |pending| pending.end <= written);
        written.filter_map(|pending| pending.since.take())
    }

    /// Settles the groups that end at or before `durable`.
    pub(super) fn succeed_until(&mut self, durable: Lsn, outcomes: &mut Outcomes) {
        while self.pending.front().is_some_and(|pending| pending.end <= durable) {
            self.settle(0, Ok(()), outcomes);
        }
    }

    /// Fails the groups that end after `kept`.
    pub(super) fn fail_after(&mut self, kept: Lsn, failure: &Failure, outcomes: &mut Outcomes) {
        while self.pending.back().is_some_and(|pending| pending.end > kept) {
            self.settle(self.pending.len() - 1, Err(failure.clone()), outcomes);
        }
    }

    /// Fails `group`. Returns `false` if it is settled already.
    pub(super) fn fail(&mut self, group: &Arc<Group>, failure: &Failure, outcomes: &mut Outcomes) -> bool {
        self.position(group).map(|at| self.settle(at, Err(failure.clone()), outcomes)).is_some()
    }

    fn settle(&mut self, at: usize, outcome: Result<(), Failure>, outcomes: &mut Outcomes) {
        let pending = self.pending.remove(at).expect("the position must be that of a pending group");
        if self.settled.len() < SETTLED_KEPT {
            self.settled.push_back(Arc::clone(&pending.group));
        }
        self.delay.leave(pending.waiters);
        outcomes.push(pending.group, outcome);
    }

    fn position(&self, group: &Arc<Group>) -> Option<usize> {
        self.pending.iter().rposition(|pending| Arc::ptr_eq(&pending.group, group))
    }

    fn fresh(&mut self) -> Arc<Group> {
        if let Some(mut group) = self.settled.pop_front() {
            if let Some(unshared) = Arc::get_mut(&mut group) {
                unshared.reset();
                return group;
            }
            if self.settled.len() < SETTLED_KEPT {
                self.settled.push_back(group);
            }
        }
        Arc::default()
    }
}

impl Pending {
    fn new(group: Arc<Group>, end: Lsn) -> Self {
        Self { end, group, since: None, waiters: 0, has_standby: false }
    }
}

/// Maximum number of settled groups that are kept for reuse.
const SETTLED_KEPT: usize = 4;
