//! The records that survive every prune, because each new segment starts with a copy of them.

use std::collections::BTreeMap;

use samestep_replay_traits::Index;

use crate::log::undo::UndoStep;
use crate::read::segment_index::{SnapshotMark, StateRecord};

/// The last state record of each slot and the last snapshot mark, written or not.
#[derive(Debug)]
pub(super) struct CarriedRecords {
    pub(super) states: BTreeMap<u16, StateRecord>,
    /// The entries that the mark covers may be pruned.
    pub(super) snapshot: Option<SnapshotMark>,
}

impl CarriedRecords {
    /// Replaces the state record of `slot`. Returns the step that undoes this.
    pub(super) fn put_state(&mut self, slot: u16, record: StateRecord) -> UndoStep {
        UndoStep::State { slot, old: self.states.insert(slot, record) }
    }

    /// Replaces the snapshot mark. Returns the step that undoes this.
    pub(super) fn put_snapshot(&mut self, mark: SnapshotMark) -> UndoStep {
        UndoStep::Snapshot { old: self.snapshot.replace(mark) }
    }

    /// Removes the snapshot mark if it covers entry `from` or a later one. Returns the step that undoes this, if any.
    pub(super) fn truncate(&mut self, from: Index) -> Option<UndoStep> {
        let old = self.snapshot.take_if(|mark| mark.index >= from)?;
        Some(UndoStep::Snapshot { old: Some(old) })
    }
}
