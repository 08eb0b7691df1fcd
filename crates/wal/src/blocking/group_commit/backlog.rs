//! The backlog: records of tickets that arrive while the log is blocked, for example by a rotation or a prune.
//!
//! A frame cannot be encoded before its segment exists, but its index is known. So the records wait here as copies, and
//! their appends return. They are staged together, before any later record, or they fail together.
//!
//! While there is a backlog, a call has exclusive access or the log wants work. So every thread that performs that work
//! or ends that access also stages the backlog.

use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::blocking::group::Group;
use crate::blocking::group_commit::{Exclusive, Fields, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::AppendError;
use crate::format::{BLOCK_END, to_u64};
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
    pub(super) tickets: u64,
    /// Number of futures that wait for the group.
    waiters: usize,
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
        self.tickets += 1;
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
        if self.exclusive == Some(Exclusive::MovesIndices) || self.log.is_cleaning_up() {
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
}

impl<D: Disk> Shared<D> {
    /// Stages the backlog if the log has capacity. Returns whether there is no backlog any more.
    pub(super) fn stage_backlog(&self, state: &mut WalState) -> bool {
        if state.backlog.is_none() {
            return true;
        }
        let Fields { backlog, log, groups, .. } = &mut **state;
        let Some(Backlog { group, tickets, waiters, .. }) = backlog.take_if(|all| all.stage(log)) else {
            return false;
        };
        groups.adopt(group, log.end_watermark(), tickets, waiters);
        if waiters > 0 {
            log.request_sync().expect("a poisoned log must have no backlog");
        }
        self.notify_staged(state, true);
        if state.blocked > 0 {
            self.buffer_free.notify_all();
        }
        true
    }

    /// Returns when the present backlog, if any, is staged or has failed. There may be a newer one by then.
    pub(crate) fn await_backlog<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
    ) -> MutexGuard<'a, WalState> {
        let Some(group) = state.backlog.as_ref().map(|backlog| Arc::clone(&backlog.group)) else {
            return state;
        };
        while state.is_deferred(&group) {
            // A failure goes to the tickets of the backlog.
            (state, _) = self.reserve(state);
        }
        state
    }
}
