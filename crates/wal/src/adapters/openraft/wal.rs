//! A [`SendWal`] as the log of the store.

use std::ops::Range;

use samestep_replay_traits::Index;

use super::backend::{AnyError, Marks, OpenraftLog, any, clamp};
use crate::adapters::send_wal::SendWal;
use crate::blocking::Wal;
use crate::error::{Error, Failure, ReadError};
use crate::read::segment_index::StateRecord;
use crate::record::{Entry, NewRecord};

impl OpenraftLog for SendWal {
    async fn marks(&self) -> Result<Marks, AnyError> {
        self.parts().0.check_owner().map_err(any)?;
        let payload = |slot| self.state(slot).map(|state| state.payload);
        Ok(Marks { vote: payload(VOTE), purged: payload(PURGED), indices: self.indices() })
    }

    async fn read(&self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, AnyError> {
        let read = self.on_reader(move |wal| {
            loop {
                match wal.entries(clamp(&range, &wal.indices()), bytes_max) {
                    // The write thread has purged or truncated entries in the meantime.
                    Err(ReadError::Pruned { .. } | ReadError::NotWritten { .. }) => {}
                    read => return read,
                }
            }
        });
        read.await.map_err(any)?.map_err(any)
    }

    async fn save_vote(&self, vote: Vec<u8>) -> Result<(), AnyError> {
        self.put_state(VOTE, StateRecord { index: Index::new(0), aux: 0, payload: vote }).await.map_err(any)
    }

    async fn append(&self, records: Vec<(Index, Vec<u8>)>) -> Result<(), AnyError> {
        change(self, move |wal| append(wal, &records)).await
    }

    async fn truncate_suffix(&self, from: Index) -> Result<(), AnyError> {
        Self::truncate_suffix(self, from).await.map_err(any)
    }

    async fn purge(&self, last: Index, id: Vec<u8>) -> Result<(), AnyError> {
        self.put_state(PURGED, StateRecord { index: last, aux: 0, payload: id }).await.map_err(any)?;
        change(self, finish_purge).await
    }
}

async fn change(
    wal: &SendWal,
    call: impl FnOnce(&Wal) -> Result<(), Error> + Send + 'static,
) -> Result<(), AnyError> {
    wal.try_run(|wal| Ok::<_, Failure>(call(wal))).await.map_err(any)?.map_err(any)
}

/// Appends `records` with one sync. A batch would be limited by `batch_bytes_max`.
fn append(wal: &Wal, records: &[(Index, Vec<u8>)]) -> Result<(), Error> {
    let indices = wal.indices();
    if let Some((first, _)) = records.first().filter(|(first, _)| indices.is_empty() && *first > indices.end)
    {
        wal.restart_at(*first)?;
    }
    // Entries below a purge are in the snapshot.
    for (index, bytes) in records.iter().filter(|(index, _)| *index >= indices.start) {
        let _reported_by_the_sync = wal.append_ticket(NewRecord::new(bytes).with_index(*index))?;
    }
    Ok(wal.sync()?)
}

/// Removes the entries up to the stored purged id, which may lie beyond the end of the log.
pub(super) fn finish_purge(wal: &Wal) -> Result<(), Error> {
    match wal.state(PURGED).map(|state| state.index) {
        Some(last) if last < wal.next_index() => Ok(wal.prune_through(last)?),
        Some(last) => Ok(wal.restart_at(Index::new(last.get().saturating_add(1)))?),
        None => Ok(()),
    }
}

const VOTE: u16 = 1;
const PURGED: u16 = 2;
