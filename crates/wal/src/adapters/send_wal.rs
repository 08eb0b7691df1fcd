//! `Send` futures for the calls of a [`Wal`].

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use samestep_replay_traits::Index;

use crate::adapters::send_follower::{Changes, SendFollower};
use crate::adapters::worker::{Call, Pool, Worker, lock};
use crate::blocking::Wal;
use crate::blocking::closing::Closing;
use crate::disk::Disk;
use crate::disk::std_fs::StdDisk;
use crate::error::{AppendError, Error, Failure, OpenError, PruneError, ReadError, SyncError};
use crate::log::range::{Query, only};
use crate::op::DiskError;
use crate::options::Options;
use crate::read::segment_index::StateRecord;
use crate::record::{Entry, NewRecord};
use crate::recovery::report::RecoveryReport;

/// A handle to an open log for multi-threaded runtimes, such as tokio's. Its futures are `Send`, and none blocks.
///
/// One thread of the log performs the changes, in the order in which their futures are first polled. Up to eight
/// others perform the reads. Each change is durable on return, under every [`CommitPolicy`](crate::CommitPolicy),
/// and concurrent appends share syncs. If a future is dropped, its change takes effect entirely or not at
/// all.
///
/// Clones are handles to the same log. Each reports
/// [the loss of a ticket's record](crate::guide::durability#tickets) once. Dropping the last handle returns
/// immediately, and the log's own thread [closes the log](crate::guide::durability#close-or-drop).
///
/// ```
/// use samestep_wal::{Index, LogId, Options, SendWal};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let dir = directory.path().join("log");
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let (wal, _) = SendWal::open(dir, Options::default().new_log_id(LogId::random()?)).await?;
/// let mut follower = wal.follow(Index::new(1));
/// let first = tokio::spawn(async move { follower.next_entry().await });
///
/// let index = wal.append(b"set a 1").await?;
/// assert_eq!(first.await??.payload, b"set a 1".as_slice());
/// wal.prune_through(index).await?;
/// wal.close().await?;
/// # Ok(())
/// # })
/// # }
/// ```
pub struct SendWal<D: Disk = StdDisk> {
    /// Each clone has its own handle, which reports the loss of a ticket's record once. It is dropped before `shared`.
    wal: Arc<Wal<D>>,
    shared: Arc<Shared>,
}

struct Shared {
    writes: Worker,
    reads: Option<Pool>,
    changes: Arc<Changes>,
    /// Owns a handle of the log, so that no caller's thread drops the last one.
    keeper: Mutex<Option<Box<dyn Send>>>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        let (reads, keeper) = (self.reads.take(), lock(&self.keeper).take());
        let closing = Closing::begin();
        // The drop of `reads` waits for a read in progress, which also has a handle.
        self.writes.finish_with(move || drop((reads, keeper, closing)));
    }
}

impl<D: Disk> Clone for SendWal<D> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), wal: Arc::new(Wal::clone(&self.wal)) }
    }
}

impl<D: Disk> fmt::Debug for SendWal<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SendWal").field(&self.wal).finish()
    }
}

impl SendWal {
    /// Opens the log in `dir`. See [`Wal::open`].
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub async fn open(
        dir: impl Into<PathBuf>,
        options: Options,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        Self::open_on(StdDisk::new(dir), options).await
    }
}

impl<D: Disk + Send + 'static> SendWal<D> {
    /// Opens the log on `disk`. See [`Wal::open_on`].
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub async fn open_on(disk: D, options: Options) -> Result<(Self, RecoveryReport), OpenError> {
        let no_thread = |source| {
            OpenError::Disk(DiskError { op: "start a thread", file: None, source: Arc::new(source) })
        };
        let writes = Worker::start("samestep-wal-write").map_err(no_thread)?;
        let reads = Pool::start("samestep-wal-read").map_err(no_thread)?;
        // If this future is dropped, the drop of `shared` does not wait for the open either.
        let keeper = Mutex::new(None);
        let shared = Arc::new(Shared { writes, reads: Some(reads), changes: Arc::default(), keeper });
        let (wal, report) = shared.writes.call(|| Wal::open_on(disk, options)).await??;
        *lock(&shared.keeper) = Some(Box::new(wal.clone()));
        Ok((Self { wal: Arc::new(wal), shared }, report))
    }

    /// Appends one record, and returns its index once it is durable. See [`Wal::append`].
    ///
    /// # Errors
    ///
    /// [`Error::Append`] or [`Error::Sync`].
    pub async fn append<'a>(&self, record: impl Into<NewRecord<'a>>) -> Result<Index, Error> {
        self.append_batch(&[record.into()]).await
    }

    /// Appends `records` atomically, and returns the first index once all are durable. See
    /// [`Wal::append_batch`].
    ///
    /// # Errors
    ///
    /// [`Error::Append`] or [`Error::Sync`].
    pub async fn append_batch(&self, records: &[NewRecord<'_>]) -> Result<Index, Error> {
        let copy = |record: &NewRecord<'_>| (record.with_payload(&[]), record.payload.to_vec());
        let copies: Vec<_> = records.iter().map(copy).collect();
        let ticket = self.enqueue(move |wal| {
            let records: Vec<_> =
                copies.iter().map(|(header, payload)| header.with_payload(payload)).collect();
            wal.append_with_ticket(&records, true)
        });
        Ok(ticket.await.map_err(AppendError::from)??.await?)
    }

    /// Stores a state record, such as a Raft vote, in `slot`. See [`Wal::put_state`].
    ///
    /// # Errors
    ///
    /// [`Error::Append`].
    pub async fn put_state(&self, slot: u16, record: StateRecord) -> Result<(), Error> {
        Ok(self.try_run(move |wal| wal.put_state_as(slot, &record, true)).await?)
    }

    /// Removes the entries from `from` on. See [`Wal::truncate_suffix`].
    ///
    /// # Errors
    ///
    /// [`Error::Truncate`].
    pub async fn truncate_suffix(&self, from: Index) -> Result<(), Error> {
        Ok(self.try_run(move |wal| wal.truncate_suffix_as(from, true)).await?)
    }

    /// Removes the entries up to and including `index`. See [`Wal::prune_through`].
    ///
    /// # Errors
    ///
    /// See [`PruneError`].
    pub async fn prune_through(&self, index: Index) -> Result<(), PruneError> {
        self.try_run(move |wal| wal.prune_through(index)).await
    }

    /// Reads the entries of `range`, like [`Wal::entries`]. If appends of the range are in flight, waits
    /// until they are durable.
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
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

    /// Returns the `aux` of an entry without reading its payload, like [`Wal::aux`].
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn aux(&self, index: Index) -> Result<u64, ReadError> {
        Ok(only(self.query(Query::header(index)).await?).aux)
    }

    /// The size of the log's files in bytes. See [`Wal::disk_bytes`].
    pub fn disk_bytes(&self) -> u64 {
        self.wal.disk_bytes()
    }

    /// Returns a follower of the durable entries that begins at `from`, or at the oldest entry if `from` is 0.
    pub fn follow(&self, from: Index) -> SendFollower<D> {
        // A follower never syncs, so it must not take the report of a loss from the next clone.
        SendFollower::new(
            Self { shared: Arc::clone(&self.shared), wal: Arc::clone(&self.wal) },
            self.wal.start_of(from),
        )
    }

    /// Returns the last state record in `slot`, if any. See [`Wal::state`].
    pub fn state(&self, slot: u16) -> Option<StateRecord> {
        self.wal.state(slot)
    }

    /// The indices of all entries, including those whose appends are in flight.
    pub fn indices(&self) -> Range<Index> {
        self.wal.indices()
    }

    /// Runs `call` with the blocking API, in order with the other changes. The commit policy determines when
    /// the changes of `call` become durable. Earlier appends are written first, so that they can still fail
    /// if the disk is full.
    ///
    /// # Panics
    ///
    /// If `call` panics, or in a forked child of the process that opened the log.
    pub async fn run<T: Send + 'static>(&self, call: impl FnOnce(&Wal<D>) -> T + Send + 'static) -> T {
        self.enqueue_settled(call).await.unwrap_or_else(|inherited| panic!("{inherited}"))
    }

    /// Makes all changes durable, and closes the log for all handles. See [`Wal::close`].
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub async fn close(self) -> Result<(), SyncError> {
        self.try_run(Wal::close_handle).await
    }

    /// Like [`Self::run`], but returns an error in a forked child.
    pub(super) async fn try_run<T: Send + 'static, E: From<Failure> + Send + 'static>(
        &self,
        call: impl FnOnce(&Wal<D>) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        self.enqueue_settled(call).await?
    }

    fn enqueue_settled<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Wal<D>) -> T + Send + 'static,
    ) -> Call<T> {
        self.enqueue(|wal| {
            wal.settle_revocable();
            call(wal)
        })
    }

    /// Runs `call` on the thread that performs the changes.
    fn enqueue<T: Send + 'static>(&self, call: impl FnOnce(&Wal<D>) -> T + Send + 'static) -> Call<T> {
        let (wal, changes) = (Arc::clone(&self.wal), Arc::clone(&self.shared.changes));
        self.shared.writes.call(move || {
            let output = call(&wal);
            changes.notify(wal.progress());
            output
        })
    }

    async fn query(&self, query: Query) -> Result<Vec<Entry>, ReadError> {
        self.on_reader(move |wal| wal.query(query, true)).await?
    }

    /// Runs `call` on a thread that performs reads.
    pub(super) fn on_reader<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Wal<D>) -> T + Send + 'static,
    ) -> Call<T> {
        let wal = Arc::clone(&self.wal);
        self.shared.reads.as_ref().expect("only `drop` takes the threads").call(move || call(&wal))
    }

    pub(super) fn parts(&self) -> (&Wal<D>, &Changes) {
        (&self.wal, &self.shared.changes)
    }
}
