//! The cleaner: copies the live contents of old zones to the end of the write-ahead log, and prunes it.

use std::future::poll_fn;
use std::ops::{Deref, Range};

use samestep_wal::{Entry, Index, NewRecord, ReadError};

use super::{Backend, Driver, walk};
use crate::batch::{Batch, Change};
use crate::error::Error;
use crate::location::to_usize;
use crate::state::{Chore, Reply, State, Survivor, Survivors, Walk};

/// Reports the end of the cleaner when it is dropped.
pub(crate) struct CleanerExit<D: Deref<Target = Driver<B>>, B: Backend>(pub(crate) D);

impl<B: Backend> Driver<B> {
    /// Performs chores until the logs are closed.
    pub(crate) async fn run_cleaner(&self) {
        while let Some(chore) = poll_fn(|cx| self.update(|state| state.poll_chore(cx))).await {
            let result = match &chore {
                Chore::Prune(start) => self.backend.prune_through(Index::new(start - 1)).await,
                Chore::Seal => self.write_rewrite(Batch::new()).await,
                Chore::Rewrite(zone) => self.rewrite(zone.clone()).await,
            };
            self.update(|state| state.handle_chore(&chore, result));
        }
    }

    async fn rewrite(&self, zone: Range<u64>) -> Result<(), Error> {
        let mut survivors = Survivors::default();
        walk(&self.backend, Walk::new(zone.clone(), true), |visit| {
            survivors.visit(visit, self.state().table());
            Ok(())
        })
        .await?;
        while !survivors.is_empty() {
            let bytes_max = self.state().take_rewrite_bytes();
            let (mut batch, other_bytes) = survivors.take_others(bytes_max);
            while let Some(bytes_left @ 1..) = bytes_max.checked_sub(other_bytes + batch.bytes())
                && let Some((entries, positions)) = survivors.take_near(zone.start, bytes_left)
            {
                self.copy(&entries, positions, &mut batch).await?;
            }
            self.write_rewrite(batch).await?;
        }
        Ok(())
    }

    /// Adds the moves of `entries`, which lie within `positions`, to `batch`.
    async fn copy(
        &self,
        entries: &[Survivor],
        positions: Range<u64>,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        let records = match self.backend.entries(Index::new(positions.start)..Index::new(positions.end)).await
        {
            Ok(records) => Some(records),
            // The corruption may be in a dead record, so each entry is read alone.
            Err(ReadError::Corrupt(_)) => None,
            Err(error) => return Err(Error::wal(error)),
        };
        for &Survivor { log, index, location, .. } in entries {
            let position = location.position(positions.start);
            let record = match &records {
                Some(records) => Ok(records[to_usize(position - positions.start)].clone()),
                None => self.backend.read(Index::new(position)).await,
            };
            match record {
                Ok(Entry { aux, slot, payload, .. }) => {
                    let copy = NewRecord::new(&payload).with_aux(aux).with_slot(slot);
                    batch.push_record(log, Change::Move(index, location), copy)
                }
                Err(ReadError::Corrupt(_)) => batch.push(log, Change::Lose(index, location)),
                Err(error) => return Err(Error::wal(error)),
            };
        }
        Ok(())
    }

    async fn write_rewrite(&self, batch: Batch) -> Result<(), Error> {
        let reply = Reply::default();
        self.update(|state| state.submit_rewrite(batch, &reply))?;
        self.wait(&reply).await.map(drop)
    }
}

impl<D: Deref<Target = Driver<B>>, B: Backend> Drop for CleanerExit<D, B> {
    fn drop(&mut self) {
        self.0.update(State::handle_cleaner_exit);
    }
}
