//! Rolls back frames that were staged and cannot be written: those of the newest change, or all.

use std::ops::Range;

use samestep_replay_traits::Index;

use crate::format::frame::{FrameHeader, FrameKey, Kind};
use crate::format::to_usize;
use crate::id::Lsn;
use crate::log::{Active, Log};
use crate::read::segment_index::{SnapshotMark, StateRecord};
use crate::read::truncations::Truncations;

/// The steps that undo staged frames if they cannot be written: those of the group in flight and of the open group
/// after it.
#[derive(Debug, Default)]
pub(super) struct Undo {
    /// The state before the oldest unwritten group.
    base: UndoPoint,
    /// The state before the open group, while another group is being written.
    open: UndoPoint,
    /// While a group is being written: the number of steps that belong to it.
    writing: Option<usize>,
    /// Each step with the end of its frame.
    steps: Vec<(u64, UndoStep)>,
    /// Steps of groups that are written but not durable, with the ends of those groups. Kept only under policies by
    /// which a call waits until its records are durable, because only such a call can still refuse them.
    written: Vec<(u64, UndoStep)>,
}

/// The state of the active segment before a group.
#[derive(Clone, Copy, Debug, Default)]
struct UndoPoint {
    view_len: usize,
    truncates: bool,
    chain: u32,
    appends: u32,
    ends_with_mark: bool,
}

#[derive(Debug)]
pub(super) enum UndoStep {
    State { slot: u16, old: Option<StateRecord> },
    Truncate { from: Index, len: usize, removed: Vec<u32>, durable_next: Index, written_next: Index },
    Snapshot { old: Option<SnapshotMark> },
}

impl Undo {
    pub(super) fn push(&mut self, frame_end: u64, step: UndoStep) {
        self.steps.push((frame_end, step));
    }

    /// The end of the newest unwritten frame that has a step, or 0.
    pub(super) fn end(&self) -> u64 {
        self.steps.last().map_or(0, |(end, _)| *end)
    }

    /// Saves the state of `active` before the first frame of a group. An entry is already in the view at this point.
    #[inline]
    pub(super) fn open_group(&mut self, active: &Active, first: Kind) {
        let point = UndoPoint {
            view_len: active.view.len() - usize::from(first == Kind::Entry),
            truncates: active.view.truncates(),
            chain: active.chain,
            appends: active.appends,
            ends_with_mark: active.ends_with_mark,
        };
        match self.writing {
            Some(_) => self.open = point,
            None => self.base = point,
        }
    }

    /// Assigns all steps so far to the group that is now in flight.
    pub(super) fn start_write(&mut self) {
        self.writing = Some(self.steps.len());
    }

    /// Joins the group whose write failed and the open group.
    pub(super) fn cancel_write(&mut self) {
        self.writing = None;
    }

    /// Retires the steps of the group in flight. `keep_until` is the end of the group, if followers see it only once it
    /// is durable. Its steps are kept until then.
    pub(super) fn finish_write(&mut self, keep_until: Option<u64>, truncations: &mut Truncations) {
        let steps = self.writing.take().expect("a group must be in flight");
        for (_, step) in self.steps.drain(..steps) {
            match keep_until {
                Some(end) => self.written.push((end, step)),
                None => step.publish(truncations),
            }
        }
        self.base = self.open;
    }

    /// Drops the steps of the groups that end at or before the offset `durable`.
    pub(super) fn finish_sync(&mut self, durable: u64, truncations: &mut Truncations) {
        let count = self.written.partition_point(|(end, _)| *end <= durable);
        self.written.drain(..count).for_each(|(_, step)| step.publish(truncations));
    }
}

impl UndoStep {
    /// Reports a truncation to followers again, when they can read its frame. The entries that it removes may become
    /// readable together with it, and a follower that waits before them must skip them.
    fn publish(self, truncations: &mut Truncations) {
        if let Self::Truncate { from, .. } = self {
            truncations.push(from);
        }
    }
}

impl Log {
    fn undo_step(&mut self, step: UndoStep) {
        match step {
            UndoStep::State { slot, old: Some(old) } => {
                self.carried.states.insert(slot, old);
            }
            UndoStep::State { slot, old: None } => {
                self.carried.states.remove(&slot);
            }
            UndoStep::Truncate { from, len, removed, durable_next, written_next } => {
                self.active.view.restore(len, &removed);
                self.active.durable_next = durable_next;
                self.active.written_next = written_next;
                // A follower may have passed the entries that are back.
                self.truncations.push(from);
            }
            UndoStep::Snapshot { old } => self.carried.snapshot = old,
        }
    }

    /// Undoes all frames that are not written. No write may be in flight, unless the log is poisoned.
    pub(super) fn roll_back(&mut self) {
        self.undo.cancel_write();
        self.undo_steps_after(self.active.written);
        self.return_to(self.active.written, self.undo.base);
        self.has_failed_write = false;
    }

    /// Undoes `frames`, which hold either entries or one other record. Returns `false` and changes nothing if they are
    /// not the end of the buffer, or while records are being written or synced.
    pub(crate) fn withdraw(&mut self, frames: &Range<Lsn>) -> bool {
        let is_buffered = frames.start >= self.written_watermark() && frames.end == self.end_watermark();
        if !is_buffered || frames.is_empty() || self.is_committing() {
            return false;
        }
        let start = frames.start.get() - self.active.base_lsn.get();
        if start == self.active.written {
            self.roll_back();
        } else {
            self.undo_steps_after(start);
            self.return_to(start, self.point_before(start));
        }
        self.check_invariants();
        true
    }

    /// Like [`Self::withdraw`], for the newest entries.
    pub(crate) fn withdraw_entries(&mut self, indices: Range<Index>) -> bool {
        let is_newest = indices.end == self.next_index() && self.may_end_with_entry();
        let start = self.active.view.offset_of(indices.start).filter(|_| is_newest);
        start.is_some_and(|start| self.withdraw(&(self.active.lsn_of(start)..self.end_watermark())))
    }

    /// Whether no unwritten state record, snapshot mark or truncation follows the newest entry.
    fn may_end_with_entry(&self) -> bool {
        let last = self.next_index().previous().and_then(|last| self.active.view.offset_of(last));
        last.is_some_and(|offset| offset >= self.undo.end())
    }

    fn undo_steps_after(&mut self, offset: u64) {
        while let Some((_, step)) = self.undo.steps.pop_if(|(end, _)| *end > offset) {
            self.undo_step(step);
        }
    }

    /// Derives the state before the buffered frames from `start` on. Their steps must be undone already.
    fn point_before(&self, start: u64) -> UndoPoint {
        let mut rest = &self.buffer.bytes()[to_usize(start - self.active.written)..];
        let mut headers: Vec<FrameHeader> = Vec::new();
        while !rest.is_empty() {
            let header = FrameKey::decode_verified(rest).header;
            rest = &rest[to_usize(header.frame_bytes())..];
            headers.push(header);
        }
        let entries = headers.iter().filter(|header| header.kind == Kind::Entry).count();
        let appends = headers.iter().filter(|header| header.kind != Kind::Truncate);
        let truncates = self.undo.steps.iter().any(|(_, step)| matches!(step, UndoStep::Truncate { .. }));
        UndoPoint {
            view_len: self.active.view.len() - entries,
            truncates: self.undo.base.truncates || truncates,
            chain: headers[0].prev,
            appends: appends.fold(self.active.appends, |count, _| count.saturating_sub(1)),
            ends_with_mark: false,
        }
    }

    /// Drops the frames from the offset `end` on. `point` is the state before them.
    fn return_to(&mut self, end: u64, point: UndoPoint) {
        self.active.view.restore(point.view_len, &[]);
        self.active.view.set_truncates(point.truncates);
        self.active.chain = point.chain;
        self.active.appends = point.appends;
        self.active.ends_with_mark = point.ends_with_mark;
        self.active.end = end;
        if self.active.durable == self.active.written {
            // A sync may have completed between a truncation and its rollback.
            self.active.durable_next = self.active.written_next;
        }
        self.buffer.truncate(to_usize(end - self.active.written));
        self.commits.limit(end);
    }

    /// Hides all records that are not durable, after a failure that poisoned the log.
    pub(super) fn drop_unsynced(&mut self) {
        let next = self.active.durable_next;
        if next < self.next_index() {
            self.truncations.push(next);
            self.active.view.truncate(next);
        }
        self.active.written_next = self.active.written_next.min(next);
        self.active.end = self.active.written;
        self.buffer.truncate(0);
        let steps: Vec<_> = self.undo.written.drain(..).chain(self.undo.steps.drain(..)).collect();
        for (_, step) in steps.into_iter().rev() {
            // Only the next open shows whether a truncation reached the disk.
            if !matches!(step, UndoStep::Truncate { .. }) {
                self.undo_step(step);
            }
        }
    }
}
