//! Checks batches against the table, and combines them into one batch of the write-ahead log.

use std::ops::Range;

use samestep_wal::{Index, NewRecord};

use super::reply::Reply;
use super::table::Table;
use crate::batch::{Batch, Change};
use crate::error::Error;
use crate::format::{INDEX_LIMIT, MANIFEST_SLOT, Manifest, SUMMARY_SLOT, StateUpdate, Update};

/// The batches that share one write and one sync. Only one group is in flight at a time.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(super) members: Vec<Member>,
    pub(super) manifest: Manifest,
    /// The entries to write, each as the number of a member and that of a record in its batch.
    entries: Vec<(usize, usize)>,
    /// The staged indices of each log before each change.
    undo: Vec<(u64, Option<Range<u64>>)>,
    /// Number of updates of the earlier members. They stay unchanged, so that a batch can be withdrawn.
    settled_updates: usize,
    /// The position of the first record.
    pub(super) position: u64,
    pub(super) summary: Option<Vec<u8>>,
    pub(super) encoded_manifest: Vec<u8>,
    /// The size to which the reserve must grow before the write.
    pub(crate) reserve_wanted: Option<u64>,
    /// The size that the reserve needs without this group.
    pub(crate) reserve_needed: u64,
    /// A prune may have freed space that the reserve lacks.
    pub(crate) refills_reserve: bool,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) key: Key,
    pub(super) request: Request,
    /// The index of the first entry that the batch appends.
    pub(super) first: Option<Index>,
}

/// The place of a request in the queue. A rewrite comes first, so that it is checked against the durable table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Rewrite,
    Caller(u64),
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) batch: Batch,
    pub(super) reply: Reply,
    /// The request must leave the reserve alone.
    pub(super) grows: bool,
    /// The request ends the open zone.
    pub(super) seals: bool,
}

impl Group {
    /// Whether the group may use the space of the reserve.
    pub(crate) fn may_use_reserve(&self) -> bool {
        !self.members.iter().any(|member| member.request.grows)
    }

    /// The sizes of the entries that a rewrite has contributed.
    pub(super) fn rewritten_words(&self) -> &[u32] {
        let count = self.entries.partition_point(|(member, _)| self.members[*member].key == Key::Rewrite);
        &self.manifest.words[..count]
    }

    /// The batch for the write-ahead log.
    pub(crate) fn records(&self) -> Vec<NewRecord<'_>> {
        let summary = self.summary.iter().map(|summary| NewRecord::new(summary).with_slot(SUMMARY_SLOT));
        let entries =
            self.entries.iter().map(|&(member, number)| self.members[member].request.batch.record(number));
        let manifest = NewRecord::new(&self.encoded_manifest).with_slot(MANIFEST_SLOT);
        let mut records = Vec::with_capacity(self.entries.len() + 2);
        let numbered = (self.position..).zip(summary.chain(entries).chain([manifest]));
        records.extend(numbered.map(|(position, record)| record.with_index(Index::new(position))));
        records
    }

    /// Stages `batch` as that of the next member, and returns the index of the first entry that it appends. If a change
    /// is invalid, stages nothing, and returns its log with the error.
    pub(super) fn stage(&mut self, batch: &Batch, table: &mut Table) -> Result<Option<Index>, (u64, Error)> {
        self.settled_updates = self.manifest.updates.len();
        let (entries, undo) = (self.entries.len(), self.undo.len());
        let (mut records, mut first) = (0, None);
        for (log, change) in &batch.changes {
            match self.stage_change(*log, change, (batch, records), table) {
                Ok(appended) => first = first.or(appended),
                Err(error) => {
                    self.undo_to(undo, table);
                    self.manifest.updates.truncate(self.settled_updates);
                    self.manifest.words.truncate(entries);
                    self.entries.truncate(entries);
                    return Err((*log, error));
                }
            }
            records += usize::from(matches!(change, Change::Append | Change::Move(..)));
        }
        Ok(first)
    }

    /// Restores the staged indices of all logs.
    pub(super) fn unstage(&mut self, table: &mut Table) {
        self.undo_to(0, table);
    }

    /// `next_record` is the batch, and the number of the record that an append or a move takes from it.
    fn stage_change(
        &mut self,
        log: u64,
        change: &Change,
        next_record: (&Batch, usize),
        table: &mut Table,
    ) -> Result<Option<Index>, Error> {
        if matches!(change, Change::Move(..) | Change::Lose(..) | Change::Refresh(_)) {
            self.stage_rewrite(log, change, next_record, table);
            return Ok(None);
        }
        let required = matches!(change, Change::Append).then(|| next_record.0.record(next_record.1).index());
        let [old, new] = table.stage(log, |old| indices_after(log, change, required.flatten(), old))?;
        self.undo.push((log, old.clone()));
        match (change, new) {
            (Change::Append, Some(indices)) => {
                let index = indices.end - 1;
                self.push_entry(log, indices, index, next_record);
                return Ok(Some(Index::new(index)));
            }
            (Change::Create(_), Some(indices)) => {
                self.update(log, indices).state = StateUpdate::Replace(None);
            }
            (Change::PutState(state), Some(indices)) => {
                self.update(log, indices).state = StateUpdate::Replace(Some(state.clone()));
            }
            (_, new) if new != old => self.manifest.updates.push(Update::new(log, new)),
            _ => {}
        }
        Ok(None)
    }

    fn stage_rewrite(&mut self, log: u64, change: &Change, next_record: (&Batch, usize), table: &Table) {
        assert!(self.members.is_empty(), "a rewrite must be the first member of its group");
        let Some(contents) = table.get(log) else { return };
        match *change {
            Change::Move(index, from) if contents.location(index) == Some(from) => {
                self.push_entry(log, contents.indices(), index, next_record);
            }
            Change::Lose(index, from) if contents.location(index) == Some(from) => {
                let update = Update::new(log, Some(contents.indices()));
                self.manifest.updates.push(Update { run: index..index + 1, is_lost: true, ..update });
            }
            Change::Refresh(home) if contents.home == Some(home) => {
                self.update(log, contents.indices()).state = StateUpdate::Replace(contents.state.clone());
            }
            _ => {}
        }
    }

    fn push_entry(&mut self, log: u64, indices: Range<u64>, index: u64, (batch, number): (&Batch, usize)) {
        let update = self.update(log, indices.clone());
        if update.run.is_empty() {
            update.run = index..index + 1;
        } else if update.run.end == index && !update.is_lost {
            update.run.end += 1;
        } else {
            self.manifest.updates.push(Update { run: index..index + 1, ..Update::new(log, Some(indices)) });
        }
        let words = batch.record(number).payload().len().div_ceil(8);
        self.manifest.words.push(u32::try_from(words).expect("the size of a record must be checked"));
        self.entries.push((self.members.len(), number));
    }

    /// The last update, if it is one of `log` in this batch, or else a new one. `indices` must include its old ones.
    fn update(&mut self, log: u64, indices: Range<u64>) -> &mut Update {
        let updates = &mut self.manifest.updates;
        if !updates[self.settled_updates..]
            .last()
            .is_some_and(|last| last.log == log && last.indices.is_some())
        {
            updates.push(Update::new(log, None));
        }
        let update = updates.last_mut().expect("there must be an update");
        update.indices = Some(indices);
        update
    }

    fn undo_to(&mut self, len: usize, table: &mut Table) {
        for (log, old) in self.undo.drain(len..).rev() {
            table.stage(log, |_| Ok(old)).expect("the closure must not fail");
        }
    }
}

/// The indices of `log` after a caller's `change`. `None` means that the log does not exist.
fn indices_after(
    log: u64,
    change: &Change,
    required: Option<Index>,
    old: Option<Range<u64>>,
) -> Result<Option<Range<u64>>, Error> {
    let new = match (change, old) {
        (Change::Create(_), Some(_)) => return Err(Error::Exists { log }),
        (Change::Create(first), None) => first.get()..first.get(),
        (_, None) => return Err(Error::NotFound { log }),
        (Change::Remove, Some(_)) => return Ok(None),
        (Change::Truncate(index) | Change::Restart(index), Some(old)) if index.get() < old.start => {
            return Err(Error::Pruned { log, first: Index::new(old.start) });
        }
        (Change::Append, Some(old)) => match required {
            Some(found) if found.get() != old.end => {
                return Err(Error::Index { log, expected: Index::new(old.end), found });
            }
            _ => old.start..old.end + 1,
        },
        (Change::Truncate(from), Some(old)) => old.start..old.end.min(from.get()),
        (Change::Prune(through), Some(old)) => {
            through.get().saturating_add(1).clamp(old.start, old.end)..old.end
        }
        (Change::Restart(first), Some(_)) => first.get()..first.get(),
        (Change::PutState(_) | Change::Move(..) | Change::Lose(..) | Change::Refresh(_), Some(old)) => old,
    };
    if new.end > INDEX_LIMIT { Err(Error::OutOfRange { log }) } else { Ok(Some(new)) }
}
