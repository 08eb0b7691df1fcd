//! The blocking API, for any number of threads.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use samestep_replay_traits::Index;

use crate::blocking::background::WalInner;
use crate::blocking::group_commit::LossCursor;
use crate::blocking::ticket::Ticket;
use crate::blocking::truncation_chain::TruncationChain;
use crate::disk::Disk;
use crate::disk::mmap::advise_huge_pages;
use crate::disk::std_fs::StdDisk;
use crate::error::{AppendError, Failure, OpenError, SyncError};
use crate::id::LogId;
use crate::log::commit::metrics::Metrics;
use crate::op::DiskError;
use crate::options::{CommitPolicy, Options};
use crate::read::segment_index::StateRecord;
use crate::record::NewRecord;
use crate::recovery::Opening;
use crate::recovery::report::RecoveryReport;

pub use reader::Reader;
pub use reads::Follower;
pub(crate) use reads::verify_whole;

/// A handle to an open log. Clones are handles to the same log, and any number of threads can use them. The lock file
/// `LOCK` prevents a second open, in this process or in another one.
///
/// Concurrent appends share `fdatasync` calls (group commit). While one thread writes and syncs a group of records, the
/// other threads fill the next group. When a group is durable, all threads that wait for it are woken together.
///
/// [A full disk](crate::guide::durability#a-full-disk) never removes an acknowledged change from a usable log.
///
/// Dropping the last handle [closes the log](crate::guide::durability#close-or-drop), and ignores errors. To see
/// whether everything became durable, call [`Self::close`].
///
/// A log belongs to the process that opened it, so a daemon must fork first. In a forked child, each call fails with
/// `Poisoned`, or panics if it cannot return an error. The child may clone and drop its handles.
pub struct Wal<D: Disk = StdDisk> {
    inner: Arc<WalInner<D>>,
    losses: LossCursor,
}

impl<D: Disk> Clone for Wal<D> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner), losses: self.losses.fork(&self.inner.shared.last_loss) }
    }
}

impl<D: Disk> fmt::Debug for Wal<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Wal");
        if !self.is_inherited() {
            fields.field("log_id", &self.log_id());
        }
        fields.finish_non_exhaustive()
    }
}

impl Wal {
    /// Opens the log in `dir`. If the directory contains no log, opening creates one with the identity in
    /// [`Options::log_id`] or [`Options::new_log_id`]. If neither is set, opening fails.
    ///
    /// After opening, all entries in the log are durable. Opening reads the newest segment. If the log was
    /// not closed, opening needs memory for that whole segment.
    ///
    /// A log on a full disk can also be opened, to read and prune it. The bytes of a torn write are then overwritten,
    /// instead of being kept in the old segment.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// let options = Options::default().new_log_id(LogId::random()?).segment_bytes(16 << 20);
    /// let (wal, report) = Wal::open(dir.path(), options)?;
    /// assert_eq!((report.outcome, wal.next_index()), (OpenOutcome::Created, Index::new(1)));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. If opening finds corruption, the log's files are unchanged.
    pub fn open(dir: impl Into<PathBuf>, options: Options) -> Result<(Self, RecoveryReport), OpenError> {
        Self::open_on(StdDisk::new(dir), options)
    }

    /// Opens the log in `dir`, regardless of its identity. If the directory contains no log, creates one with
    /// a random identity.
    ///
    /// Uses the default options. To change them, call [`Self::open`] with [`Options::new_log_id`].
    ///
    /// ```
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// # let dir = directory.path().join("log");
    /// use samestep_wal::Wal;
    ///
    /// let (wal, _) = Wal::open_or_create(&dir)?;
    /// wal.append(b"set a 1")?; // durable when it returns
    /// # drop(wal);
    /// # let (wal, _) = Wal::open_or_create(&dir)?;
    /// # assert_eq!(wal.append(b"set a 1")?.get(), 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. If opening finds corruption, the log's files are unchanged.
    pub fn open_or_create(dir: impl Into<PathBuf>) -> Result<(Self, RecoveryReport), OpenError> {
        let dir = dir.into();
        match Self::open(&dir, Options::default()) {
            Err(OpenError::NotFound) => {}
            outcome => return outcome,
        }
        let no_random = |source| {
            OpenError::Disk(DiskError { op: "read /dev/urandom", file: None, source: Arc::new(source) })
        };
        Self::open(dir, Options::default().new_log_id(LogId::random().map_err(no_random)?))
    }
}

impl<D: Disk + Send + 'static> Wal<D> {
    /// Like [`Wal::open`], for a log on `disk` instead of in a directory of the file system.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open_on(mut disk: D, options: Options) -> Result<(Self, RecoveryReport), OpenError> {
        let (mut log, report) = closing::retry_while_locked(options, |options| {
            let mut opening = Opening::new(options)?;
            while let Some(mut op) = opening.poll_op() {
                let outcome = disk.perform(&mut op);
                opening.handle_completion(op, outcome)?;
            }
            opening.finish()
        })?;
        log.fit_disk(disk.total_bytes());
        if disk.has_block_ops() {
            log.use_block_ops(advise_huge_pages);
        }
        let needs_thread = matches!(log.options().commit, CommitPolicy::Interval(_));
        let prepares_segments = log.prepares_segments();
        let inner = Arc::new(WalInner::new(log, disk));
        let (state, result) = inner.shared.lead_all(inner.shared.lock());
        if let Err(failure) = state.log.finish_open(result) {
            // The drop must not write to a log whose recovery is unfinished.
            inner.shared.finish_close(state);
            return Err(failure.into());
        }
        drop(state);
        let no_thread = |source| {
            OpenError::Disk(DiskError { op: "start a thread", file: None, source: Arc::new(source) })
        };
        if needs_thread {
            inner.start_background().map_err(no_thread)?;
        }
        if prepares_segments {
            inner.start_preparer().map_err(no_thread)?;
        }
        Ok((Self::from_inner(inner), report))
    }
}

impl<D: Disk> Wal<D> {
    /// Appends one record and returns its index.
    ///
    /// By default, the record is durable when the call returns. [`CommitPolicy`] can change that.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// # let (wal, _) = Wal::open_or_create(dir.path())?;
    /// let index = wal.append(b"set a 1")?;
    /// assert_eq!(wal.read(index)?.payload, "set a 1");
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. After an error, the record is not part of the open log.
    pub fn append<'a>(&self, record: impl Into<NewRecord<'a>>) -> Result<Index, AppendError> {
        self.append_batch(&[record.into()])
    }

    /// Appends `records` as one batch and returns the index of the first. A crash keeps the whole batch or none of
    /// it.
    ///
    /// By default, the batch is durable when the call returns. [`CommitPolicy`] can change that.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// # let (wal, _) = Wal::open_or_create(dir.path())?;
    /// let first = wal.append_batch(&["debit a".into(), "credit b".into()])?;
    /// assert_eq!((first.get(), wal.next_index().get()), (1, 3));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. After an error, none of the records is part of the open log.
    pub fn append_batch(&self, records: &[NewRecord<'_>]) -> Result<Index, AppendError> {
        let mut state = self.inner.shared.enter()?;
        if let [record] = records
            && let Some(index) = state.append_fast(record)
        {
            return Ok(index);
        }
        let is_durable = self.is_durable_on_return();
        let (mut state, frames, first) =
            self.inner.shared.stage(state, is_durable, |log| log.stage(records))?;
        state.log.count_appended(records);
        let claim = state.claim_frames(frames.clone(), is_durable);
        self.inner.shared.commit(state, claim, &frames, is_durable)?;
        Ok(first)
    }

    /// Appends one record without waiting for a sync, under any [`CommitPolicy`]. The returned ticket reports when the
    /// record is durable.
    ///
    /// The record may stay in memory until a caller waits for this ticket or a later one, another call syncs, or the
    /// buffer is full.
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. After an error, the record is not part of the open log.
    pub fn append_ticket<'a>(&self, record: impl Into<NewRecord<'a>>) -> Result<Ticket<D>, AppendError> {
        self.append_batch_ticket(&[record.into()])
    }

    /// Like [`Self::append_ticket`], for `records` as one batch.
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. After an error, none of the records is part of the open log.
    pub fn append_batch_ticket(&self, records: &[NewRecord<'_>]) -> Result<Ticket<D>, AppendError> {
        self.append_with_ticket(records, false)
    }

    /// Stores `record` under the number `slot`, and replaces the record that was there. The payload is
    /// limited to 64 KiB. The last record of each slot survives every prune, because each new segment gets a
    /// copy.
    ///
    /// By default, the record is durable when the call returns. [`CommitPolicy`] can change that.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// # let (wal, _) = Wal::open_or_create(dir.path())?;
    /// let vote = StateRecord { index: Index::new(0), aux: 7, payload: b"node 2".to_vec() };
    /// wal.put_state(1, &vote)?;
    /// assert_eq!(wal.state(1), Some(vote));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. After an error, the slot keeps its old record.
    pub fn put_state(&self, slot: u16, record: &StateRecord) -> Result<(), AppendError> {
        self.put_state_as(slot, record, self.is_durable_on_return())
    }

    /// Makes every change durable whose call has returned `Ok`, through any handle. If
    /// [a full disk](crate::guide::durability#tickets) has withdrawn a ticket's record, and the ticket has
    /// not reported that error, this call fails once.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// let options = Options::create(LogId::random()?).commit(CommitPolicy::NoSync);
    /// let (wal, _) = Wal::open(dir.path(), options)?;
    /// let index = wal.append(b"set a 1")?;
    /// wal.sync()?;
    /// assert_eq!(wal.durable_index(), Some(index));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub fn sync(&self) -> Result<(), SyncError> {
        self.check_owner()?;
        self.with_losses(self.inner.shared.sync())
    }

    /// Writes all appended records to the operating system. The records then survive the end of this process, but not a
    /// power cut.
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub fn flush(&self) -> Result<(), SyncError> {
        self.check_owner()?;
        self.with_losses(self.inner.shared.flush())
    }

    /// Blocks until the entry `index` is durable, even if it is not appended yet. If the entry is already appended, the
    /// call requests a sync, like [`Ticket::wait`]. If the entry is truncated during the wait, the call waits for the
    /// next entry at that index.
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub fn wait_durable(&self, index: Index) -> Result<(), SyncError> {
        self.check_owner()?;
        self.with_losses(self.inner.shared.wait_durable(index, &self.losses))
    }

    /// The last record that [`Self::put_state`] stored in `slot`, if any.
    pub fn state(&self, slot: u16) -> Option<StateRecord> {
        self.inner.shared.inspect().log.states().get(&slot).cloned()
    }

    /// All slots that have a state record, with that record, ordered by slot.
    pub fn states(&self) -> impl Iterator<Item = (u16, StateRecord)> + use<D> {
        self.inner.shared.inspect().log.states().clone().into_iter()
    }

    /// Index of the oldest entry, or `None` if the log has no entries.
    pub fn first_index(&self) -> Option<Index> {
        let state = self.inner.shared.inspect();
        Some(state.log.live_first()).filter(|&first| first < state.next_index())
    }

    /// Index of the newest entry, or `None` if the log has no entries.
    pub fn last_index(&self) -> Option<Index> {
        let state = self.inner.shared.inspect();
        state.next_index().previous().filter(|&last| last >= state.log.live_first())
    }

    /// Index of the newest entry that survives a crash, or `None` if there is no such entry. The index decreases only
    /// when [`Self::truncate_suffix`] removes entries. To wait for an index, use [`Self::wait_durable`].
    pub fn durable_index(&self) -> Option<Index> {
        self.inner.shared.inspect().log.durable_index()
    }

    /// Index that the next append gets.
    pub fn next_index(&self) -> Index {
        self.inner.shared.inspect().next_index()
    }

    /// Whether a crash now could lose appended records.
    pub fn has_unsynced(&self) -> bool {
        self.inner.shared.inspect().has_unsynced()
    }

    /// Number of segments, including the newest. At least 1.
    pub fn segment_count(&self) -> usize {
        self.inner.shared.inspect().log.segment_count()
    }

    /// The size of the log's files in bytes, including preallocated space and files that are kept for recycling. The
    /// call does no I/O, so it omits the bytes that a recovery has kept for diagnosis.
    pub fn disk_bytes(&self) -> u64 {
        self.inner.shared.inspect().log.disk_bytes()
    }

    /// Identity of the log.
    pub fn log_id(&self) -> LogId {
        self.inner.shared.inspect().log.log_id()
    }

    /// Counters and histograms of the log since it was opened.
    pub fn metrics(&self) -> Metrics {
        self.inner.shared.inspect().log.metrics().clone()
    }

    /// Whether this process is a forked child of the one that opened the log. All other calls then fail or panic.
    pub fn is_inherited(&self) -> bool {
        self.check_owner().is_err()
    }

    pub(crate) fn check_owner(&self) -> Result<(), Failure> {
        self.inner.shared.owner.check()
    }

    pub(crate) fn indices(&self) -> Range<Index> {
        let state = self.inner.shared.inspect();
        state.log.live_first()..state.next_index()
    }

    /// The truncations from now on.
    pub(crate) fn truncations(&self) -> TruncationChain {
        self.inner.shared.inspect().truncations.clone()
    }

    /// The next index, and the number of truncations unless the log is closed or poisoned.
    pub(crate) fn progress(&self) -> (Index, Option<u64>) {
        let state = self.inner.shared.lock();
        (state.next_index(), state.check_usable().ok().map(|()| state.log.truncations().count()))
    }

    /// The index at which a read from `from` begins.
    pub(crate) fn start_of(&self, from: Index) -> Index {
        self.inner.shared.inspect().log.start_of(from)
    }

    /// Returns the index after the durable entries. If entry `index` is appended but not durable, also returns a ticket
    /// that waits for it.
    pub(crate) fn durability_of(&self, index: Index) -> Result<(Index, Option<Ticket<D>>), SyncError> {
        let shared = &self.inner.shared;
        let mut state = shared.lock();
        state.check_open()?;
        let durable_next = state.log.durable_next();
        if index >= durable_next {
            state.check_usable()?;
        }
        let group =
            (durable_next..state.next_index()).contains(&index).then(|| state.newest_group(&shared.clock));
        Ok((durable_next, group.map(|group| Ticket::without_record(Arc::clone(&self.inner), group))))
    }

    /// Appends a batch with a ticket. If `is_revocable`, a failed write withdraws the batch at once. The caller must
    /// then report nothing but the ticket's outcome.
    pub(crate) fn append_with_ticket(
        &self,
        records: &[NewRecord<'_>],
        is_revocable: bool,
    ) -> Result<Ticket<D>, AppendError> {
        let (mut state, first, group) = self.inner.shared.stage_ticket(records, is_revocable)?;
        state.log.count_appended(records);
        self.inner.shared.last_loss.register_thread();
        let claim = state.claim_batch(first, is_revocable);
        let indices = first..state.next_index();
        Ok(Ticket::new(Arc::clone(&self.inner), group, indices, state.truncations.clone(), Some(claim)))
    }

    /// Writes or withdraws the revocable batches, so that no later change pins them.
    pub(crate) fn settle_revocable(&self) {
        let has_revocable = self.inner.shared.lock().has_revocable();
        if has_revocable {
            let _reported_by_the_tickets = self.inner.shared.flush();
        }
    }

    /// Like [`Self::put_state`], but `is_durable` replaces the policy.
    pub(crate) fn put_state_as(
        &self,
        slot: u16,
        record: &StateRecord,
        is_durable: bool,
    ) -> Result<(), AppendError> {
        let shared = &self.inner.shared;
        let (mut state, frames, ()) =
            shared.stage(shared.enter()?, is_durable, |log| log.stage_state(slot, record))?;
        let claim = state.claim_frames(frames.clone(), is_durable);
        Ok(shared.commit(state, claim, &frames, is_durable)?)
    }

    fn from_inner(inner: Arc<WalInner<D>>) -> Self {
        Self { inner, losses: LossCursor::default() }
    }

    /// Completes a call that syncs or writes: it also reports withdrawn tickets that have not returned their error.
    fn with_losses(&self, result: Result<(), Failure>) -> Result<(), SyncError> {
        let shared = &self.inner.shared;
        let reported = shared.lock().losses.report(&shared.last_loss, &self.losses);
        Ok(result.and(reported)?)
    }

    fn is_durable_on_return(&self) -> bool {
        self.inner.shared.policy.is_durable_on_return()
    }
}

// These follow the constructors, so that rustdoc lists those first.
pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod closing;
pub(crate) mod group;
pub(crate) mod group_commit;
mod maintenance;
#[expect(unsafe_code, reason = "only the caller can ensure that mapped files do not change")]
pub(crate) mod mmap;
pub(crate) mod parallel_replay;
pub(crate) mod preallocate;
pub(crate) mod read_only;
mod reader;
mod reads;
pub(crate) mod streak;
pub(crate) mod sync;
pub(crate) mod ticket;
pub(crate) mod truncation_chain;
