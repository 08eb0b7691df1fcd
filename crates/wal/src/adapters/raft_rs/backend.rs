//! One asynchronous interface for each kind of log, so that the store's logic exists once.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use crate::async_wal::{AsyncWal, LocalWal};
use crate::blocking::Wal;
use crate::disk::Disk;
use crate::error::Error;
use crate::read::segment_index::StateRecord;
use crate::record::{Entry, NewRecord};

pub(super) trait Source {
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error>;
}

pub(super) trait Backend: Source {
    /// Whether the store keeps each entry in memory until it is applied, because Raft cannot wait for a read.
    const HOLDS_ENTRIES: bool = true;
    /// Whether opening keeps the entries that the snapshot covers.
    const KEEPS_COVERED: bool = false;

    fn range(&self) -> Range<Index>;
    fn state_of(&self, slot: u16) -> Option<StateRecord>;
    async fn change(&mut self, change: Change<'_>) -> Result<(), Error>;
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    Append(&'a [NewRecord<'a>]),
    PutState(u16, &'a StateRecord),
    TruncateSuffix(Index),
    PruneThrough(Index),
    RestartAt(Index),
    Sync,
}

impl<D: Disk> Source for &Wal<D> {
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        Ok(self.entries(range, bytes_max)?)
    }
}

impl<D: Disk> Source for Wal<D> {
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        Ok(self.entries(range, bytes_max)?)
    }
}

impl<D: Disk> Backend for Wal<D> {
    const HOLDS_ENTRIES: bool = false;

    fn range(&self) -> Range<Index> {
        self.indices()
    }

    fn state_of(&self, slot: u16) -> Option<StateRecord> {
        self.state(slot)
    }

    async fn change(&mut self, change: Change<'_>) -> Result<(), Error> {
        match change {
            Change::Append(records) => Ok(self.append_batch(records).map(drop)?),
            Change::PutState(slot, record) => Ok(self.put_state(slot, record)?),
            Change::TruncateSuffix(from) => Ok(self.truncate_suffix(from)?),
            Change::PruneThrough(index) => Ok(self.prune_through(index)?),
            Change::RestartAt(first) => Ok(self.restart_at(first)?),
            Change::Sync => Ok(self.sync()?),
        }
    }
}

impl<S: StorageProvider> Source for AsyncWal<S> {
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        Ok(self.entries(range, bytes_max).await?)
    }
}

impl<S: StorageProvider> Backend for AsyncWal<S> {
    fn range(&self) -> Range<Index> {
        self.first_index().unwrap_or(self.next_index())..self.next_index()
    }

    fn state_of(&self, slot: u16) -> Option<StateRecord> {
        self.state(slot).cloned()
    }

    async fn change(&mut self, change: Change<'_>) -> Result<(), Error> {
        match change {
            Change::Append(records) => Ok(self.append_batch(records).await.map(drop)?),
            Change::PutState(slot, record) => Ok(self.put_state(slot, record).await?),
            Change::TruncateSuffix(from) => Ok(self.truncate_suffix(from).await?),
            Change::PruneThrough(index) => Ok(self.prune_through(index).await?),
            Change::RestartAt(first) => Ok(self.restart_at(first).await?),
            Change::Sync => Ok(self.sync().await?),
        }
    }
}

impl<S: StorageProvider> Source for LocalWal<S> {
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        Ok(self.entries(range, bytes_max).await?)
    }
}

impl<S: StorageProvider> Backend for LocalWal<S> {
    const KEEPS_COVERED: bool = true;

    fn range(&self) -> Range<Index> {
        self.indices()
    }

    fn state_of(&self, slot: u16) -> Option<StateRecord> {
        self.state(slot)
    }

    async fn change(&mut self, change: Change<'_>) -> Result<(), Error> {
        match change {
            Change::Append(records) => self.append_batch(records).await.map(drop),
            Change::PutState(slot, record) => self.put_state(slot, record.clone()).await,
            Change::TruncateSuffix(from) => self.truncate_suffix(from).await,
            Change::PruneThrough(index) => Ok(self.prune_through(index).await?),
            Change::RestartAt(first) => Ok(self.restart_at(first).await?),
            Change::Sync => Ok(()),
        }
    }
}

/// Runs a future that never waits, because its log blocks or its change is only staged.
pub(super) fn complete<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("a blocking or staged call must not be pending")
    };
    output
}
