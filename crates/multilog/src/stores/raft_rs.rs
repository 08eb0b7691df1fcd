//! The logs behind `RaftRsStore`.

use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use samestep_provider_traits::StorageProvider;
use samestep_wal::raft_rs_log::{BlockingLog, Change, RaftRsLog};
use samestep_wal::{Entry, Index, StateRecord};

use super::Log;
use crate::batch::Batch;
use crate::error::Error;
use crate::local::LocalMultiLog;

/// One log of a [`LocalMultiLog`], for a Raft store. Nothing else may change the log while the store exists.
///
/// `RaftRsStore::<Rc<LocalLog<S>>>` has the methods of the store on a `LocalWal`. Concurrent flushes of any stores share
/// one sync.
pub struct LocalLog<S: StorageProvider> {
    logs: LocalMultiLog<S>,
    id: u64,
}

impl<S: StorageProvider> LocalMultiLog<S> {
    /// Returns the log `id` for a Raft store. The log must exist when the store is opened.
    pub fn log(&self, id: u64) -> Rc<LocalLog<S>> {
        LocalLog { logs: self.clone(), id }.into()
    }
}

impl<S: StorageProvider> fmt::Debug for LocalLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalLog").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Log {
    /// Makes the queued changes durable, because reads see no others.
    fn sync(&self) -> raft::Result<()> {
        self.logs.wait(&self.reply).map(drop).map_err(other)
    }
}

impl BlockingLog for Log {}

impl RaftRsLog for Log {
    const IS_SHARED: bool = false;
    const CACHE_BYTES: u64 = CACHE_BYTES;

    fn indices(&self) -> raft::Result<Range<Index>> {
        self.sync()?;
        self.logs.indices(self.id).map_err(other)
    }

    fn hard_state(&self) -> raft::Result<Option<StateRecord>> {
        self.sync()?;
        self.logs.state(self.id).map_err(other)
    }

    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.sync()?;
        self.logs.entries(self.id, range, bytes_max).map_err(other)
    }

    async fn change(&self, change: Change<'_>) -> raft::Result<()> {
        match to_batch(self.id, change) {
            Some(batch) => self.logs.submit(batch, &self.reply).map_err(other),
            None => self.sync(),
        }
    }
}

impl<S: StorageProvider> RaftRsLog for LocalLog<S> {
    const IS_SHARED: bool = true;
    const CACHE_BYTES: u64 = CACHE_BYTES;

    fn indices(&self) -> raft::Result<Range<Index>> {
        self.logs.indices(self.id).map_err(other)
    }

    fn hard_state(&self) -> raft::Result<Option<StateRecord>> {
        self.logs.state(self.id).map_err(other)
    }

    async fn entries(&self, range: Range<Index>, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        self.logs.entries(self.id, range, bytes_max).await.map_err(other)
    }

    async fn change(&self, change: Change<'_>) -> raft::Result<()> {
        let Some(batch) = to_batch(self.id, change) else { return Ok(()) };
        self.logs.write(batch).await.map_err(other)
    }
}

/// Returns `None` for a sync.
fn to_batch(log: u64, change: Change<'_>) -> Option<Batch> {
    let mut batch = Batch::new();
    match change {
        Change::Append(records) => {
            records.iter().fold(&mut batch, |batch, record| batch.append(log, *record))
        }
        Change::PutHardState(record) => batch.put_state(log, record.clone()),
        Change::TruncateSuffix(from) => batch.truncate_suffix(log, from),
        Change::PruneThrough(index) => batch.prune_through(log, index),
        Change::RestartAt(first) => batch.restart_at(log, first),
        Change::Sync => return None,
    };
    Some(batch)
}

fn other(error: Error) -> raft::Error {
    raft::StorageError::Other(Box::new(error)).into()
}

/// The newest entries that each store keeps in memory. Thousands of stores share the memory of one process.
const CACHE_BYTES: u64 = 16 << 10;
