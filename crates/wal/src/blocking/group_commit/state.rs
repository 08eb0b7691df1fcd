//! The state under the main lock, and the fast path of an append.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::slice;
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::blocking::clock::Clock;
use crate::blocking::closing::Closing;
use crate::blocking::group::Group;
use crate::blocking::group_commit::backlog::Backlog;
use crate::blocking::group_commit::groups::Groups;
use crate::blocking::group_commit::losses::Losses;
use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::workers::Background;
use crate::blocking::group_commit::{Claim, Exclusive};
use crate::blocking::truncation_chain::TruncationChain;
use crate::error::Failure;
use crate::log::Log;
use crate::record::NewRecord;

/// The state that the main lock protects, with the limit of the fast path.
///
/// Any other mutable access to the fields resets the limit, so no change of them can be missed.
#[derive(Debug)]
pub(crate) struct WalState {
    fields: Fields,
    /// What [`Fields::fast_until`] returned after the last change of the fields, or 0.
    fast_until: u64,
}

/// The fields of [`WalState`]. The main lock protects them and is held only briefly.
#[derive(Debug)]
pub(crate) struct Fields {
    pub(crate) log: Log,
    pub(super) backlog: Option<Backlog>,
    pub(super) groups: Groups,
    pub(super) has_leader: bool,
    /// The leader is the background thread, which looks for more work before it leaves.
    pub(super) is_led_in_background: bool,
    /// A call has exclusive access, or gets it from the present leader: no other thread stages or starts to lead.
    pub(super) exclusive: Option<Exclusive>,
    /// Number of threads that sleep on `leader_free`, on `buffer_free` and on `index_durable`.
    pub(super) candidates: usize,
    pub(super) blocked: usize,
    pub(super) watchers: usize,
    pub(crate) background: Background,
    pub(crate) is_closed: bool,
    pub(crate) truncations: TruncationChain,
    /// The claims of the newest unwritten changes, oldest first. No change lies between or after them.
    pub(super) claims: VecDeque<Arc<Claim>>,
    pub(crate) losses: Losses,
    /// The futures of tickets that wait to withdraw their batches, as a group that only wakes them.
    pub(crate) paused: Option<Arc<Group>>,
    /// The last failure after which the log was still usable.
    retryable: Option<Failure>,
    /// The last handle is dropped, and the background thread closes the log before it ends.
    pub(crate) closing: Option<Closing>,
}

impl WalState {
    pub(super) fn new(fields: Fields) -> Self {
        Self { fields, fast_until: 0 }
    }

    /// Allows the fast path to the next appends, until the fields change in another way.
    pub(super) fn renew_fast_path(&mut self) {
        self.fast_until = self.fields.fast_until();
    }

    /// Appends `record` if that needs only a copy into the buffer. Otherwise changes nothing and returns `None`.
    #[inline]
    pub(crate) fn append_fast(&mut self, record: &NewRecord<'_>) -> Option<Index> {
        let Self { fields, fast_until } = self;
        if *fast_until == 0 {
            return None;
        }
        debug_assert!(*fast_until == fields.fast_until(), "the limit must be current");
        let index = fields.log.stage_fast(record, *fast_until)?;
        fields.log.count_appended(slice::from_ref(record));
        Some(index)
    }
}

impl Deref for WalState {
    type Target = Fields;

    #[inline]
    fn deref(&self) -> &Fields {
        &self.fields
    }
}

impl DerefMut for WalState {
    #[inline]
    fn deref_mut(&mut self) -> &mut Fields {
        self.fast_until = 0;
        &mut self.fields
    }
}

impl Fields {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            backlog: None,
            groups: Groups::default(),
            has_leader: false,
            is_led_in_background: false,
            exclusive: None,
            candidates: 0,
            blocked: 0,
            watchers: 0,
            background: Background::default(),
            is_closed: false,
            truncations: TruncationChain::default(),
            claims: VecDeque::new(),
            losses: Losses::default(),
            paused: None,
            retryable: None,
            closing: None,
        }
    }

    /// Index that the next append gets.
    pub(crate) fn next_index(&self) -> Index {
        Index::new(self.log.next_index().get() + self.backlog.as_ref().map_or(0, Backlog::len))
    }

    /// Whether any appended record is not durable yet.
    pub(crate) fn has_unsynced(&self) -> bool {
        self.log.has_unsynced() || self.backlog.is_some()
    }

    /// Whether `group` is that of the backlog.
    pub(super) fn is_deferred(&self, group: &Arc<Group>) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| Arc::ptr_eq(&backlog.group, group))
    }

    /// Whether a thread leads or has exclusive access.
    pub(crate) fn is_claimed(&self) -> bool {
        self.has_leader || self.exclusive.is_some()
    }

    /// Whether another thread can lead next.
    pub(crate) fn has_successor(&self) -> bool {
        self.candidates > 0 || self.is_led_in_background || self.groups.guarded().is_some()
    }

    /// Number of threads that should arrive before the next sync starts. 0 if the buffer is full.
    pub(super) fn missing(&self) -> usize {
        if self.log.is_buffer_full() { 0 } else { self.groups.delay.missing() }
    }

    pub(crate) fn check_open(&self) -> Result<(), Failure> {
        if self.is_closed { Err(Failure::Closed) } else { Ok(()) }
    }

    /// Fails if the log is closed or poisoned.
    pub(crate) fn check_usable(&self) -> Result<(), Failure> {
        self.check_open()?;
        self.log.check_poison()
    }

    /// Returns the group that contains everything staged so far, or creates it.
    pub(super) fn join(&mut self, clock: &Clock) -> Arc<Group> {
        let waits = self.has_leader || self.missing() > 0;
        self.groups.join(self.log.group_start(), self.log.end_watermark(), || waits.then(|| clock.now()))
    }

    /// Like [`Self::join`], but includes the backlog.
    pub(crate) fn newest_group(&mut self, clock: &Clock) -> Arc<Group> {
        match &self.backlog {
            Some(backlog) => Arc::clone(&backlog.group),
            None => self.join(clock),
        }
    }

    /// A group that succeeds only if the entries before `end` are durable. Some of them must not be durable yet.
    pub(crate) fn group_until(&mut self, end: Index, clock: &Clock) -> Arc<Group> {
        if end <= self.log.next_index() { self.join(clock) } else { self.newest_group(clock) }
    }

    /// The reason for which the last operations failed.
    pub(super) fn last_failure(&self) -> Failure {
        let poison = self.log.poison().cloned().map(Failure::Poisoned);
        poison.or(self.retryable.clone()).unwrap_or(Failure::Closed)
    }

    /// If the next index has moved back from `before`, fails the tickets of the removed entries.
    pub(crate) fn note_truncation(&mut self, before: Index) {
        if self.log.next_index() < before {
            self.truncations.push(self.log.next_index());
        }
    }

    /// Adds the groups that are durable to `outcomes`.
    pub(super) fn settle_durable(&mut self, outcomes: &mut Outcomes) {
        self.groups.succeed_until(self.log.durable_watermark(), outcomes);
    }

    /// Fails the groups that `failure` concerns.
    pub(super) fn handle_failure(&mut self, failure: &Failure, outcomes: &mut Outcomes) {
        let kept = if failure.is_retryable() {
            self.retryable = Some(failure.clone());
            self.revoke(failure);
            self.log.written_watermark()
        } else {
            self.log.durable_watermark()
        };
        self.groups.fail_after(kept, failure, outcomes);
        self.fail_backlog(failure, outcomes);
    }

    /// Offset up to which an append only has to copy its record into the buffer. 0 if an append has more to do.
    fn fast_until(&self) -> u64 {
        let is_open = !self.is_closed && self.exclusive.is_none() && self.backlog.is_none();
        // The first unsynced record wakes the background thread. Any record may wake a watcher or the preparer.
        let wakes_none = self.log.has_unsynced() && self.watchers == 0 && !self.background.preparer_sleeps;
        if is_open && wakes_none && self.claims.is_empty() { self.log.fast_until() } else { 0 }
    }
}
