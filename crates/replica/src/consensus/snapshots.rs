//! Decides when a node makes a snapshot, and takes over those of a leader.

use futures_channel::oneshot;
use raft::eraftpb::Entry;
use raft::{SnapshotStatus, Storage};
use samestep_provider_traits::{StorageProvider, assert_reachable};

use super::Core;
use super::apply::Committed;
use super::invariants::Fact;
use super::state::{Header, Image, State};
use crate::error::{Error, WatchError};
use crate::machine::Machine;
use crate::mechanisms::peers::Health;

#[derive(Default)]
pub(super) struct Snapshots {
    /// The last entry that the store's snapshot covers.
    pub(super) index: u64,
    file_bytes: u64,
    /// The size of the entries that were applied since the node's start, and its value when the last snapshot began.
    log_bytes: u64,
    began_at_bytes: u64,
    /// The index and `log_bytes` of each snapshot whose later entries are in the log. The last one is the store's.
    generations: Vec<(u64, u64)>,
    /// The first snapshot is early by this many 64ths, so that the nodes do not all write theirs at once.
    stagger: u64,
    is_saving: bool,
    /// The file of the store's snapshot is missing or corrupt.
    is_unreadable: bool,
    restore: Restore,
    /// They wait for the end of an entry.
    pub(super) backups: Vec<oneshot::Sender<Image>>,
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
    pub(super) fn new(index: u64, file_bytes: u64, stagger: u64) -> Self {
        Self { index, file_bytes, generations: vec![(index, 0)], stagger, ..Self::default() }
    }

    pub(super) fn count_applied(&mut self, entry: &Entry) {
        self.log_bytes += entry.data.len() as u64 + ENTRY_BYTES;
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns a snapshot to save, unless one is being saved. Call [`Self::handle_saved`] after it.
    pub fn poll_snapshot(&mut self) -> Option<Image> {
        if self.committed.is_within_entry() || self.is_restoring() {
            return None;
        }
        while let Some(backup) = self.snapshots.backups.pop() {
            let _may_have_left = backup.send(self.image());
        }
        let (interval, snapshots) = (self.snapshot_interval(), &mut self.snapshots);
        let is_due =
            snapshots.log_bytes - snapshots.began_at_bytes >= interval - interval / 64 * snapshots.stagger;
        let is_wanted =
            (is_due || self.raw.store().wants_snapshot()) && self.state.applied() > snapshots.index;
        if !(is_wanted || snapshots.is_unreadable) || snapshots.is_saving {
            return None;
        }
        snapshots.is_unreadable = false;
        snapshots.is_saving = true;
        snapshots.stagger = 0;
        snapshots.began_at_bytes = snapshots.log_bytes;
        Some(self.image())
    }

    /// Handles the durable file of [`Self::poll_snapshot`]. The log keeps the entries since the snapshot before it. For a
    /// follower that is catching up, it keeps older ones too, up to the size of a snapshot.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the snapshot contradicts the log.
    pub fn handle_saved(&mut self, header: &Header, file_bytes: u64) -> Result<(), Error> {
        self.snapshots.is_saving = false;
        // The snapshot of a leader may have overtaken this one.
        if header.index <= self.snapshots.index || self.raw.has_pending_snapshot() {
            return Ok(());
        }
        let positions =
            self.raw.positions().filter(|(id, _)| self.is_leader() && self.health(*id) > Health::Stuck);
        let needed = positions.map(|(_, index)| index).min().unwrap_or(u64::MAX);
        let (budget, snapshots) = (self.snapshot_interval() + file_bytes, &mut self.snapshots);
        while let [(_, bytes), (next, _), ..] = snapshots.generations[..]
            && (next <= needed || snapshots.began_at_bytes - bytes > budget)
        {
            snapshots.generations.remove(0);
        }
        let last_pruned = snapshots.generations[0].0;
        snapshots.generations.push((header.index, snapshots.began_at_bytes));
        snapshots.index = header.index;
        snapshots.file_bytes = file_bytes;
        snapshots.made += 1;
        self.persistence.request_flush();
        let compacted = self.raw.store_mut().compact(header.to_snapshot(), last_pruned + 1);
        compacted.map_err(|error| self.log_error(error))
    }

    /// Handles the end of the transfer that a `MsgSnapshot` of `term` for `peer` has begun.
    pub fn handle_snapshot_sent(&mut self, peer: u64, term: u64, has_arrived: bool) {
        if term == self.raw.term() {
            self.raw.report_snapshot(
                peer,
                if has_arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure },
            );
        }
    }

    /// Lets [`Self::poll_snapshot`] replace the file of the snapshot at `index`. Returns `false` if that is obsolete.
    pub(crate) fn handle_unreadable_snapshot(&mut self, index: u64) -> bool {
        let is_needed = index == self.snapshots.index && !self.snapshots.is_saving && !self.is_restoring();
        self.snapshots.is_unreadable |= is_needed;
        is_needed
    }

    pub(crate) fn is_snapshot_pending(&self) -> bool {
        self.snapshots.is_unreadable || self.snapshots.is_saving
    }

    /// Asks for the state after the current entry.
    pub(crate) fn backup(&mut self) -> oneshot::Receiver<Image> {
        let (sender, image) = oneshot::channel();
        self.snapshots.backups.extend((!self.is_stopped).then_some(sender));
        image
    }

    /// Begins a new cluster with the durable file of [`Image::first`].
    pub fn handle_founded(&mut self, header: &Header) {
        self.raw.bootstrap(header.to_snapshot());
        self.timer.expire();
    }

    /// Returns the index of a snapshot to load. Pass its state to [`Self::handle_restored`].
    pub fn poll_restore(&mut self) -> Option<u64> {
        let is_due = self.snapshots.restore == Restore::Due && self.raw.persisted() >= self.snapshots.index;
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
            assert_reachable!("a follower installs a snapshot");
            self.snapshots.installed += 1;
            self.report(Fact::Installed { index });
        }
    }

    /// The last entry that the newest snapshot covers. Older files are obsolete.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshots.index
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.snapshots.restore != Restore::None || self.raw.has_pending_snapshot()
    }

    /// Drops the old state, so that the node never has two in memory.
    pub(super) fn begin_restore(&mut self, index: u64) {
        self.state = State::default();
        self.committed = Committed::default();
        self.abandon_sent_calls();
        self.feed.fail(&WatchError::Lagged);
        self.snapshots.index = index;
        self.snapshots.began_at_bytes = self.snapshots.log_bytes;
        self.snapshots.generations = vec![(index, self.snapshots.log_bytes)];
        self.snapshots.restore = Restore::Due;
    }

    /// Whether the node would drop the snapshot of a leader.
    pub(crate) fn refuses_snapshots(&self) -> bool {
        self.is_restoring() || !self.takes_part()
    }

    fn snapshot_interval(&self) -> u64 {
        self.options.snapshot_bytes.max(self.snapshots.file_bytes / 2).min(u64::MAX / 2)
    }

    fn image(&self) -> Image {
        let term = self.raw.store().term(self.state.applied());
        self.state.image(term.expect("the log must have the applied entry"))
    }
}

/// The size of an entry beyond its data, on the disk or in memory.
const ENTRY_BYTES: u64 = 64;
