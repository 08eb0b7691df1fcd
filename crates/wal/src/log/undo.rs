//! Rolls back frames that were staged and cannot be written.

use samestep_replay_traits::Index;

use crate::format::frame::Kind;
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
    steps: Vec<UndoStep>,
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
    pub(super) fn push(&mut self, step: UndoStep) {
        self.steps.push(step);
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

    /// Retires the steps of the group in flight, and reports its truncations to followers. `keep_until` is the end of
    /// the group, if its steps are needed until it is durable.
    pub(super) fn finish_write(&mut self, keep_until: Option<u64>, truncations: &mut Truncations) {
        let steps = self.writing.take().expect("a group must be in flight");
        for step in self.steps.drain(..steps) {
            // The same write may hold the removed entries. A follower that waits before them must skip them.
            if let UndoStep::Truncate { from, .. } = step {
                truncations.push(from);
            }
            if let Some(end) = keep_until {
                self.written.push((end, step));
            }
        }
        self.base = self.open;
    }

    /// Drops the steps of the groups that end at or before the offset `durable`.
    pub(super) fn finish_sync(&mut self, durable: u64) {
        self.written.retain(|(end, _)| *end > durable);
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

    /// Undoes the group that could not be written, and the open group after it.
    pub(super) fn roll_back(&mut self) {
        for step in std::mem::take(&mut self.undo.steps).into_iter().rev() {
            self.undo_step(step);
        }
        let base = self.undo.base;
        self.undo.writing = None;
        self.active.view.restore(base.view_len, &[]);
        self.active.view.set_truncates(base.truncates);
        self.active.chain = base.chain;
        self.active.appends = base.appends;
        self.active.ends_with_mark = base.ends_with_mark;
        self.active.end = self.active.written;
        if self.active.durable == self.active.written {
            // A sync may have completed between a truncation and its rollback.
            self.active.durable_next = self.active.written_next;
        }
        self.buffer.clear();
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
        self.buffer.clear();
        let written = self.undo.written.drain(..).map(|(_, step)| step);
        let steps: Vec<UndoStep> = written.chain(self.undo.steps.drain(..)).collect();
        for step in steps.into_iter().rev() {
            // Only the next open shows whether a truncation reached the disk.
            if !matches!(step, UndoStep::Truncate { .. }) {
                self.undo_step(step);
            }
        }
    }
}
