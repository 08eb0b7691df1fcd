//! The handle for threads.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use samestep_wal::{Entry, Index, LogId, Metrics, NewRecord, Options, RecoveryReport, StateRecord, Wal};

use crate::batch::Batch;
use crate::driver::{Backend, Call, CleanerExit, Driver, WriterExit};
use crate::error::Error;
use crate::state::{Limits, Outcome, Reply, Usage};

mod backend;
#[cfg(feature = "openraft")]
mod readers;
mod threads;

use backend::Files;
use threads::block_on;

/// A handle to the logs in one directory. Clones are handles to the same logs, and any number of threads can use them.
///
/// Each change is durable on return, and concurrent batches share one write and one sync. Reads see only durable changes,
/// and wait for no sync. Two background threads rewrite old entries and serve [`Self::write_async`].
///
/// Dropping the last handle closes the logs like [`Self::close`], and ignores errors. In a forked child, each call fails,
/// or panics if it cannot return an error.
#[derive(Clone)]
pub struct MultiLog {
    owner: Arc<Owner>,
}

/// The threads share the driver, but not this value, whose drop ends them.
struct Owner {
    driver: Arc<Driver<Files>>,
    threads: Vec<JoinHandle<()>>,
    /// The first read of a store of openraft starts them.
    #[cfg(feature = "openraft")]
    readers: std::sync::OnceLock<samestep_wal::openraft_log::Readers>,
}

impl MultiLog {
    /// Opens the logs in `dir`, like [`Wal::open`]. If `options` has a `new_log_id`, creates a
    /// missing directory, without any logs.
    ///
    /// Of `options`, the call ignores `commit`, `first_index` and `keeps_corrupt_entries`. `record_bytes_max` counts as at
    /// most 256 MiB, and `batch_bytes_max` as at most 512 MiB. In a batch, each change counts 64 bytes besides its payload.
    ///
    /// The call reads the newest segment and the manifests, but no other entries. It works on a full disk.
    ///
    /// # Errors
    ///
    /// [`Error::Wal`], [`Error::Format`] or [`Error::Manifest`].
    #[expect(clippy::needless_pass_by_value, reason = "the signature is that of `Wal::open`")]
    pub fn open(dir: impl Into<PathBuf>, options: Options) -> Result<(Self, RecoveryReport), Error> {
        let dir = dir.into();
        let (wal, report) = Wal::open(&dir, Limits::wal_options(&options)).map_err(Error::wal)?;
        let files = Files::new(wal, &dir)?;
        let limits = Limits::new(&options, files.total_bytes());
        let driver = Arc::new(block_on(Driver::open(files, limits))?);
        let (writer, cleaner) = (WriterExit(Arc::clone(&driver)), CleanerExit(Arc::clone(&driver)));
        let mut owner = Owner {
            driver,
            threads: Vec::new(),
            #[cfg(feature = "openraft")]
            readers: std::sync::OnceLock::new(),
        };
        let start = || {
            owner.threads.push(threads::spawn("multilog-write", move || {
                let writer = writer;
                block_on(writer.0.run_writer(async || {}));
            })?);
            owner.threads.push(threads::spawn("multilog-clean", move || {
                let cleaner = cleaner;
                block_on(cleaner.0.run_cleaner());
            })?);
            Ok::<_, Error>(())
        };
        start()?;
        Ok((Self { owner: Arc::new(owner) }, report))
    }

    /// Like [`Self::open`] with the default options, but creates the directory and its files if they are missing.
    ///
    /// # Errors
    ///
    /// See [`Self::open`].
    pub fn open_or_create(dir: impl AsRef<Path>) -> Result<(Self, RecoveryReport), Error> {
        let id = LogId::random().map_err(|error| Error::disk("read /dev/urandom", error))?;
        Self::open(dir.as_ref(), Options::default().new_log_id(id))
    }

    /// Applies `batch`, and returns once it is durable.
    ///
    /// # Errors
    ///
    /// See [`Error`]. After an error, the open logs contain none of the changes. The next open may find all of them if the
    /// disk has failed, or if it was full and the process died before its next successful write.
    pub fn write(&self, batch: Batch) -> Result<(), Error> {
        self.write_and_wait(batch).map(drop)
    }

    /// Like [`Self::write`], but never blocks. The batch gets its place in the order of writes in this call, and not in
    /// the first poll. If the future is dropped, the batch takes effect entirely or not at all.
    pub fn write_async(&self, batch: Batch) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let call = Call::submit(Arc::clone(&self.owner.driver), batch);
        async { call.await.map(drop) }
    }

    /// Appends one record to `log`, and returns its index once it is durable.
    ///
    /// # Errors
    ///
    /// See [`Self::write`].
    pub fn append<'a>(&self, log: u64, record: impl Into<NewRecord<'a>>) -> Result<Index, Error> {
        let mut batch = Batch::new();
        batch.append(log, record);
        Ok(self.write_and_wait(batch)?.expect("an append must have an index"))
    }

    /// Reads one entry of `log`, and verifies it.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`], [`Error::Pruned`], [`Error::NotWritten`], [`Error::Corrupt`], or a failure of the disk.
    pub fn read(&self, log: u64, index: Index) -> Result<Entry, Error> {
        block_on(self.driver().read(log, index))
    }

    /// Returns the `aux` of an entry, such as its term, without reading its payload.
    ///
    /// # Errors
    ///
    /// See [`Self::read`].
    pub fn aux(&self, log: u64, index: Index) -> Result<u64, Error> {
        block_on(self.driver().aux(log, index))
    }

    /// Reads the entries of `range` in `log`, as they were at one moment. Stops before the payloads exceed `bytes_max`
    /// bytes in total, but returns at least one entry unless the range is empty.
    ///
    /// # Errors
    ///
    /// See [`Self::read`]. The whole range must be in the log.
    pub fn entries(&self, log: u64, range: Range<Index>, bytes_max: u64) -> Result<Vec<Entry>, Error> {
        block_on(self.driver().entries(log, range, bytes_max))
    }

    /// The indices of the entries of `log`. Its next entry gets the end of the range.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`].
    pub fn indices(&self, log: u64) -> Result<Range<Index>, Error> {
        self.driver().backend.check_owner()?;
        self.driver().state().table().indices(log)
    }

    /// The state record of `log`, if it has one.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`].
    pub fn state(&self, log: u64) -> Result<Option<StateRecord>, Error> {
        self.driver().backend.check_owner()?;
        self.driver().state().table().state(log)
    }

    /// The ids of all logs, in ascending order.
    pub fn ids(&self) -> Vec<u64> {
        self.driver().backend.check_owner().unwrap_or_else(|inherited| panic!("{inherited}"));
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

    /// Waits until no rewrite or prune is due, so that the files are within [their bound](crate#disk-space). Both also
    /// happen without this call.
    ///
    /// # Errors
    ///
    /// The error that keeps old segments from being freed, such as a failed read.
    pub fn reclaim(&self) -> Result<(), Error> {
        block_on(self.driver().reclaim())
    }

    /// Waits for the earlier batches, and closes the logs for all handles. Their later reads and writes fail.
    ///
    /// # Errors
    ///
    /// [`Error::Wal`], or [`Error::Closed`] if another handle has closed the logs. They are closed even after an error.
    pub fn close(self) -> Result<(), Error> {
        block_on(self.driver().close())
    }

    /// Queues `batch`. It is written when a caller waits for `reply` or for a later batch.
    pub(crate) fn submit(&self, batch: Batch, reply: &Reply) -> Result<(), Error> {
        self.driver().backend.check_owner()?;
        self.driver().update(|state| state.submit(batch, reply)).map(drop)
    }

    pub(crate) fn wait(&self, reply: &Reply) -> Outcome {
        self.driver().backend.check_owner()?;
        block_on(self.driver().wait(reply))
    }

    fn write_and_wait(&self, batch: Batch) -> Outcome {
        let reply = Reply::default();
        self.submit(batch, &reply)?;
        self.wait(&reply)
    }

    fn driver(&self) -> &Driver<Files> {
        &self.owner.driver
    }
}

impl fmt::Debug for MultiLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MultiLog").field("wal", &self.driver().backend.wal).finish_non_exhaustive()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let threads = std::mem::take(&mut self.threads);
        if self.driver.backend.check_owner().is_err() {
            // A forked child lacks the threads.
            return std::mem::forget(threads);
        }
        // A waker may own the last handle, and a thread cannot wait for itself. The last thread then drops the `Wal`.
        if threads::is_background() {
            return self.driver.update(|state| state.stop(Error::Closed));
        }
        let _only_close_reports_errors = block_on(self.driver.close());
        for thread in threads {
            let _has_stopped_the_logs = thread.join();
        }
    }
}
