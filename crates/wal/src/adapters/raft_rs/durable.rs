//! Keeps the log and the store's memory in step.

use std::ops::Range;

use bytes::Bytes;
use protobuf::Message;
use raft::StorageError;
use raft::eraftpb::{Entry, EntryType, HardState, Snapshot};
use samestep_replay_traits::Index;

use super::backend::{Backend, Change};
use super::invariants::{Violation, check_replacement};
use super::memory::{Memory, limited, position};
use super::staged::Staged;
use crate::read::segment_index::StateRecord;
use crate::record::NewRecord;

#[derive(Debug)]
pub(super) struct Core<L> {
    pub(super) log: L,
    pub(super) memory: Memory,
    /// If this is set, changes go here instead of to the log.
    pub(super) staged: Option<Staged>,
}

/// An entry as the log stores it.
#[derive(Debug)]
pub(super) struct Stored {
    index: Index,
    term: u64,
    slot: u16,
    pub(super) payload: Bytes,
}

impl Stored {
    fn new(entry: &Entry) -> raft::Result<Self> {
        let is_plain = entry.get_entry_type() == EntryType::EntryNormal && entry.context.is_empty();
        let (slot, payload) =
            if is_plain { (PLAIN, entry.data.clone()) } else { (WHOLE, entry.write_to_bytes()?.into()) };
        Ok(Self { index: Index::new(entry.index), term: entry.term, slot, payload })
    }

    pub(super) fn record(&self) -> NewRecord<'_> {
        NewRecord::new(&self.payload).with_slot(self.slot).with_aux(self.term).with_index(self.index)
    }
}

impl<L: Backend> Core<L> {
    pub(super) async fn open(log: L, snapshot: Snapshot) -> raft::Result<Self> {
        let stored = log.stored_hard_state()?.map(|state| HardState::parse_from_bytes(&state.payload));
        let (index, term) = position(&snapshot);
        let memory =
            Memory::new(stored.transpose()?.unwrap_or_default(), snapshot, L::HOLDS_ENTRIES, L::CACHED_BYTES);
        let (range, mut core) = (log.range()?, Self { log, memory, staged: None });
        let is_own = core.check_snapshot((index, term), range.start.get()..range.end.get()).await?;
        if is_own && L::KEEPS_COVERED {
            let base = range.start.get();
            let base_term = core.term_on_disk(base).await?;
            core.memory.begin_after(base, base_term);
            while core.memory.last_index < index {
                core.skip_term(core.memory.last_index + 1, index + 1).await?;
            }
        } else if range.start.get() <= index {
            // A crash may have come between the application's snapshot and the call that reports it.
            let change = if is_own {
                Change::PruneThrough(Index::new(index))
            } else {
                Change::RestartAt(Index::new(index + 1))
            };
            core.change(change).await?;
        }
        let end = core.log.range()?.end.get();
        while core.memory.last_index + 1 < end {
            let next = core.memory.last_index + 1;
            if L::HOLDS_ENTRIES {
                read(&mut core.log, next, end, None)
                    .await?
                    .into_iter()
                    .for_each(|entry| core.memory.push(entry));
            } else {
                core.skip_term(next, end).await?;
            }
        }
        Ok(core)
    }

    pub(super) async fn append(&mut self, entries: &[Entry]) -> raft::Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        self.memory.check_append(entries)?;
        // The log already has the committed ones.
        let from = first.index.max(self.memory.commit() + 1);
        if from <= self.memory.last_index {
            self.change(Change::TruncateSuffix(Index::new(from))).await?;
            self.memory.truncate(from);
        }
        for entry in entries.iter().filter(|entry| entry.index >= from) {
            let stored = Stored::new(entry)?;
            match &mut self.staged {
                Some(staged) => staged.push_entry(stored),
                // A batch would be limited by `batch_bytes_max`, and Raft needs no atomicity.
                None => self.log.apply(Change::Append(&[stored.record()])).await?,
            }
            self.memory.push(entry.clone());
        }
        Ok(())
    }

    pub(super) async fn set_hard_state(&mut self, hard_state: HardState) -> raft::Result<()> {
        self.memory.check_hard_state(&hard_state)?;
        match &mut self.staged {
            Some(staged) => staged.hard_state = Some(hard_state.clone()),
            None => put_hard_state(&mut self.log, &hard_state).await?,
        }
        self.memory.hard_state = hard_state;
        Ok(())
    }

    pub(super) async fn sync(&mut self) -> raft::Result<()> {
        self.change(Change::Sync).await
    }

    pub(super) async fn install(&mut self, snapshot: Snapshot) -> raft::Result<()> {
        self.memory.check_install(position(&snapshot))?;
        let first = position(&snapshot).0 + 1;
        self.change(Change::RestartAt(Index::new(first))).await?;
        self.memory.install(snapshot);
        Ok(())
    }

    /// Prunes the entries before `first_kept`, as far as `snapshot` covers them.
    pub(super) async fn compact(&mut self, snapshot: Snapshot, first_kept: u64) -> raft::Result<()> {
        let (index, term) = position(&snapshot);
        if index < self.memory.snapshot_index() {
            return Err(StorageError::Compacted.into());
        }
        let entry_term = self.memory.term(index)?;
        if entry_term != term {
            return Err(Violation::SnapshotTerm { index, term, entry: index, entry_term }.into());
        }
        let base = index.min(first_kept.saturating_sub(1));
        self.change(Change::PruneThrough(Index::new(base))).await?;
        self.memory.compact(snapshot, base);
        Ok(())
    }

    /// Checks the snapshot of `open` against the entries `stored`. Returns whether the log has the snapshot's last entry.
    async fn check_snapshot(&mut self, (index, term): (u64, u64), stored: Range<u64>) -> raft::Result<bool> {
        let commit = self.memory.hard_state.commit;
        let last = stored.end.saturating_sub(1);
        if stored.start > index + 1 {
            return Err(Violation::OldSnapshot { index, first: stored.start }.into());
        }
        if commit > last.max(index) {
            return Err(Violation::CommitBeyondLog { commit, last }.into());
        }
        if stored.is_empty() {
            return Ok(false);
        }
        // The entry that is nearest to the snapshot's last one.
        let entry = index.clamp(stored.start, last);
        let entry_term = self.term_on_disk(entry).await?;
        let is_own = (entry, entry_term) == (index, term);
        // No leader has term 0, so such a snapshot lacks its term, whatever commit index was stored.
        let is_wrong = if entry > index { term > entry_term } else { term == 0 && !is_own };
        if is_wrong {
            return Err(Violation::SnapshotTerm { index, term, entry, entry_term }.into());
        }
        let known = commit.min(entry);
        if (stored.start..=index).contains(&known) {
            check_replacement((index, term), (known, self.term_on_disk(known).await?))?;
        }
        Ok(is_own)
    }

    /// Finds the end of the term that begins at `first` by bisection: terms never decrease.
    async fn skip_term(&mut self, first: u64, mut end: u64) -> raft::Result<()> {
        let (term, mut last) = (self.term_on_disk(first).await?, first);
        while last + 1 < end {
            let middle = last.midpoint(end);
            *(if self.term_on_disk(middle).await? == term { &mut last } else { &mut end }) = middle;
        }
        self.memory.skip(last, term);
        Ok(())
    }

    async fn term_on_disk(&mut self, index: u64) -> raft::Result<u64> {
        Ok(read(&mut self.log, index, index + 1, None).await?[0].term)
    }

    async fn change(&mut self, change: Change<'static>) -> raft::Result<()> {
        let Some(staged) = &mut self.staged else { return self.log.apply(change).await };
        staged.push_change(change);
        Ok(())
    }
}

pub(super) async fn put_hard_state(log: &mut impl Backend, hard_state: &HardState) -> raft::Result<()> {
    let payload = hard_state.write_to_bytes()?;
    let record = StateRecord { index: Index::new(hard_state.commit), aux: hard_state.term, payload };
    log.apply(Change::PutHardState(&record)).await
}

pub(super) async fn read(
    log: &mut impl Backend,
    low: u64,
    high: u64,
    bytes_max: Option<u64>,
) -> raft::Result<Vec<Entry>> {
    let records = log.read_range(Index::new(low)..Index::new(high), bytes_max.unwrap_or(u64::MAX)).await?;
    decode(records, bytes_max)
}

pub(super) fn decode(records: Vec<crate::record::Entry>, bytes_max: Option<u64>) -> raft::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for record in records {
        entries.push(match record.slot {
            PLAIN => Entry {
                index: record.index.get(),
                term: record.aux,
                data: record.payload,
                ..Entry::default()
            },
            _ => Entry::parse_from_bytes(&record.payload)?,
        });
    }
    Ok(limited(entries.iter(), bytes_max))
}

/// The slot of a record whose payload is the data of a normal entry without a context.
const PLAIN: u16 = 0;
/// The slot of a record whose payload is a whole entry, as a protobuf message.
const WHOLE: u16 = 1;
