//! The handle for the tasks of one thread.

use std::fmt;
use std::future::poll_fn;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::task::Poll;

use samestep_provider_traits::{StorageProvider, TaskProvider};
use samestep_wal::{Entry, Index, LocalWal, Metrics, NewRecord, Options, RecoveryReport, StateRecord};

use crate::batch::Batch;
use crate::driver::{Call, CleanerExit, Driver, RESERVE_NAME, WriterExit};
use crate::error::Error;
use crate::state::{Limits, Outcome, Usage};

mod backend;

use backend::Files;

/// A handle to the logs in one directory, for the tasks of one thread, on any [`StorageProvider`]. Clones are handles to
/// the same logs. It writes the same files as [`MultiLog`](crate::MultiLog), whose methods document the errors.
///
/// ```
/// use samestep_memory_providers::MemoryWorld;
/// use samestep_multilog::{Batch, Error, Index, LocalMultiLog, LogId, Options};
/// use samestep_provider_traits::Providers;
///
/// async fn run(world: impl Providers) -> Result<(), Error> {
///     let options = Options::default().new_log_id(LogId::new(*b"logs of shard 00"));
///     let (logs, _) = LocalMultiLog::open(world.storage().clone(), world.task(), "logs", options).await?;
///     let mut batch = Batch::new();
///     batch.create(7, Index::new(1)).append(7, "set a 1");
///     logs.write(batch).await?;
///     assert_eq!(logs.read(7, Index::new(1)).await?.payload, "set a 1");
///     logs.close().await
/// }
///
/// MemoryWorld::new(1).block_on(run).unwrap();
/// ```
///
/// Batches take effect in the order in which their futures are first polled, and concurrent ones share one write and one
/// sync. Any future may be dropped. Its batch then takes effect entirely or not at all.
///
/// The logs start no thread. Their tasks write the groups and rewrite old entries, so a simulated run is deterministic.
/// After the last handle is dropped, the directory stays locked until these tasks have ended. To reopen it immediately,
/// call [`Self::close`].
pub struct LocalMultiLog<S: StorageProvider> {
    owner: Rc<Owner<S>>,
}

/// The tasks share the driver, but not this value, whose drop ends them.
struct Owner<S: StorageProvider>(Rc<Driver<Files<S>>>);

impl<S: StorageProvider> LocalMultiLog<S> {
    /// Opens the logs in the directory `dir` of `storage` like [`MultiLog::open`](crate::MultiLog::open), and spawns
    /// their tasks with `tasks`.
    pub async fn open(
        storage: S,
        tasks: &impl TaskProvider,
        dir: impl AsRef<Path>,
        options: Options,
    ) -> Result<(Self, RecoveryReport), Error> {
        let opened = LocalWal::open(storage.clone(), tasks, &dir, Limits::wal_options(&options)).await;
        let (wal, report) = opened.map_err(Error::wal)?;
        let limits = Limits::new(&options, storage.space().await.map_or(0, |space| space.total));
        let files = Files { wal, storage, reserve: dir.as_ref().join(RESERVE_NAME) };
        let driver = Rc::new(Driver::open(files, limits).await?);
        // Created here, because a task may be dropped before its first poll.
        let (writer, cleaner) = (WriterExit(Rc::clone(&driver)), CleanerExit(Rc::clone(&driver)));
        let own_tasks = tasks.clone();
        drop(tasks.spawn("multilog-write", async move {
            let writer = writer;
            writer.0.run_writer(async || gather(&writer.0, &own_tasks).await).await;
        }));
        drop(tasks.spawn("multilog-clean", async move {
            let cleaner = cleaner;
            cleaner.0.run_cleaner().await;
        }));
        Ok((Self { owner: Rc::new(Owner(driver)) }, report))
    }

    /// Applies `batch`, and returns once it is durable.
    pub async fn write(&self, batch: Batch) -> Result<(), Error> {
        self.call(batch).await.map(drop)
    }

    /// Appends one record to `log`, and returns its index once it is durable.
    pub async fn append<'a>(&self, log: u64, record: impl Into<NewRecord<'a>>) -> Result<Index, Error> {
        let mut batch = Batch::new();
        batch.append(log, record);
        Ok(self.call(batch).await?.expect("an append must have an index"))
    }

    /// Reads one entry of `log`, and verifies it.
    pub async fn read(&self, log: u64, index: Index) -> Result<Entry, Error> {
        self.spend_budget().await;
        self.driver().read(log, index).await
    }

    /// Returns the `aux` of an entry, such as its term, without reading its payload.
    pub async fn aux(&self, log: u64, index: Index) -> Result<u64, Error> {
        self.spend_budget().await;
        self.driver().aux(log, index).await
    }

    /// Reads the entries of `range` in `log`, like [`MultiLog::entries`](crate::MultiLog::entries).
    pub async fn entries(&self, log: u64, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        self.spend_budget().await;
        self.driver().entries(log, range, bytes_max).await
    }

    /// The indices of the durable entries of `log`.
    pub fn indices(&self, log: u64) -> Result<Range<Index>, Error> {
        self.driver().state().table().indices(log)
    }

    /// The durable state record of `log`, if it has one.
    pub fn state(&self, log: u64) -> Result<Option<StateRecord>, Error> {
        self.driver().state().table().state(log)
    }

    /// The ids of all logs, in ascending order.
    pub fn ids(&self) -> Vec<u64> {
        self.driver().state().table().ids()
    }

    /// The space that the logs use, and the cost of their rewrites.
    pub fn usage(&self) -> Usage {
        self.driver().usage()
    }

    /// The counters and histograms of the write-ahead log, such as its syncs.
    pub fn metrics(&self) -> Metrics {
        self.driver().backend.wal.metrics()
    }

    /// Waits until no rewrite or prune is due, like [`MultiLog::reclaim`](crate::MultiLog::reclaim).
    pub async fn reclaim(&self) -> Result<(), Error> {
        self.spend_budget().await;
        self.driver().reclaim().await
    }

    /// Waits for the earlier batches, and closes the logs for all handles. They are closed even after an error.
    pub async fn close(self) -> Result<(), Error> {
        self.driver().close().await
    }

    async fn call(&self, batch: Batch) -> Outcome {
        let call = Call::submit(self.driver(), batch);
        // A yield before the submission would let later calls overtake this one.
        if call.is_refused() {
            self.spend_budget().await;
        }
        call.await
    }

    /// Yields once if the task's budget is spent, so that a loop of calls that fail cannot starve other tasks.
    async fn spend_budget(&self) {
        let mut has_yielded = false;
        let storage = &self.driver().backend.storage;
        poll_fn(|cx| {
            if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { storage.poll_budget(cx) }
        })
        .await;
    }

    fn driver(&self) -> &Driver<Files<S>> {
        &self.owner.0
    }
}

/// Lets the other tasks run, for as long as they add batches.
async fn gather<S: StorageProvider>(driver: &Driver<Files<S>>, tasks: &impl TaskProvider) {
    for _ in 0..YIELDS_MAX {
        let before = driver.state().queue_len();
        tasks.yield_to_io().await;
        if driver.state().queue_len() == before {
            break;
        }
    }
}

impl<S: StorageProvider> Clone for LocalMultiLog<S> {
    fn clone(&self) -> Self {
        Self { owner: Rc::clone(&self.owner) }
    }
}

impl<S: StorageProvider> fmt::Debug for LocalMultiLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalMultiLog").field("wal", &self.driver().backend.wal).finish_non_exhaustive()
    }
}

impl<S: StorageProvider> Drop for Owner<S> {
    fn drop(&mut self) {
        self.0.update(|state| state.stop(Error::Closed));
    }
}

/// Maximum number of yields before a group is written, so that a steady stream of batches cannot delay it.
const YIELDS_MAX: usize = 8;
