//! The part of a Raft log that the store keeps in memory.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{RaftState, StorageError};

use crate::format::{to_u64, to_usize};

#[derive(Debug)]
pub(super) struct Memory {
    pub(super) hard_state: HardState,
    snapshot: Snapshot,
    /// Raft has asked for a snapshot, and `snapshot` was too old.
    pub(super) wants_snapshot: Cell<bool>,
    /// The entry before the first one. It is the snapshot's last entry, or an earlier one.
    base: u64,
    /// The first index and the term of each run of entries with equal terms. The first run includes `base`.
    terms: Vec<(u64, u64)>,
    pub(super) last_index: u64,
    /// The newest entries.
    cache: VecDeque<Entry>,
    cache_bytes: u64,
    cache_bytes_max: u64,
    /// Entries after this one must stay in the cache.
    released: u64,
}

impl Memory {
    /// The log that consists of `snapshot`. With `holds_entries`, entries stay until [`Self::release_through`].
    pub(super) fn new(
        hard_state: HardState,
        snapshot: Snapshot,
        holds_entries: bool,
        cache_bytes_max: u64,
    ) -> Self {
        let (index, term) = position(&snapshot);
        let released = if holds_entries { index } else { u64::MAX };
        let (terms, cache) = (vec![(index, term)], VecDeque::new());
        let wants_snapshot = Cell::new(false);
        Self {
            hard_state,
            snapshot,
            wants_snapshot,
            base: index,
            terms,
            last_index: index,
            cache,
            cache_bytes: 0,
            cache_bytes_max,
            released,
        }
    }

    pub(super) fn install(&mut self, snapshot: Snapshot) {
        *self = Self::new(self.hard_state.clone(), snapshot, self.released != u64::MAX, self.cache_bytes_max);
    }

    /// Lets a new log end at `base`, an entry of `term` before the snapshot's last one. [`Self::skip`] adds the others.
    pub(super) fn begin_after(&mut self, base: u64, term: u64) {
        self.base = base;
        self.last_index = base;
        self.terms = vec![(base, term)];
    }

    /// Removes the entries through `base`, which `snapshot` covers.
    pub(super) fn compact(&mut self, snapshot: Snapshot, base: u64) {
        self.snapshot = snapshot;
        self.base = self.base.max(base);
        self.wants_snapshot.set(false);
        let first = self.first_index();
        self.terms.drain(..self.terms.partition_point(|(start, _)| *start < first) - 1);
        self.evict();
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: u64) {
        self.terms.truncate(self.terms.partition_point(|(start, _)| *start < from));
        while let Some(entry) = self.cache.back().filter(|entry| entry.index >= from) {
            self.cache_bytes -= cost(entry);
            self.cache.pop_back();
        }
        self.last_index = from - 1;
    }

    /// Adds entries of one term, up to `last_index`, that stay on disk. The cache must be empty.
    pub(super) fn skip(&mut self, last_index: u64, term: u64) {
        if self.last_term() != term {
            self.terms.push((self.last_index + 1, term));
        }
        self.last_index = last_index;
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.skip(entry.index, entry.term);
        self.cache_bytes += cost(&entry);
        self.cache.push_back(entry);
        self.evict();
    }

    pub(super) fn release_through(&mut self, index: u64) {
        self.released = self.released.max(index);
        self.evict();
    }

    pub(super) fn initial_state(&self) -> RaftState {
        let mut hard_state = self.hard_state.clone();
        // A crash may keep entries or a snapshot without the hard state that came with them. No message of their term
        // was sent then, so no vote was given in it.
        if hard_state.term < self.last_term() {
            (hard_state.term, hard_state.vote) = (self.last_term(), 0);
        }
        hard_state.commit = self.commit();
        RaftState { hard_state, conf_state: self.snapshot.get_metadata().get_conf_state().clone() }
    }

    /// The last entry that is known to be committed.
    pub(super) fn commit(&self) -> u64 {
        self.hard_state.commit.max(self.snapshot_index())
    }

    pub(super) fn first_index(&self) -> u64 {
        self.base + 1
    }

    pub(super) fn snapshot_index(&self) -> u64 {
        position(&self.snapshot).0
    }

    /// The entries from this one on are in memory.
    pub(super) fn first_cached(&self) -> u64 {
        self.last_index + 1 - to_u64(self.cache.len())
    }

    pub(super) fn term(&self, index: u64) -> raft::Result<u64> {
        self.check_range(index.saturating_add(1), index.saturating_add(1))?;
        Ok(self.terms[self.terms.partition_point(|(start, _)| *start <= index) - 1].1)
    }

    /// The snapshot, if it reaches `index_min` and node `to` can use it. raft-rs discards one whose membership lacks
    /// the receiver. No node has the id 0.
    pub(super) fn snapshot(&self, index_min: u64, to: u64) -> raft::Result<Snapshot> {
        let members = self.snapshot.get_metadata().get_conf_state();
        let lists = [&members.voters, &members.learners, &members.voters_outgoing];
        let is_member = to == 0 || lists.iter().any(|ids| ids.contains(&to));
        if !is_member || self.snapshot_index() < index_min.max(1) {
            self.wants_snapshot.set(true);
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }

    pub(super) fn check_range(&self, low: u64, high: u64) -> raft::Result<()> {
        if low < self.first_index() {
            Err(StorageError::Compacted.into())
        } else if high > self.last_index + 1 {
            Err(StorageError::Unavailable.into())
        } else {
            Ok(())
        }
    }

    /// Returns `None` if the range must be read from the disk.
    pub(super) fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: Option<u64>,
    ) -> raft::Result<Option<Vec<Entry>>> {
        self.check_range(low, high)?;
        if low >= high {
            return Ok(Some(Vec::new()));
        }
        let first = self.cache.front().map(|entry| entry.index).filter(|first| *first <= low);
        Ok(first
            .map(|first| limited(self.cache.range(to_usize(low - first)..to_usize(high - first)), bytes_max)))
    }

    fn last_term(&self) -> u64 {
        self.terms.last().expect("the snapshot must have a term").1
    }

    fn evict(&mut self) {
        while let Some(entry) = self.cache.front() {
            let is_surplus = self.cache_bytes > self.cache_bytes_max && entry.index <= self.released;
            if !is_surplus && entry.index >= self.first_index() {
                break;
            }
            self.cache_bytes -= cost(entry);
            self.cache.pop_front();
        }
    }
}

/// Index and term of the last entry that `snapshot` covers.
pub(super) fn position(snapshot: &Snapshot) -> (u64, u64) {
    (snapshot.get_metadata().index, snapshot.get_metadata().term)
}

/// The first entry, and as many more as fit into `bytes_max`.
pub(super) fn limited<'a>(entries: impl Iterator<Item = &'a Entry>, bytes_max: Option<u64>) -> Vec<Entry> {
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        let is_first = bytes == 0;
        bytes += u64::from(protobuf::Message::compute_size(*entry));
        is_first || bytes_max.is_none_or(|max| bytes <= max)
    };
    entries.take_while(fits).cloned().collect()
}

fn cost(entry: &Entry) -> u64 {
    to_u64(size_of::<Entry>() + entry.data.len() + entry.context.len())
}
