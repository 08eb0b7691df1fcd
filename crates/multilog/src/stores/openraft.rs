//! The log behind `OpenraftStore`.

use std::io;
use std::ops::Range;

use samestep_wal::openraft_log::{AnyError, Marks, OpenraftLog, any, clamp};
use samestep_wal::{Entry, Index, NewRecord, OpenraftStore, StateRecord};

use super::Log;
use crate::batch::Batch;
use crate::error::Error;

impl Log {
    /// Returns the store of a group of openraft. The log must have been created with the first index 0. Concurrent
    /// appends of any stores share one sync. Requires the feature `openraft`.
    pub fn into_openraft_store<C>(self) -> OpenraftStore<C, Self> {
        self.into_store()
    }

    async fn write(&self, batch: Batch) -> Result<(), AnyError> {
        self.logs.write_async(batch).await.map_err(any)
    }

    /// The state record holds the vote and then the last purged id. Its `aux` is the size of the vote.
    fn put_marks(&self, batch: &mut Batch, last: Index, vote: Option<Vec<u8>>, purged: Option<Vec<u8>>) {
        let mut payload = vote.unwrap_or_default();
        let aux = payload.len() as u64;
        payload.extend(purged.into_iter().flatten());
        batch.put_state(self.id, StateRecord { index: last, aux, payload });
    }

    /// The durable marks, and the index in their record, which is that of the last purged entry if there is one.
    fn durable_marks(&self) -> Result<(Marks, Index), AnyError> {
        let indices = self.logs.indices(self.id).map_err(any)?;
        let Some(state) = self.logs.state(self.id).map_err(any)? else {
            return Ok((Marks { vote: None, purged: None, indices }, Index::new(0)));
        };
        let parts = usize::try_from(state.aux).ok().and_then(|len| state.payload.split_at_checked(len));
        let foreign = || any(io::Error::other(format!("log {} is not a store of openraft", self.id)));
        let (vote, purged) = parts.ok_or_else(foreign)?;
        let [vote, purged] = [vote, purged].map(|part| (!part.is_empty()).then(|| part.to_vec()));
        Ok((Marks { vote, purged, indices }, state.index))
    }

    /// Like [`Self::durable_marks`], but first waits for the batch of a call that was cancelled.
    async fn settled_marks(&self) -> Result<(Marks, Index), AnyError> {
        self.write(Batch::new()).await?;
        self.durable_marks()
    }
}

impl OpenraftLog for Log {
    async fn marks(&self) -> Result<Marks, AnyError> {
        Ok(self.settled_marks().await?.0)
    }

    async fn read(&self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, AnyError> {
        let id = self.id;
        let read = self.logs.on_reader(async move |driver| {
            loop {
                let indices = driver.state().table().indices(id)?;
                match driver.entries(id, clamp(&range, &indices), bytes_max).await {
                    // The store has purged or truncated entries in the meantime.
                    Err(Error::Pruned { .. } | Error::NotWritten { .. }) => {}
                    read => return read,
                }
            }
        });
        read.await?.map_err(any)
    }

    async fn save_vote(&self, vote: Vec<u8>) -> Result<(), AnyError> {
        let ((marks, last), mut batch) = (self.settled_marks().await?, Batch::new());
        self.put_marks(&mut batch, last, Some(vote), marks.purged);
        self.write(batch).await
    }

    async fn append(&self, records: Vec<(Index, Vec<u8>)>) -> Result<(), AnyError> {
        let ((marks, last), mut batch) = (self.durable_marks()?, Batch::new());
        let first = records.first().map(|(first, _)| *first);
        if let Some(first) = first.filter(|first| marks.indices.is_empty() && *first > marks.indices.end) {
            batch.restart_at(self.id, first);
        }
        // Entries below a purge are in the snapshot.
        for (index, bytes) in records.iter().filter(|(index, _)| marks.purged.is_none() || *index > last) {
            if !batch.is_empty() && !self.logs.limits().has_room(&batch, bytes.len()) {
                self.write(std::mem::take(&mut batch)).await?;
            }
            batch.append(self.id, NewRecord::new(bytes).with_index(*index));
        }
        self.write(batch).await
    }

    async fn truncate_suffix(&self, from: Index) -> Result<(), AnyError> {
        let mut batch = Batch::new();
        batch.truncate_suffix(self.id, from);
        self.write(batch).await
    }

    async fn purge(&self, last: Index, id: Vec<u8>) -> Result<(), AnyError> {
        let (marks, mut batch) = (self.marks().await?, Batch::new());
        self.put_marks(&mut batch, last, marks.vote, Some(id));
        if last < marks.indices.end {
            batch.prune_through(self.id, last);
        } else {
            batch.restart_at(self.id, Index::new(last.get().saturating_add(1)));
        }
        self.write(batch).await
    }
}
