//! A `LocalWal`, and a reserve in the same directory.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use samestep_provider_traits::{File, OpenOptions, StorageProvider};
use samestep_wal::{Entry, Index, LocalWal, NewRecord, ReadError, StateRecord};

use crate::driver::Backend;
use crate::error::Error;
use crate::format::MARKER_SLOT;

pub(super) struct Files<S: StorageProvider> {
    pub(super) wal: LocalWal<S>,
    pub(super) storage: S,
    pub(super) reserve: PathBuf,
}

impl<S: StorageProvider> Backend for Files<S> {
    const CALLERS_WRITE: bool = false;

    /// In a forked child, each call of the `LocalWal` fails, and no other thread can hold the state's lock.
    fn check_owner(&self) -> Result<(), Error> {
        Ok(())
    }

    fn positions(&self) -> Range<u64> {
        let indices = self.wal.indices();
        indices.start.get()..indices.end.get()
    }

    fn disk_bytes(&self) -> u64 {
        self.wal.disk_bytes()
    }

    fn marker(&self) -> Option<StateRecord> {
        self.wal.state(MARKER_SLOT)
    }

    async fn put_marker(&self, marker: StateRecord) -> Result<(), Error> {
        Ok(self.wal.put_state(MARKER_SLOT, marker).await?)
    }

    async fn append(&self, records: &[NewRecord<'_>]) -> Result<(), Error> {
        Ok(self.wal.append_batch(records).await.map(drop)?)
    }

    async fn read(&self, position: Index) -> Result<Entry, ReadError> {
        self.wal.read(position).await
    }

    async fn aux(&self, position: Index) -> Result<u64, ReadError> {
        self.wal.aux(position).await
    }

    async fn entries(&self, positions: Range<Index>) -> Result<Vec<Entry>, ReadError> {
        self.wal.entries(positions, u64::MAX).await
    }

    async fn prune_through(&self, position: Index) -> Result<(), Error> {
        self.wal.prune_through(position).await.map_err(Error::wal)
    }

    async fn rotate(&self) -> Result<(), Error> {
        self.wal.rotate().await.map_err(Error::wal)
    }

    async fn close(&self) -> Result<(), Error> {
        self.wal.clone().close().await.map_err(Error::wal)
    }

    async fn reserve_bytes(&self) -> u64 {
        let found = self.storage.metadata(&self.reserve).await;
        found.map_or(0, |found| found.len.min(found.allocated.unwrap_or(u64::MAX)))
    }

    async fn allocate_reserve(&self, bytes: u64) -> io::Result<()> {
        let file = self.storage.open(&self.reserve, OpenOptions::read_write().create()).await?;
        file.allocate(bytes).await?;
        file.sync_data().await?;
        file.close().await
    }

    async fn truncate_reserve(&self, bytes: u64) -> io::Result<()> {
        let file = self.storage.open(&self.reserve, OpenOptions::read_write()).await?;
        file.set_len(bytes).await?;
        file.sync_data().await?;
        file.close().await
    }
}
