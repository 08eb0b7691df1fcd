//! The backlog: records of tickets that arrive while the log is blocked, for example by a rotation or a prune.
//!
//! A frame cannot be encoded before its segment exists, but its index is known. So the records wait here as copies, and
//! their appends return. They are staged together, before any later record.
//!
//! While there is a backlog, a call has exclusive access or the log wants work. So every thread that performs that work
//! or ends that access also stages the backlog. If that work fails, the backlog stalls until the next request.

use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::blocking::group::Group;
use crate::blocking::group_commit::outcomes::Outcomes;
use crate::blocking::group_commit::{Exclusive, Fields, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::{AppendError, Failure};
use crate::format::frame::frame_bytes;
use crate::format::{BLOCK_END, to_u64, to_usize};
use crate::log::Log;
use crate::record::NewRecord;

/// Records that have an index, but are not staged yet.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    records: Vec<Deferred>,
    /// The payloads of all records, in order.
    payloads: Vec<u8>,
    /// Total length of the records' frames.
    frame_bytes: u64,
    pub(super) group: Arc<Group>,
    /// Number of futures that wait for the group.
    waiters: usize,
    attempt: Attempt,
}

/// The progress of the operations that must come before the backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Attempt {
    #[default]
    First,
    /// They failed, and no call has requested them since.
    Stalled,
    Repeated,
}

#[derive(Debug)]
struct Deferred {
    /// The record without its payload.
    header: NewRecord<'static>,
    payload_bytes: usize,
    ends_batch: bool,
}

impl Backlog {
    /// Number of records.
    pub(super) fn len(&self) -> u64 {
        to_u64(self.records.len())
    }

    /// Counts one more future that waits for `group`, if that is the backlog's.
    pub(super) fn count_waiter(&mut self, group: &Arc<Group>) {
        self.waiters += usize::from(Arc::ptr_eq(&self.group, group));
    }

    /// Whether `count` more records with frames of `bytes` fit in the buffer and in one segment.
    fn has_capacity(&self, log: &Log, count: usize, bytes: u64) -> bool {
        let options = log.options();
        let every = options.force_rotate_every.map_or(u64::MAX, u64::from);
        to_u64(log.group_bytes()) + self.frame_bytes <= to_u64(options.group_bytes_max())
            && self.frame_bytes + bytes <= (options.segment_bytes - BLOCK_END) / 2
            && self.len() + to_u64(count) <= every
    }

    fn push(&mut self, records: &[NewRecord<'_>], bytes: u64) {
        for (at, record) in records.iter().enumerate() {
            let (header, payload) = (record.with_payload(&[]), record.payload);
            let ends_batch = at + 1 == records.len();
            self.records.push(Deferred { header, payload_bytes: payload.len(), ends_batch });
            self.payloads.extend_from_slice(payload);
        }
        self.frame_bytes += bytes;
    }

    /// Stages all records. If that is impossible, the log has requested the operations that free capacity.
    fn stage(&self, log: &mut Log) -> bool {
        let mut rest = self.payloads.as_slice();
        let records = self.records.iter().map(|record| {
            let payload;
            (payload, rest) = rest.split_at(record.payload_bytes);
            (record.header.with_payload(payload), record.ends_batch)
        });
        log.stage_checked(self.frame_bytes, records).is_ok()
    }
}

impl Fields {
    /// Adds a batch to the backlog, and returns its first index and its group. Returns `None` if the caller must wait
    /// instead: the buffer is full, the next index is about to change, or the disk was full.
    pub(super) fn defer(
        &mut self,
        records: &[NewRecord<'_>],
    ) -> Result<Option<(Index, Arc<Group>)>, AppendError> {
        if self.exclusive == Some(Exclusive::MovesIndices)
            || self.log.is_cleaning_up()
            || self.has_failed_backlog()
        {
            return Ok(None);
        }
        let first = self.next_index();
        let bytes = self.log.check(records, first)?;
        let has_capacity =
            self.backlog.as_ref().is_none_or(|all| all.has_capacity(&self.log, records.len(), bytes));
        if !has_capacity || self.log.is_buffer_full() {
            return Ok(None);
        }
        let backlog = self.backlog.get_or_insert_default();
        backlog.push(records, bytes);
        Ok(Some((first, Arc::clone(&backlog.group))))
    }

    pub(super) fn has_failed_backlog(&self) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| backlog.attempt != Attempt::First)
    }

    /// Fails if the backlog is stalled.
    pub(super) fn check_backlog(&self) -> Result<(), Failure> {
        let is_stalled = self.backlog.as_ref().is_some_and(|backlog| backlog.attempt == Attempt::Stalled);
        if is_stalled { Err(self.last_failure()) } else { Ok(()) }
    }

    /// Fails the group of the backlog. If the log is still usable, the records stay, in a new group.
    pub(super) fn fail_backlog(&mut self, failure: &Failure, outcomes: &mut Outcomes) {
        let Some(backlog) = &mut self.backlog else { return };
        outcomes.push(std::mem::take(&mut backlog.group), Err(failure.clone()));
        backlog.waiters = 0;
        backlog.attempt = Attempt::Stalled;
        self.backlog.take_if(|backlog| backlog.records.is_empty() || !failure.is_retryable());
    }

    /// Removes the backlog's records from index `from` on.
    pub(super) fn truncate_backlog(&mut self, from: Index) {
        let kept = to_usize(from.get().saturating_sub(self.log.next_index().get()));
        let Some(backlog) = &mut self.backlog else { return };
        for record in backlog.records.drain(kept.min(backlog.records.len())..) {
            backlog.payloads.truncate(backlog.payloads.len() - record.payload_bytes);
            backlog.frame_bytes -=
                frame_bytes(u32::try_from(record.payload_bytes).expect("a payload must have at most 1 GiB"));
        }
    }

    /// Ends a backlog whose records are all withdrawn.
    pub(super) fn remove_empty_backlog(&mut self, failure: &Failure, outcomes: &mut Outcomes) {
        if let Some(backlog) = self.backlog.take_if(|backlog| backlog.records.is_empty()) {
            outcomes.push(backlog.group, Err(failure.clone()));
        }
    }
}

impl<D: Disk> Shared<D> {
    /// Stages the backlog if the log has capacity. Returns whether there is no backlog any more.
    pub(super) fn stage_backlog(&self, state: &mut WalState) -> bool {
        if state.backlog.is_none() {
            return true;
        }
        let Fields { backlog, log, groups, .. } = &mut **state;
        let staged = backlog.take_if(|all| all.attempt != Attempt::Stalled && all.stage(log));
        let Some(Backlog { group, waiters, .. }) = staged else {
            return false;
        };
        groups.adopt(group, log.end_watermark(), waiters);
        if waiters > 0 {
            log.request_sync().expect("a poisoned log must have no backlog");
        }
        self.notify_staged(state, true);
        if state.blocked > 0 {
            self.buffer_free.notify_all();
        }
        true
    }

    /// Makes another attempt to stage a stalled backlog. That may leave work for the log.
    pub(super) fn resume_backlog(&self, state: &mut WalState) {
        let Some(backlog) = state.backlog.as_mut().filter(|all| all.attempt == Attempt::Stalled) else {
            return;
        };
        backlog.attempt = Attempt::Repeated;
        if !state.is_claimed() {
            self.stage_backlog(state);
        }
    }

    /// Returns when the present backlog, if any, is staged or has failed. There may be a newer one by then.
    pub(crate) fn await_backlog<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> (MutexGuard<'a, WalState>, Result<(), Failure>) {
        let Some(group) = state.backlog.as_ref().map(|backlog| Arc::clone(&backlog.group)) else {
            return (state, Ok(()));
        };
        while state.is_deferred(&group) {
            // Another thread may meet the failure, so the backlog records it.
            (state, _) = self.reserve(state);
        }
        let result = if state.has_failed_backlog() { Err(state.last_failure()) } else { Ok(()) };
        (state, result)
    }
}
