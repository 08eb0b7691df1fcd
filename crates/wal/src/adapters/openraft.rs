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
use crate::blocking::Wal;
use crate::blocking::streak;
use crate::error::{Error, Failure, ReadError};
use crate::options::Options;
use crate::read::segment_index::StateRecord;
use crate::record::NewRecord;

/// A log store for openraft 0.9. It keeps no entries in memory, and never blocks a task. Requires the feature
/// `openraft`.
///
/// Pass it to `Raft::new`. Each entry is stored under its index, encoded as MessagePack with field names. The
/// state slots 1 and 2 hold the vote and the last purged id.
///
/// The commit index is not stored, so the state machine catches up after a restart once a leader is known. A restarted
/// leader must first win an election. `Raft::ensure_linearizable` therefore never returns before that catch-up, but a
/// read without it can see an older state than before the restart.
#[derive(Clone)]
pub struct OpenraftStore<C> {
    wal: SendWal,
    purge_gate: Option<Arc<PurgeGate>>,
    config: PhantomData<C>,
}

type PurgeGate = dyn Fn(u64) -> Pin<Box<dyn Future<Output = io::Result<()>> + Send>> + Send + Sync;

impl<C> Debug for OpenraftStore<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenraftStore").field("wal", &self.wal).finish_non_exhaustive()
    }
}

impl<C: RaftTypeConfig> OpenraftStore<C> {
    /// Opens the log in `dir`, like [`Wal::open`]. A new log starts at index 0, regardless of `options`.
    ///
    /// # Errors
    ///
    /// If the log cannot be opened, or a purge that a crash interrupted cannot be completed.
    pub async fn open(dir: impl Into<PathBuf>, options: Options) -> Result<Self, Error> {
        let (wal, _) = SendWal::open(dir, options.first_index(Index::new(0))).await?;
        wal.run(finish_purge).await?;
        Ok(Self { wal, purge_gate: None, config: PhantomData })
    }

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

    /// Returns the underlying log, for example to read its metrics or to close it. Only the store may change
    /// the log's entries.
    pub fn wal(&self) -> &SendWal {
        &self.wal
    }

    /// The first step of a call that reads the log's memory: yields now and then, and fails in a forked child.
    async fn enter(&self) -> Stored<(), C> {
        streak::call().await;
        self.wal.parts().0.check_owner().map_err(read_error)
    }

    /// Like [`SendWal::run`], with the errors of openraft.
    async fn change(&self, call: impl FnOnce(&Wal) -> Result<(), Error> + Send + 'static) -> Stored<(), C> {
        let changed = self.wal.try_run(|wal| Ok::<_, Failure>(call(wal))).await;
        changed.map_err(write_error)?.map_err(write_error)
    }

    fn state<T: DeserializeOwned>(&self, slot: u16) -> Stored<Option<T>, C> {
        self.wal.state(slot).map(|state| decode(&state.payload)).transpose()
    }

    /// Reads the part of `range` that the log has.
    async fn read(&self, range: Range<u64>, bytes_max: u64) -> Stored<Vec<C::Entry>, C> {
        let read = self.wal.read(move |wal| {
            loop {
                let indices = wal.indices();
                let start = indices.start.max(Index::new(range.start));
                let end = indices.end.min(Index::new(range.end)).max(start);
                match wal.entries(start..end, bytes_max) {
                    // The write thread has purged or truncated entries in the meantime.
                    Err(ReadError::Pruned { .. } | ReadError::NotWritten { .. }) => {}
                    read => return read,
                }
            }
        });
        read.await
            .map_err(read_error)?
            .map_err(read_error)?
            .iter()
            .map(|entry| decode(&entry.payload))
            .collect()
    }
}

impl<C: RaftTypeConfig> RaftLogReader<C> for OpenraftStore<C> {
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

impl<C: RaftTypeConfig> RaftLogStorage<C> for OpenraftStore<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<C>, C> {
        self.enter().await?;
        let last_purged_log_id: Option<LogId<C::NodeId>> = self.state(PURGED)?;
        let end = self.wal.indices().end.get();
        let last = self.read(end.saturating_sub(1)..end, 0).await?.pop();
        let last_log_id = last.map(|entry| entry.get_log_id().clone()).or_else(|| last_purged_log_id.clone());
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        streak::call().await;
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> Stored<(), C> {
        let record = StateRecord { index: Index::new(0), aux: 0, payload: encode(vote)? };
        self.wal.put_state(VOTE, record).await.map_err(write_error)
    }

    /// Returns the vote as not committed. With a committed vote, openraft would resume a leader in its old term, and
    /// serve reads before it has applied that term's entries again.
    async fn read_vote(&mut self) -> Stored<Option<Vote<C::NodeId>>, C> {
        self.enter().await?;
        let vote: Option<Vote<C::NodeId>> = self.state(VOTE)?;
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
        self.change(move |wal| append(wal, &records)).await?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<C::NodeId>) -> Stored<(), C> {
        self.enter().await?;
        let from = Index::new(from.index).max(self.wal.indices().start);
        self.wal.truncate_suffix(from).await.map_err(write_error)
    }

    async fn purge(&mut self, last: LogId<C::NodeId>) -> Stored<(), C> {
        if let Some(gate) = &self.purge_gate {
            gate(last.index).await.map_err(write_error)?;
        }
        let record = StateRecord { index: Index::new(last.index), aux: 0, payload: encode(&last)? };
        self.wal.put_state(PURGED, record).await.map_err(write_error)?;
        self.change(finish_purge).await
    }
}

type Stored<T, C> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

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
fn finish_purge(wal: &Wal) -> Result<(), Error> {
    match wal.state(PURGED).map(|state| state.index) {
        Some(last) if last < wal.next_index() => Ok(wal.prune_through(last)?),
        Some(last) => Ok(wal.restart_at(Index::new(last.get().saturating_add(1)))?),
        None => Ok(()),
    }
}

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
    rmp_serde::to_vec_named(value).map_err(write_error)
}

fn decode<T: DeserializeOwned, N: NodeId>(bytes: &[u8]) -> Result<T, StorageError<N>> {
    rmp_serde::from_slice(bytes).map_err(read_error)
}

fn read_error<N: NodeId>(error: impl std::error::Error + 'static) -> StorageError<N> {
    StorageIOError::read_logs(AnyError::new(&error)).into()
}

fn write_error<N: NodeId>(error: impl std::error::Error + 'static) -> StorageError<N> {
    StorageIOError::write_logs(AnyError::new(&error)).into()
}

const VOTE: u16 = 1;
const PURGED: u16 = 2;
const READ_BYTES: u64 = 1 << 20;
