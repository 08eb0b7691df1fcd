//! Staging: validates a change, encodes its frame into the write buffer, and records how to undo it.

use samestep_replay_traits::Index;

use crate::error::{AppendError, Failure, SnapshotError, StageError, TruncateError};
use crate::format::frame::{FLAG_MORE, Kind, frame_bytes};
use crate::format::{NUMBER_LIMIT, to_u64};
use crate::log::buffer::Body;
use crate::log::undo::UndoStep;
use crate::log::{Log, MARK_BYTES, RotationRequest};
use crate::read::segment_index::{SnapshotMark, StateRecord};
use crate::record::NewRecord;

impl Log {
    /// Adds `records` to the buffer as one batch, and returns the index of the first. A crash keeps the whole batch or
    /// none of it. The batch is not durable yet: call [`Self::request_sync`] for that.
    pub fn stage(&mut self, records: &[NewRecord<'_>]) -> Result<Index, StageError> {
        let first = self.active.view.next_index();
        self.check_poison().map_err(|failure| StageError::Append(failure.into()))?;
        // Most batches have one record.
        if let [record] = records {
            let bytes = self.check_record(record, first).map_err(StageError::Append)?;
            self.reserve(bytes)?;
            self.stage_entry(record, first.get(), 0);
            return Ok(first);
        }
        let bytes = self.check_batch(records, first).map_err(StageError::Append)?;
        let last = records.len() - 1;
        self.stage_checked(bytes, records.iter().enumerate().map(|(at, record)| (*record, at == last)))?;
        Ok(first)
    }

    /// Stages all of `records` or none. They have passed [`Self::check`], which returned `bytes` in total. The flag
    /// marks the last record of a batch.
    pub(crate) fn stage_checked<'a>(
        &mut self,
        bytes: u64,
        records: impl Iterator<Item = (NewRecord<'a>, bool)>,
    ) -> Result<(), StageError> {
        self.reserve(bytes)?;
        for (record, is_last) in records {
            self.stage_entry(&record, self.next_index().get(), if is_last { 0 } else { FLAG_MORE });
        }
        Ok(())
    }

    /// Checks that the batch `records` may start at index `first`, and returns the length of its frames.
    pub(crate) fn check(&self, records: &[NewRecord<'_>], first: Index) -> Result<u64, AppendError> {
        self.check_poison()?;
        match records {
            [record] => self.check_record(record, first),
            _ => self.check_batch(records, first),
        }
    }

    /// Whether a call that is durable on return must wait for the entries before `next_index` until it returns `error`.
    ///
    /// [`AppendError::Index`] tells a retry that its first try is in the log. So the error shares the fate of the staged
    /// entries: if they are removed or their sync fails, the call returns that failure instead.
    pub(crate) fn must_sync_before(&self, error: &AppendError, next_index: Index) -> bool {
        matches!(error, AppendError::Index { .. }) && self.durable_next() < next_index
    }

    #[inline]
    fn stage_entry(&mut self, record: &NewRecord<'_>, index: u64, flags: u8) {
        self.active.view.push(self.active.end);
        let body = Body { kind: Kind::Entry, index, aux: record.aux, slot: record.slot, flags };
        self.stage_frame(body, record.payload, record.payload_crc);
        self.active.count_append();
    }

    /// Adds `record` to the buffer, as the new state record of `slot`.
    pub fn stage_state(&mut self, slot: u16, record: &StateRecord) -> Result<(), StageError> {
        let bytes = to_u64(record.payload.len());
        if bytes > STATE_BYTES_MAX {
            return Err(StageError::Append(AppendError::TooLarge { bytes, bytes_max: STATE_BYTES_MAX }));
        }
        self.check_poison().map_err(|failure| StageError::Append(failure.into()))?;
        self.reserve(frame_bytes(u32::try_from(bytes).expect("checked above")))?;
        let body = Body { kind: Kind::State, index: record.index.get(), aux: record.aux, slot, flags: 0 };
        self.stage_frame(body, &record.payload, crc32fast::hash(&record.payload));
        self.active.count_append();
        self.undo.push(self.active.end, self.carried.put_state(slot, record.clone()));
        Ok(())
    }

    /// Removes the entries from `from` on. If this returns `Ok(false)`, they are still there: perform the pending
    /// operations, then repeat the call. The removal is durable after the next sync.
    pub fn stage_truncate(&mut self, from: Index) -> Result<bool, TruncateError> {
        self.check_poison()?;
        if from >= self.next_index() {
            return Ok(true);
        }
        if from < self.live_first() {
            return Err(TruncateError::Pruned { first: self.live_first() });
        }
        if !self.is_ready() || self.in_flight.is_some() {
            return Ok(false);
        }
        if from < self.active.view.first_index() {
            self.rotator.request(RotationRequest { first_index: Some(from), ..RotationRequest::default() });
            return Ok(false);
        }
        if self.reserve(frame_bytes(0)).is_err() {
            return Ok(false);
        }
        let body = Body { kind: Kind::Truncate, index: from.get(), aux: 0, slot: 0, flags: 0 };
        self.stage_frame(body, &[], 0);
        let (durable_next, written_next) = (self.active.durable_next, self.active.written_next);
        self.active.durable_next = durable_next.min(from);
        self.active.written_next = written_next.min(from);
        let removed = self.active.view.truncate(from);
        let len = self.active.view.len();
        self.undo
            .push(self.active.end, UndoStep::Truncate { from, len, removed, durable_next, written_next });
        self.truncations.push(from);
        if let Some(step) = self.carried.truncate(from) {
            self.undo.push(self.active.end, step);
        }
        Ok(true)
    }

    /// Stages `mark` as the new snapshot mark. If this returns `Ok(false)`, nothing was staged: perform the pending
    /// operations, then repeat the call.
    pub fn stage_snapshot(&mut self, mark: &SnapshotMark) -> Result<bool, SnapshotError> {
        let bytes = to_u64(mark.payload.len());
        if bytes > STATE_BYTES_MAX {
            return Err(SnapshotError::TooLarge { bytes, bytes_max: STATE_BYTES_MAX });
        }
        let (index, first, next) = (mark.index, self.live_first(), self.next_index());
        if !(first..next).contains(&index) {
            return Err(SnapshotError::NotInLog { index, first, next });
        }
        self.check_poison()?;
        match self.reserve(frame_bytes(u32::try_from(bytes).expect("checked above"))) {
            Ok(()) => {}
            Err(StageError::Full) => return Ok(false),
            Err(StageError::Append(error)) => {
                panic!("`make_room` must only return `StageError::Full`, not: {error}")
            }
        }
        let body = Body { kind: Kind::Snapshot, index: index.get(), aux: mark.aux, slot: 0, flags: 0 };
        self.stage_frame(body, &mark.payload, crc32fast::hash(&mark.payload));
        self.active.count_append();
        self.undo.push(self.active.end, self.carried.put_snapshot(mark.clone()));
        Ok(true)
    }

    /// First step to close the log: stages a mark which proves that everything before it is durable. Call
    /// [`Self::request_sync`] and perform its operations both before and after this call. Then call
    /// [`Self::finish_close`].
    pub fn stage_close(&mut self) -> Result<(), Failure> {
        self.check_poison()?;
        if !self.active.ends_with_mark && self.active.fits(0) {
            self.stage_frame(Body { kind: Kind::Mark, index: 0, aux: 0, slot: 0, flags: 0 }, &[], 0);
            self.active.ends_with_mark = true;
        }
        Ok(())
    }

    /// The limit of the fast path, which covers all conditions that rarely hold.
    ///
    /// [`Self::stage_fast`] can stage entries up to this offset. It is 0 if an append has more to do than to stage its
    /// entry. Only changes other than [`Self::stage_fast`] change this offset.
    pub(crate) fn fast_until(&self) -> u64 {
        let is_ready = self.health.is_usable() && !self.is_blocked() && !self.pending_ops.are_stalled();
        let counts_appends = self.options.force_rotate_every.is_some();
        if !is_ready || counts_appends || self.options.commit.is_durable_on_return() {
            return 0;
        }
        self.buffer.offset_max(&self.active).min(self.active.capacity.saturating_sub(MARK_BYTES))
    }

    /// Does the same as [`Self::stage`] if `record` is valid and its frame ends at or before `fast_until`, the result
    /// of [`Self::fast_until`]. Otherwise changes nothing and returns `None`.
    #[inline]
    pub(crate) fn stage_fast(&mut self, record: &NewRecord<'_>, fast_until: u64) -> Option<Index> {
        let index = self.next_index();
        let bytes = self.check_record(record, index).ok()?;
        if self.active.end + bytes > fast_until {
            return None;
        }
        self.stage_entry(record, index.get(), 0);
        Some(index)
    }

    /// Checks that `record` may get the index `expected`, and returns the length of its frame.
    #[inline]
    fn check_record(&self, record: &NewRecord<'_>, expected: Index) -> Result<u64, AppendError> {
        // The next segment's header holds the index after the newest entry.
        if expected.get() >= NUMBER_LIMIT {
            return Err(AppendError::Exhausted);
        }
        if let Some(found) = record.index.filter(|&found| found != expected) {
            return Err(AppendError::Index { expected, found });
        }
        let bytes_max = u64::from(self.options.record_bytes_max);
        let payload_bytes = to_u64(record.payload.len());
        if payload_bytes > bytes_max {
            return Err(AppendError::TooLarge { bytes: payload_bytes, bytes_max });
        }
        Ok(frame_bytes(u32::try_from(payload_bytes).expect("checked above")))
    }

    fn check_batch(&self, records: &[NewRecord<'_>], first: Index) -> Result<u64, AppendError> {
        if records.is_empty() {
            return Err(AppendError::EmptyBatch);
        }
        let mut bytes = 0;
        for (position, record) in records.iter().enumerate() {
            let expected = first.get().checked_add(to_u64(position)).ok_or(AppendError::Exhausted)?;
            bytes += self.check_record(record, Index::new(expected))?;
        }
        let bytes_max = self.options.batch_bytes_max;
        if bytes > bytes_max {
            return Err(AppendError::TooLarge { bytes, bytes_max });
        }
        Ok(bytes)
    }

    /// Whether a frame can be staged now: no rotation and no other operation comes first.
    #[inline]
    fn is_ready(&mut self) -> bool {
        self.pending_ops.unstall();
        let rotates = self.rotator.is_busy();
        !rotates && !self.pending_ops.are_pending()
    }

    /// Checks that the segment has space for `bytes` and a closing mark, and that the buffer accepts frames. If one
    /// of these fails, requests a new segment or a write.
    #[inline]
    fn reserve(&mut self, bytes: u64) -> Result<(), StageError> {
        if !self.is_ready() {
            return Err(StageError::Full);
        }
        let is_full = !self.active.fits(bytes);
        let is_due = self.options.force_rotate_every.is_some_and(|every| self.active.appends >= every);
        if is_full || is_due {
            self.rotator.request(RotationRequest { reserve_bytes: bytes, ..RotationRequest::default() });
            return Err(StageError::Full);
        }
        if self.has_failed_write || self.is_buffer_full() {
            self.commits.request_flush(self.active.end);
            return Err(StageError::Full);
        }
        Ok(())
    }

    #[inline]
    fn stage_frame(&mut self, body: Body, payload: &[u8], payload_crc: u32) {
        if self.buffer.is_empty() {
            self.undo.open_group(&self.active, body.kind);
        }
        self.buffer.push(&mut self.active, body, payload, payload_crc);
    }
}

/// Largest payload of a state record. The limit is low because every new segment gets a copy of all state records.
const STATE_BYTES_MAX: u64 = 64 << 10;
