//! Decides when a node makes a snapshot, and takes over those of a leader.

use raft::eraftpb::{Entry, Message, MessageType};
use raft::{ProgressState, Storage};
use samestep_provider_traits::StorageProvider;

use super::Core;
use super::invariants::Fact;
use super::state::{Header, Image, State};
use crate::error::Error;
use crate::machine::Machine;
use crate::options::ELECTION_TICKS;

#[derive(Default)]
pub(super) struct Snapshots {
    /// The last entry that the store's snapshot covers.
    pub(super) index: u64,
    file_bytes: u64,
    /// The size of the entries that were applied since the last snapshot began.
    log_bytes: u64,
    is_saving: bool,
    restore: Restore,
    pub(super) made: u64,
    pub(super) installed: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Restore {
    #[default]
    None,
    /// Raft has accepted a snapshot, and the log must drop its entries first.
    Due,
    Running,
}

impl Snapshots {
    pub(super) fn new(index: u64, file_bytes: u64) -> Self {
        Self { index, file_bytes, ..Self::default() }
    }

    pub(super) fn count_applied(&mut self, entry: &Entry) {
        self.log_bytes += entry.data.len() as u64 + ENTRY_BYTES;
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns a snapshot to save, unless one is being saved. Call [`Self::handle_saved`] after it.
    pub fn poll_snapshot(&mut self) -> Option<Image> {
        let (snapshots, store) = (&mut self.snapshots, self.raw.store());
        let is_due = snapshots.log_bytes >= self.options.snapshot_bytes.max(snapshots.file_bytes / 2);
        if !(is_due || store.wants_snapshot())
            || snapshots.is_saving
            || self.state.applied() <= snapshots.index
        {
            return None;
        }
        snapshots.is_saving = true;
        snapshots.log_bytes = 0;
        Some(self.state.image(store.term(self.state.applied()).expect("the log must have the applied entry")))
    }

    /// Handles the durable file of [`Self::poll_snapshot`]. The log keeps the entries since the snapshot before it, and
    /// those after a snapshot that is on its way to a follower.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the snapshot contradicts the log.
    pub fn handle_saved(&mut self, header: &Header, file_bytes: u64) -> Result<(), Error> {
        self.snapshots.is_saving = false;
        // The snapshot of a leader may have overtaken this one.
        if header.index <= self.snapshots.index || self.raw.snap().is_some() {
            return Ok(());
        }
        let peers = self.raw.raft.prs().iter().filter(|(_, peer)| peer.state == ProgressState::Snapshot);
        let last_pruned = peers.map(|(_, peer)| peer.pending_snapshot).fold(self.snapshots.index, u64::min);
        let compacted = self.raw.mut_store().compact(header.to_snapshot(), last_pruned + 1);
        compacted.map_err(|error| self.log_error(error))?;
        self.next_flush();
        self.snapshots.index = header.index;
        self.snapshots.file_bytes = file_bytes;
        self.snapshots.made += 1;
        Ok(())
    }

    /// Begins a new cluster with the durable file of [`Image::first`].
    pub fn handle_founded(&mut self, header: &Header) {
        let snapshot = Some(header.to_snapshot()).into();
        let mut message =
            Message { from: self.options.id, term: header.term, snapshot, ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        self.raw.raft.step(message).expect("an empty node must accept a snapshot");
        self.raw.raft.become_follower(header.term, raft::INVALID_ID);
        self.raw.raft.election_elapsed = 2 * usize::from(ELECTION_TICKS);
    }

    /// Returns the index of a snapshot to load. Pass its state to [`Self::handle_restored`].
    pub fn poll_restore(&mut self) -> Option<u64> {
        let is_due = self.snapshots.restore == Restore::Due
            && self.raw.raft.raft_log.persisted >= self.snapshots.index;
        is_due.then(|| {
            self.snapshots.restore = Restore::Running;
            self.snapshots.index
        })
    }

    /// Continues with the state of [`Self::poll_restore`].
    pub fn handle_restored(&mut self, state: State<M>, file_bytes: u64) {
        let index = state.applied();
        assert_eq!(index, self.snapshots.index, "a node must accept no snapshot while it restores one");
        self.state = state;
        self.snapshots.restore = Restore::None;
        self.snapshots.file_bytes = file_bytes;
        self.raw.advance_apply_to(index);
        // Entry 1 is the empty state with which each founder begins.
        if index > 1 {
            self.snapshots.installed += 1;
            self.report(Fact::Installed { index });
        }
    }

    /// The last entry that the newest snapshot covers. Older files are obsolete.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshots.index
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.snapshots.restore != Restore::None || self.raw.snap().is_some()
    }

    /// Drops the old state, so that the node never has two in memory.
    pub(super) fn begin_restore(&mut self, index: u64) {
        self.state = State::default();
        self.committed.clear();
        self.snapshots.index = index;
        self.snapshots.log_bytes = 0;
        self.snapshots.restore = Restore::Due;
    }
}

/// The size of an entry beyond its data, on the disk or in memory.
const ENTRY_BYTES: u64 = 64;
