//! One asynchronous interface for each kind of log, so that the store's logic exists once.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use crate::async_wal::{AsyncWal, LocalWal};
use crate::blocking::Wal;
use crate::disk::Disk;
use crate::error::Error;
use crate::read::segment_index::StateRecord;
use crate::record::{Entry, NewRecord};

/// A log whose calls need no exclusive access.
#[expect(async_fn_in_trait, reason = "the store needs no `Send` futures")]
pub trait RaftRsLog {
    /// Whether each change is durable when it completes, and concurrent changes take effect in the order of their first
    /// polls. The store then stages its changes, and keeps the entries that its snapshot covers.
    const IS_SHARED: bool;
    /// The size of the newest entries that the store keeps in memory.
    const CACHE_BYTES: u64 = CACHE_BYTES;

    /// The indices of the entries.
    fn indices(&self) -> raft::Result<Range<Index>>;
    /// The record of the last [`Change::PutHardState`].
    fn hard_state(&self) -> raft::Result<Option<StateRecord>>;
    /// Like [`Wal::entries`].
    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>>;
    /// Performs `change`.
    async fn change(&self, change: Change<'_>) -> raft::Result<()>;
}

/// A log that blocks its thread, so that its futures are never pending.
pub trait BlockingLog: RaftRsLog {}

/// A call of a log.
#[derive(Clone, Copy, Debug)]
pub enum Change<'a> {
    /// Like [`Wal::append_batch`].
    Append(&'a [NewRecord<'a>]),
    /// Like [`Wal::put_state`].
    PutHardState(&'a StateRecord),
    /// Like [`Wal::truncate_suffix`].
    TruncateSuffix(Index),
    /// Like [`Wal::prune_through`].
    PruneThrough(Index),
    /// Like [`Wal::restart_at`].
    RestartAt(Index),
    /// Like [`Wal::sync`].
    Sync,
}

/// Like [`RaftRsLog`], but with exclusive access, as an [`AsyncWal`] needs it.
pub(super) trait Backend {
    /// Whether the store keeps each entry in memory until it is applied, because Raft cannot wait for a read.
    const HOLDS_ENTRIES: bool;
    /// Whether opening keeps the entries that the snapshot covers.
    const KEEPS_COVERED: bool;
    const CACHED_BYTES: u64;

    fn range(&self) -> raft::Result<Range<Index>>;
    fn stored_hard_state(&self) -> raft::Result<Option<StateRecord>>;
    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>>;
    async fn apply(&mut self, change: Change<'_>) -> raft::Result<()>;
}

impl<L: RaftRsLog> Backend for L {
    const HOLDS_ENTRIES: bool = L::IS_SHARED;
    const KEEPS_COVERED: bool = L::IS_SHARED;
    const CACHED_BYTES: u64 = L::CACHE_BYTES;

    fn range(&self) -> raft::Result<Range<Index>> {
        self.indices()
    }

    fn stored_hard_state(&self) -> raft::Result<Option<StateRecord>> {
        self.hard_state()
    }

    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.entries(range, bytes_max).await
    }

    async fn apply(&mut self, change: Change<'_>) -> raft::Result<()> {
        self.change(change).await
    }
}

impl<D: Disk> BlockingLog for Wal<D> {}

impl<D: Disk> RaftRsLog for Wal<D> {
    const IS_SHARED: bool = false;

    fn indices(&self) -> raft::Result<Range<Index>> {
        Ok(self.indices())
    }

    fn hard_state(&self) -> raft::Result<Option<StateRecord>> {
        Ok(self.state(HARD_STATE))
    }

    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.entries(range, bytes_max).map_err(other)
    }

    async fn change(&self, change: Change<'_>) -> raft::Result<()> {
        match change {
            Change::Append(records) => self.append_batch(records).map(drop).map_err(other),
            Change::PutHardState(record) => self.put_state(HARD_STATE, record).map_err(other),
            Change::TruncateSuffix(from) => self.truncate_suffix(from).map_err(other),
            Change::PruneThrough(index) => self.prune_through(index).map_err(other),
            Change::RestartAt(first) => self.restart_at(first).map_err(other),
            Change::Sync => self.sync().map_err(other),
        }
    }
}

impl<S: StorageProvider> Backend for AsyncWal<S> {
    const HOLDS_ENTRIES: bool = true;
    const KEEPS_COVERED: bool = false;
    const CACHED_BYTES: u64 = CACHE_BYTES;

    fn range(&self) -> raft::Result<Range<Index>> {
        Ok(self.first_index().unwrap_or(self.next_index())..self.next_index())
    }

    fn stored_hard_state(&self) -> raft::Result<Option<StateRecord>> {
        Ok(self.state(HARD_STATE).cloned())
    }

    async fn read_range(&mut self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.entries(range, bytes_max).await.map_err(other)
    }

    async fn apply(&mut self, change: Change<'_>) -> raft::Result<()> {
        match change {
            Change::Append(records) => self.append_batch(records).await.map(drop).map_err(other),
            Change::PutHardState(record) => self.put_state(HARD_STATE, record).await.map_err(other),
            Change::TruncateSuffix(from) => self.truncate_suffix(from).await.map_err(other),
            Change::PruneThrough(index) => self.prune_through(index).await.map_err(other),
            Change::RestartAt(first) => self.restart_at(first).await.map_err(other),
            Change::Sync => self.sync().await.map_err(other),
        }
    }
}

impl<S: StorageProvider> RaftRsLog for LocalWal<S> {
    const IS_SHARED: bool = true;

    fn indices(&self) -> raft::Result<Range<Index>> {
        Ok(self.indices())
    }

    fn hard_state(&self) -> raft::Result<Option<StateRecord>> {
        Ok(self.state(HARD_STATE))
    }

    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.entries(range, bytes_max).await.map_err(other)
    }

    async fn change(&self, change: Change<'_>) -> raft::Result<()> {
        match change {
            Change::Append(records) => self.append_batch(records).await.map(drop).map_err(other),
            Change::PutHardState(record) => self.put_state(HARD_STATE, record.clone()).await.map_err(other),
            Change::TruncateSuffix(from) => self.truncate_suffix(from).await.map_err(other),
            Change::PruneThrough(index) => self.prune_through(index).await.map_err(other),
            Change::RestartAt(first) => self.restart_at(first).await.map_err(other),
            Change::Sync => Ok(()),
        }
    }
}

/// The futures of a store on a shared log own a clone of it.
impl<L: RaftRsLog> RaftRsLog for Rc<L> {
    const IS_SHARED: bool = L::IS_SHARED;
    const CACHE_BYTES: u64 = L::CACHE_BYTES;

    fn indices(&self) -> raft::Result<Range<Index>> {
        L::indices(self)
    }

    fn hard_state(&self) -> raft::Result<Option<StateRecord>> {
        L::hard_state(self)
    }

    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        L::entries(self, range, bytes_max).await
    }

    async fn change(&self, change: Change<'_>) -> raft::Result<()> {
        L::change(self, change).await
    }
}

fn other(error: impl Into<Error>) -> raft::Error {
    raft::StorageError::Other(Box::new(error.into())).into()
}

/// Runs a future that never waits, because its log blocks or its change is only staged.
pub(super) fn complete<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("a blocking or staged call must not be pending")
    };
    output
}

/// The state slot of the hard state, which is a protobuf message.
const HARD_STATE: u16 = 1;
const CACHE_BYTES: u64 = 1 << 20;
