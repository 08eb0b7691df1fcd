//! The invariants of raft-rs. The store checks them before each change, so that a wrong argument erases nothing.

use raft::StorageError;
use raft::eraftpb::{Entry, HardState};

use super::memory::Memory;

/// An argument contradicts the log. The call has changed nothing.
#[derive(Debug, thiserror::Error)]
pub(super) enum Violation {
    #[error(
        "the snapshot ends at entry {index}, but the log starts at entry {first}: pass the newest snapshot"
    )]
    OldSnapshot { index: u64, first: u64 },
    #[error(
        "the snapshot at entry {index} has term {term}, but entry {entry} has term {entry_term}: give the snapshot the \
         term of its last entry"
    )]
    SnapshotTerm { index: u64, term: u64, entry: u64, entry_term: u64 },
    #[error(
        "the change would remove the committed entries {from} to {commit}: store only the entries and the snapshot of a \
         `Ready`, and pass this node's own snapshot to `compact`"
    )]
    RemovesCommitted { from: u64, commit: u64 },
    #[error(
        "entry {} of term {} cannot follow entry {} of term {}: store the snapshot and the entries of each `Ready` in \
         their order", .entry.0, .entry.1, .previous.0, .previous.1
    )]
    Sequence { previous: (u64, u64), entry: (u64, u64) },
    #[error(
        "the commit index is {commit}, but the log ends at entry {last}: store the snapshot and the entries before the \
         hard state, and pass the newest snapshot to `open`"
    )]
    CommitBeyondLog { commit: u64, last: u64 },
    #[error(
        "the {field} would change from {stored} to {new}: store the hard state of each `Ready` in its order"
    )]
    HardState { field: &'static str, stored: u64, new: u64 },
}

/// Checks that a snapshot may replace all entries. `known` is the index and term of an entry that is committed.
pub(super) fn check_replacement((index, term): (u64, u64), known: (u64, u64)) -> Result<(), Violation> {
    let (entry, entry_term) = known;
    if term < entry_term || index == entry && term != entry_term {
        return Err(Violation::SnapshotTerm { index, term, entry, entry_term });
    }
    Ok(())
}

impl Memory {
    /// Checks that a leader's snapshot at `position` keeps each committed entry.
    pub(super) fn check_install(&self, position: (u64, u64)) -> raft::Result<()> {
        let commit = self.commit();
        if position.0 < self.snapshot_index() {
            return Err(StorageError::SnapshotOutOfDate.into());
        }
        if position.0 < commit {
            return Err(Violation::RemovesCommitted { from: position.0 + 1, commit }.into());
        }
        Ok(check_replacement(position, (commit, self.term(commit)?))?)
    }

    /// Checks that `entries` continue the log, and keep each committed entry.
    pub(super) fn check_append(&self, entries: &[Entry]) -> raft::Result<()> {
        let commit = self.commit();
        let Some(first) = entries.first() else { return Ok(()) };
        let before = first.index.saturating_sub(1).clamp(self.first_index() - 1, self.last_index);
        let mut previous = (before, self.term(before)?);
        for entry in entries.iter().map(|entry| (entry.index, entry.term)) {
            if entry.0 != previous.0 + 1 || entry.1 < previous.1 {
                return Err(Violation::Sequence { previous, entry }.into());
            }
            if entry.0 <= commit && entry.1 != self.term(entry.0)? {
                return Err(Violation::RemovesCommitted { from: entry.0, commit }.into());
            }
            previous = entry;
        }
        if previous.0 < commit {
            return Err(Violation::RemovesCommitted { from: previous.0 + 1, commit }.into());
        }
        Ok(())
    }

    /// Checks that `new` commits only stored entries, and takes back no term, vote or commit.
    pub(super) fn check_hard_state(&self, new: &HardState) -> Result<(), Violation> {
        let stored = &self.hard_state;
        let refuse = |field, stored, new| Err(Violation::HardState { field, stored, new });
        if new.commit > self.last_index {
            Err(Violation::CommitBeyondLog { commit: new.commit, last: self.last_index })
        } else if new.term < stored.term {
            refuse("term", stored.term, new.term)
        } else if new.term == stored.term && stored.vote != 0 && new.vote != stored.vote {
            refuse("vote of this term", stored.vote, new.vote)
        } else if new.commit < stored.commit {
            refuse("commit index", stored.commit, new.commit)
        } else {
            Ok(())
        }
    }
}

impl From<Violation> for raft::Error {
    fn from(violation: Violation) -> Self {
        StorageError::Other(Box::new(violation)).into()
    }
}
