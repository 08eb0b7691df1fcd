//! A log that the tasks of one thread share.
//!
//! A caller only adds its request to the [`state`], and waits for the reply. The log's own [`task`] performs all
//! writes and syncs, so no caller depends on another one being polled.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use samestep_provider_traits::{StorageProvider, TaskProvider};
use samestep_replay_traits::Index;

use crate::async_wal::AsyncWal;
use crate::error::{
    AppendError, Error, Failure, OpenError, PruneError, ReadError, RestartError, SnapshotError, SyncError,
    TruncateError,
};
use crate::log::commit::metrics::Metrics;
use crate::log::range::{Entries, Query, only};
use crate::options::{CommitPolicy, Options};
use crate::read::segment_index::{SnapshotMark, StateRecord};
use crate::record::{Entry, NewRecord};
use crate::recovery::report::RecoveryReport;

mod follower;
mod readers;
mod shared;
mod state;
mod task;

pub use follower::LocalFollower;
use readers::Reader;
use shared::Shared;
use state::{Change, Exclusive, Request, State};

/// A handle to an open log that the tasks of one thread share, on any [`StorageProvider`]. Clones are handles to the
/// same log. It writes the same files as [`Wal`](crate::Wal).
///
/// ```
/// use samestep_memory_providers::MemoryWorld;
/// use samestep_provider_traits::{Providers, TaskProvider};
/// use samestep_wal::{Error, Index, LocalWal, LogId, Options};
///
/// async fn run(world: impl Providers) -> Result<(), Error> {
///     let options = Options::default().new_log_id(LogId::new(*b"jobs of shard 00"));
///     let (wal, _) = LocalWal::open(world.storage().clone(), world.task(), "log", options).await?;
///
///     // These appends share one write and one sync.
///     let producers = ["resize a.png", "resize b.png"].map(|job| {
///         let wal = wal.clone();
///         world.task().spawn("producer", async move { wal.append(job).await })
///     });
///     let mut follower = wal.follow(wal.indices().start);
///     assert_eq!(follower.next_entry().await?.payload, "resize a.png");
///     for producer in producers {
///         producer.await.expect("the task does not panic")?;
///     }
///     wal.prune_through(Index::new(1)).await?;
///     Ok(wal.close().await?)
/// }
///
/// // Providers in memory, for tests. A service passes those of `samestep-uring-rt` or `samestep-tokio-providers`.
/// MemoryWorld::new(1).block_on(run).unwrap();
/// ```
///
/// # Order and durability
///
/// Changes take effect in the order in which their futures are first polled. Each change is durable on
/// return, under every [`CommitPolicy`]. Concurrent appends and state records form a *group*, which shares
/// one write and one sync. The next group fills while the previous one is being written. Reads and followers
/// return only durable entries, and never delay a change. A prune or a truncation waits for the changes
/// before it, and later changes wait for it. To wait for the appends that have an index, call
/// [`Self::wait_durable`] for the last index of [`Self::indices`].
///
/// If a sync fails, each change of its group and all later ones return `Poisoned`. So does a write beyond
/// `RLIMIT_FSIZE` (`EFBIG`). If the disk is full, the failed change and the unwritten changes that have
/// joined a group return `NoSpace`. They are removed, and the log stays usable. A later append that was still
/// queued can succeed, so append records that depend on each other as one batch, or use
/// [`NewRecord::with_index`].
///
/// # Timeouts and dropped futures
///
/// Any future may be dropped, or kept and never polled again. Its change then takes effect entirely or not at
/// all, and no other call is affected. So after a timeout, the record may still become durable, and a retry
/// may append it twice. To prevent that, put a request id into the record, or give it a required index with
/// [`NewRecord::with_index`]. A dropped append that has not joined a group yet is cancelled.
///
/// The retry then returns [`AppendError::Index`] once the first attempt is durable, or the error of the first
/// attempt if that fails.
///
/// # Memory
///
/// A group is full when it exceeds [`Options::buffer_bytes`]. Further calls wait in order, each with a copy of its
/// records. Dropping such a call frees the copy and cancels the change. So the log holds at most two groups, and one
/// copy for each future that exists. All readers of a segment share one descriptor, and a follower that waits holds no
/// buffer.
///
/// # The log's task
///
/// One task of the log performs the writes and syncs. The log has no thread, and reads the time only through
/// [`TaskProvider::clock_now`], so a simulated run is deterministic. It ignores
/// [`Options::prepares_segments`]. If the task is cancelled, for example because its runtime ends, each
/// change returns `Poisoned`.
///
/// Dropping the last handle loses no change that has returned `Ok`. If the task is writing, it finishes
/// first, and the log stays locked until then. To reopen the log immediately, call [`Self::close`]. Followers
/// do not keep the log open. As after `close`, they return `Closed`, even if they have not read all entries.
pub struct LocalWal<S: StorageProvider> {
    shared: Rc<Shared<S>>,
}

impl<S: StorageProvider> Clone for LocalWal<S> {
    fn clone(&self) -> Self {
        self.shared.update(State::add_handle);
        Self { shared: Rc::clone(&self.shared) }
    }
}

impl<S: StorageProvider> Drop for LocalWal<S> {
    fn drop(&mut self) {
        self.shared.update(State::remove_handle);
        // A busy task has taken the files and the lock, and ends the log after its last job.
        if !self.shared.state().has_handles() && self.shared.disk.take().is_some() {
            self.shared.update(|state| state.stop(&Failure::Closed));
        }
    }
}

impl<S: StorageProvider> fmt::Debug for LocalWal<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalWal").field("indices", &self.indices()).finish_non_exhaustive()
    }
}

impl<S: StorageProvider> LocalWal<S> {
    /// Opens the log in the directory `dir` of `storage` like [`AsyncWal::open`], and spawns its task with `tasks`.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub async fn open(
        storage: S,
        tasks: &impl TaskProvider,
        dir: impl AsRef<Path>,
        mut options: Options,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        // The core then preallocates segments itself, and hides the records of a failed sync.
        options.prepares_segments = false;
        if !options.commit.is_durable_on_return() {
            options.commit = CommitPolicy::StrictSync;
        }
        let (AsyncWal { log, disk, .. }, report) = AsyncWal::open(storage, dir, options).await?;
        let shared = Rc::new(Shared::new(log, disk));
        drop(tasks.spawn("samestep-wal", task::run(&shared, tasks.clone())));
        Ok((Self { shared }, report))
    }

    /// Appends one record, and returns its index once it is durable.
    ///
    /// # Errors
    ///
    /// [`Error::Append`].
    pub async fn append<'a>(&self, record: impl Into<NewRecord<'a>>) -> Result<Index, Error> {
        self.append_batch(&[record.into()]).await
    }

    /// Appends `records` as one batch, and returns the index of the first once all are durable. The entries are
    /// consecutive. A crash keeps the whole batch or none of it.
    ///
    /// # Errors
    ///
    /// [`Error::Append`].
    pub async fn append_batch(&self, records: &[NewRecord<'_>]) -> Result<Index, Error> {
        self.shared.call(|state| state.append(records)).await.map_err(AppendError::from)?
    }

    /// Stores `record` under the number `slot`, like [`AsyncWal::put_state`].
    ///
    /// # Errors
    ///
    /// [`Error::Append`].
    pub async fn put_state(&self, slot: u16, record: StateRecord) -> Result<(), Error> {
        let request = Request::Change(Change::State(slot, record));
        self.shared.call(|state| state.enqueue(request)).await.map_err(AppendError::from)?.map(drop)
    }

    /// Removes the entries from `from` on, like [`AsyncWal::truncate_suffix`].
    ///
    /// # Errors
    ///
    /// [`Error::Truncate`].
    pub async fn truncate_suffix(&self, from: Index) -> Result<(), Error> {
        let request = Request::Exclusive(Exclusive::Truncate(from));
        self.shared.call(|state| state.enqueue(request)).await.map_err(TruncateError::from)?.map(drop)
    }

    /// Removes the entries up to and including `index`, like [`AsyncWal::prune_through`]. The log closes the
    /// removed segments' files, so not even an idle reader or follower keeps their space allocated. A reader
    /// or follower that still needs a removed entry returns `Pruned`.
    ///
    /// # Errors
    ///
    /// See [`PruneError`].
    pub async fn prune_through(&self, index: Index) -> Result<(), PruneError> {
        let request = Request::Exclusive(Exclusive::Prune(index));
        Ok(self.shared.call(|state| state.enqueue(request)).await.map(drop)?)
    }

    /// Removes all entries and continues at `first`, like [`AsyncWal::restart_at`].
    ///
    /// # Errors
    ///
    /// See [`RestartError`].
    pub async fn restart_at(&self, first: Index) -> Result<(), RestartError> {
        let request = Request::Exclusive(Exclusive::Restart(first));
        match self.shared.call(|state| state.enqueue(request)).await? {
            Ok(_) => Ok(()),
            Err(Error::Restart(error)) => Err(error),
            Err(other) => unreachable!("a restart must fail with its own error, not with: {other}"),
        }
    }

    /// Waits for the earlier changes, and starts a new segment, unless the newest is empty.
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub async fn rotate(&self) -> Result<(), SyncError> {
        Ok(self.shared.call(|state| state.enqueue(Request::Exclusive(Exclusive::Rotate))).await.map(drop)?)
    }

    /// Stores a snapshot mark, like [`Wal::mark_snapshot`](crate::Wal::mark_snapshot).
    ///
    /// # Errors
    ///
    /// See [`SnapshotError`].
    pub async fn mark_snapshot(&self, index: Index, aux: u64, bytes: &[u8]) -> Result<(), SnapshotError> {
        let request = Request::Change(Change::Snapshot(SnapshotMark { index, aux, payload: bytes.to_vec() }));
        match self.shared.call(|state| state.enqueue(request)).await? {
            Ok(_) => Ok(()),
            Err(Error::Snapshot(error)) => Err(error),
            Err(other) => unreachable!("a snapshot mark must fail with its own error, not with: {other}"),
        }
    }

    /// Waits until the entry `index` is durable, even if it is not appended yet.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. If the entry's append is in flight at the first poll and then fails, so does this call.
    pub async fn wait_durable(&self, index: Index) -> Result<(), SyncError> {
        if let Some(submitted) =
            self.shared.check_owner().map(|()| self.shared.update(|state| state.wait_for(index)))?
        {
            return Ok(self.shared.call(|_| submitted).await.map(drop)?);
        }
        self.shared.enter().await?;
        let outcome = self.shared.until(index, |state| {
            let failure = || state.check_usable().err().map(Err);
            if index < state.log.durable_next() { Some(Ok(())) } else { failure() }
        });
        Ok(outcome.await?)
    }

    /// Reads the entries of `range`, in order, and verifies each. Stops before the payloads exceed `bytes_max` bytes in
    /// total, but returns at least one entry unless the range is empty. If appends of the range are in flight, waits
    /// until they are durable.
    ///
    /// # Errors
    ///
    /// See [`ReadError`]. The call fails if the range is not entirely in the log, or if an entry is corrupt.
    pub async fn entries(&self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, ReadError> {
        self.query(Query::entries(range, bytes_max)).await
    }

    /// Reads one entry and verifies it. If its append is in flight, waits until it is durable.
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn read(&self, index: Index) -> Result<Entry, ReadError> {
        self.query(Query::entry(index)).await.map(only)
    }

    /// Returns the `aux` of an entry without reading its payload, like [`Wal::aux`](crate::Wal::aux).
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn aux(&self, index: Index) -> Result<u64, ReadError> {
        Ok(only(self.query(Query::header(index)).await?).aux)
    }

    async fn query(&self, query: Query) -> Result<Vec<Entry>, ReadError> {
        self.shared.enter().await?;
        let (reader, range) = (Reader::new(&self.shared), &query.range);
        'read: loop {
            let entries = self.shared.until(range.end.previous().unwrap_or(range.end), |state| {
                let (log, durable_next) = (&state.log, state.log.durable_next());
                if state.is_closed() {
                    return Some(Err(ReadError::Closed));
                }
                let is_in_flight = durable_next < range.end && range.end <= log.next_index();
                (!is_in_flight).then(|| Entries::new(log, query.clone(), durable_next))
            });
            let mut entries = entries.await?;
            loop {
                while let Some(op) = entries.seek()? {
                    reader.start(op);
                    // After an eviction, the next attempt finds out whether the range is still in the log.
                    let Ok(Some((op, outcome))) = reader.complete().await else { continue 'read };
                    entries.cursor.handle_completion(op, outcome)?;
                }
                if !entries.take()? {
                    return Ok(entries.into_found());
                }
            }
        }
    }

    /// Returns a follower of the durable entries that begins at `from`, or at the oldest entry if `from` is 0. If
    /// `from` is pruned, the follower returns `Pruned`.
    pub fn follow(&self, from: Index) -> LocalFollower<S> {
        LocalFollower::new(Rc::clone(&self.shared), from)
    }

    /// The last record that [`Self::put_state`] stored in `slot`, if any. Its call may still be in flight.
    pub fn state(&self, slot: u16) -> Option<StateRecord> {
        self.shared.state().log.states().get(&slot).cloned()
    }

    /// The last snapshot mark. `None` if there is none, or if a truncation removed it. Its call may still be in flight.
    pub fn snapshot(&self) -> Option<SnapshotMark> {
        self.shared.state().log.snapshot().cloned()
    }

    /// Counters and histograms of the log since it was opened. If [`TaskProvider::clock_now`] returns no time, as in a
    /// simulation, each duration counts as 0.
    pub fn metrics(&self) -> Metrics {
        self.shared.state().log.metrics().clone()
    }

    /// The size of the log's files in bytes, like [`Wal::disk_bytes`](crate::Wal::disk_bytes).
    pub fn disk_bytes(&self) -> u64 {
        self.shared.state().log.disk_bytes()
    }

    /// The indices of all entries, including those whose appends are in flight. An append that is still
    /// queued, because of a full group, a rotation, a prune or a truncation, has no index yet.
    pub fn indices(&self) -> Range<Index> {
        let log = &self.shared.state().log;
        log.live_first()..log.next_index()
    }

    /// Waits for the earlier changes, and closes the log for all handles. Their later calls return `Closed`.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. The log is closed even after an error.
    pub async fn close(self) -> Result<(), SyncError> {
        Ok(self.shared.call(|state| state.enqueue(Request::Exclusive(Exclusive::Close))).await.map(drop)?)
    }
}
