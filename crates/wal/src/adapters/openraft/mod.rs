//! The log store of openraft.
#![expect(clippy::result_large_err, reason = "openraft defines the error type")]

use std::fmt::{self, Debug};
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, Range, RangeBounds};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use openraft::storage::{LogFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{
    AnyError, LogId, NodeId, OptionalSend, RaftLogId, RaftTypeConfig, StorageError, StorageIOError, Vote,
};
use samestep_replay_traits::Index;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::adapters::send_wal::SendWal;
use crate::blocking::streak;
use crate::error::Error;
use crate::options::Options;

pub(crate) mod backend;
mod wal;

use backend::{Marks, OpenraftLog, any};

/// A log store for openraft 0.9. It keeps no entries in memory, and never blocks a task. Requires the feature
/// `openraft`.
///
/// Pass it to `Raft::new`. Each entry is stored under its index, encoded as MessagePack with field names. The
/// state slots 1 and 2 hold the vote and the last purged id. `L` is a [`SendWal`], or a log of `samestep-multilog`.
///
/// The commit index is not stored, so the state machine catches up after a restart once a leader is known. A restarted
/// leader must first win an election. `Raft::ensure_linearizable` therefore never returns before that catch-up, but a
/// read without it can see an older state than before the restart.
#[derive(Clone)]
pub struct OpenraftStore<C, L = SendWal> {
    log: L,
    purge_gate: Option<Arc<PurgeGate>>,
    config: PhantomData<C>,
}

type PurgeGate = dyn Fn(u64) -> Pin<Box<dyn Future<Output = io::Result<()>> + Send>> + Send + Sync;

impl<C, L: Debug> Debug for OpenraftStore<C, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenraftStore").field("log", &self.log).finish_non_exhaustive()
    }
}

impl<C: RaftTypeConfig> OpenraftStore<C> {
    /// Opens the log in `dir`, like [`Wal::open`](crate::Wal::open). A new log starts at index 0, regardless of `options`.
    ///
    /// # Errors
    ///
    /// If the log cannot be opened, or a purge that a crash interrupted cannot be completed.
    pub async fn open(dir: impl Into<PathBuf>, options: Options) -> Result<Self, Error> {
        let (wal, _) = SendWal::open(dir, options.first_index(Index::new(0))).await?;
        wal.run(wal::finish_purge).await?;
        Ok(wal.into_store())
    }

    /// Returns the underlying log, for example to read its metrics or to close it. Only the store may change
    /// the log's entries.
    pub fn wal(&self) -> &SendWal {
        &self.log
    }
}

impl<C: RaftTypeConfig, L: OpenraftLog> OpenraftStore<C, L> {
    /// Makes each purge wait for `gate(index)`, which should complete once a snapshot up to `index` is durable.
    ///
    /// openraft purges a follower's log while its state machine still installs the leader's snapshot. Without a gate, a
    /// crash at that moment leaves a node that has neither the entries nor the snapshot.
    pub fn purge_after<F>(self, gate: impl Fn(u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        Self { purge_gate: Some(Arc::new(move |index| Box::pin(gate(index)))), ..self }
    }

    async fn marks(&self) -> Stored<Marks, C> {
        streak::call().await;
        self.log.marks().await.map_err(read_failed)
    }

    /// Reads the part of `range` that the log has.
    async fn read(&self, range: Range<u64>, bytes_max: u64) -> Stored<Vec<C::Entry>, C> {
        let read = self.log.read(Index::new(range.start)..Index::new(range.end), bytes_max).await;
        read.map_err(read_failed)?.iter().map(|entry| decode(&entry.payload)).collect()
    }
}

impl<C: RaftTypeConfig, L: OpenraftLog> RaftLogReader<C> for OpenraftStore<C, L> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Stored<Vec<C::Entry>, C> {
        self.read(to_range(&range), u64::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<Vec<C::Entry>, C> {
        self.read(start..end, READ_BYTES).await
    }
}

impl<C: RaftTypeConfig, L: OpenraftLog> RaftLogStorage<C> for OpenraftStore<C, L> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<C>, C> {
        let Marks { purged, indices, .. } = self.marks().await?;
        let last_purged_log_id: Option<LogId<C::NodeId>> = purged.as_deref().map(decode).transpose()?;
        let end = indices.end.get();
        let last = self.read(end.saturating_sub(1)..end, 0).await?.pop();
        let last_log_id = last.map(|entry| entry.get_log_id().clone()).or_else(|| last_purged_log_id.clone());
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        streak::call().await;
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> Stored<(), C> {
        self.log.save_vote(encode(vote)?).await.map_err(write_failed)
    }

    /// Returns the vote as not committed. With a committed vote, openraft would resume a leader in its old term, and
    /// serve reads before it has applied that term's entries again.
    async fn read_vote(&mut self) -> Stored<Option<Vote<C::NodeId>>, C> {
        let vote: Option<Vote<C::NodeId>> = self.marks().await?.vote.as_deref().map(decode).transpose()?;
        Ok(vote.map(|vote| Vote { committed: false, ..vote }))
    }

    /// openraft waits for `flushed` before it continues, so this call waits for the sync itself.
    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<C>) -> Stored<(), C>
    where
        I: IntoIterator<Item = C::Entry, IntoIter: OptionalSend> + OptionalSend,
    {
        let records =
            entries.into_iter().map(|entry| Ok((Index::new(entry.get_log_id().index), encode(&entry)?)));
        let records: Vec<_> = records.collect::<Stored<_, C>>()?;
        self.log.append(records).await.map_err(write_failed)?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<C::NodeId>) -> Stored<(), C> {
        let from = Index::new(from.index).max(self.marks().await?.indices.start);
        self.log.truncate_suffix(from).await.map_err(write_failed)
    }

    async fn purge(&mut self, last: LogId<C::NodeId>) -> Stored<(), C> {
        if let Some(gate) = &self.purge_gate {
            gate(last.index).await.map_err(|error| write_failed(any(error)))?;
        }
        self.log.purge(Index::new(last.index), encode(&last)?).await.map_err(write_failed)
    }
}

type Stored<T, C> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

fn to_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

fn encode<N: NodeId>(value: &impl Serialize) -> Result<Vec<u8>, StorageError<N>> {
    rmp_serde::to_vec_named(value).map_err(|error| write_failed(any(error)))
}

fn decode<T: DeserializeOwned, N: NodeId>(bytes: &[u8]) -> Result<T, StorageError<N>> {
    rmp_serde::from_slice(bytes).map_err(|error| read_failed(any(error)))
}

fn read_failed<N: NodeId>(error: AnyError) -> StorageError<N> {
    StorageIOError::read_logs(error).into()
}

fn write_failed<N: NodeId>(error: AnyError) -> StorageError<N> {
    StorageIOError::write_logs(error).into()
}

const READ_BYTES: u64 = 1 << 20;
