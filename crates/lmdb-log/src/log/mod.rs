//! Reads several epochs as one log.

pub(crate) mod layout;
pub mod lock;
mod space;
pub(crate) mod writer;
use std::io;
use std::path::{Path, PathBuf};

use samestep_replay_traits::{Index, Record, ReplaySource};

use crate::lmdb::data_file::{ATTEMPTS, DataFile};
use crate::lmdb::error::{OpenError, ReadError};
use crate::lmdb::pages::Limits;
use crate::lmdb::tree::{Event, Events};
use crate::log::layout::{EpochDir, Layout};

/// An event log that is split into epochs. Each epoch is a directory with one data file.
///
/// Opening the log only lists the directories. A reader opens one data file at a time, when it reaches the epoch.
///
/// ```
/// use samestep_lmdb_log::{EpochLog, Layout, ReplaySource};
///
/// # let temporary = tempfile::tempdir()?;
/// # let (dir, layout) = (temporary.path(), samestep_lmdb_log::Layout::default());
/// # let epoch = dir.join(layout.epoch_name(0));
/// # std::fs::create_dir(&epoch)?;
/// # let guard = samestep_lmdb_log::lock::write(&dir.join("lock"), samestep_lmdb_log::lock::ProcessIds::Honour)?;
/// # let options = samestep_lmdb_log::WriteOptions::default().map_bytes(1 << 20);
/// # samestep_lmdb_log::EpochWriter::create(&epoch, 0, layout, options, &guard)?.append(["first", "second"])?;
/// // The log in `dir` has the events "first" and "second".
/// let mut reader = EpochLog::open(dir, Layout::default())?.reader(2.into())?;
/// assert_eq!(reader.next_record()?.map(|record| record.payload), Some(&b"second"[..]));
/// assert!(reader.next_record()?.is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct EpochLog {
    layout: Layout,
    limits: Limits,
    epochs: Vec<EpochDir>,
}

impl EpochLog {
    /// Lists the epochs in `dir`.
    ///
    /// # Errors
    ///
    /// [`LogError::List`] if the directory cannot be read, or if an epoch is a link that cannot be followed.
    /// [`LogError::SameEpoch`] if two directories have the same epoch number. [`LogError::OtherNames`] if
    /// there is no epoch, but a data file exists in a location that does not match `layout`.
    pub fn open(dir: &Path, layout: Layout) -> Result<Self, LogError> {
        let list = |source| LogError::List { path: dir.to_owned(), source };
        let epochs = layout.epochs_in(dir).map_err(list)?;
        if epochs.is_empty()
            && let Some(found) = layout.data_file_elsewhere(dir).map_err(list)?
        {
            return Err(LogError::OtherNames { path: found, expected: layout.epoch_name(0) });
        }
        Self::from_epochs(epochs, layout)
    }

    /// Creates a log from `epochs`, which must be sorted, oldest first.
    ///
    /// # Errors
    ///
    /// [`LogError::SameEpoch`] if two directories have the same epoch number.
    pub fn from_epochs(epochs: Vec<EpochDir>, layout: Layout) -> Result<Self, LogError> {
        for pair in epochs.windows(2) {
            if pair[0].number == pair[1].number {
                let [path, other] = [&pair[0], &pair[1]].map(|epoch| epoch.path.clone());
                return Err(LogError::SameEpoch { number: pair[0].number, path, other });
            }
        }
        Ok(Self { layout, limits: Limits::default(), epochs })
    }

    /// Sets the limits for reading. By default, the maximum length of a value is 1 GiB.
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// The epochs, oldest first.
    pub fn epochs(&self) -> &[EpochDir] {
        &self.epochs
    }

    /// The number of the first event: the number of the first epoch, plus one. The event may not exist yet. `None` if
    /// there is no epoch.
    pub fn first(&self) -> Option<Index> {
        self.epochs.first().and_then(|epoch| Index::new(epoch.number).next())
    }

    /// The events of one epoch, or `None` if the epoch is still empty.
    ///
    /// # Errors
    ///
    /// [`LogError::Open`] or [`LogError::Read`] if the data file is corrupt. [`LogError::NoTable`] if the table of
    /// events does not exist, but another table looks like a log.
    pub fn epoch_events(&self, epoch: &EpochDir) -> Result<Option<Events>, LogError> {
        let path = epoch.path.join(self.layout.data_file);
        let opened = DataFile::open(&path);
        let file = opened.map_err(|source| LogError::Open { path: path.clone(), source })?;
        let file = file.with_limits(self.limits);
        let name = self.layout.events_table;
        let read = |source| LogError::Read { path: path.clone(), source };
        match file.table(name.as_bytes()).map_err(read)? {
            Some(table) if self.layout.needs_integer_keys && !table.record.has_integer_keys() => {
                Err(read(ReadError::NoIntegerKeys))
            }
            // The unnamed table always exists, and has no entries before the first event.
            Some(table) if table.record.entries == 0 => Ok(None),
            Some(table) => file.events(table).map(Some).map_err(read),
            None => match file.other_log().map_err(read)? {
                None => Ok(None),
                Some(found) => Err(LogError::NoTable { path, table: name.to_owned(), found }),
            },
        }
    }

    /// Returns a reader that starts with event `from` and continues through all later epochs.
    ///
    /// If `from` is after the end of the log, the reader returns no event.
    ///
    /// # Errors
    ///
    /// [`LogError::BeforeFirst`] if the log starts after `from`.
    pub fn reader(&self, from: Index) -> Result<LogReader, LogError> {
        let first = self.first();
        if first.is_some_and(|first| from < first) {
            return Err(LogError::BeforeFirst { asked: from.get(), first: first.map_or(0, Index::get) });
        }
        let later = self.epochs.partition_point(|epoch| epoch.number < from.get());
        Ok(LogReader {
            expected: from.get(),
            next_epoch: later.saturating_sub(1),
            events: None,
            is_first: true,
            has_unlent: false,
            log: self.clone(),
        })
    }
}

/// Reads the events of all epochs in order, and checks that none is missing. Created by [`EpochLog::reader`].
///
/// A writer may append concurrently. The reader returns at least the events that an epoch contained when the
/// reader opened it.
#[derive(Debug)]
pub struct LogReader {
    log: EpochLog,
    /// The next expected number.
    expected: u64,
    /// The epoch to open when the current one ends.
    next_epoch: usize,
    /// The events of the current epoch, which is the one before `next_epoch`.
    events: Option<Events>,
    /// Whether no epoch was opened yet.
    is_first: bool,
    /// Whether `events` is at an event that was not returned because of an error.
    has_unlent: bool,
}

impl LogReader {
    /// Returns the next event, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// [`LogError`] if the log is corrupt, or if an event or epoch is missing. After an error, the reader
    /// does not advance, and the next call tries the same step again. The cause is [`ReadError::Changed`] if
    /// a concurrent writer invalidated 100 attempts to read one event.
    #[inline]
    pub fn next_event(&mut self) -> Result<Option<Event<'_>>, LogError> {
        if !self.has_unlent && !self.advance()? {
            return Ok(None);
        }
        self.has_unlent = true;
        let Some(event) = self.events.as_ref().map(Events::event) else { return Ok(None) };
        if event.number != self.expected {
            return Err(self.gap(event.number));
        }
        self.has_unlent = false;
        // The greatest number is the last one, because keys ascend.
        self.expected = self.expected.saturating_add(1);
        Ok(Some(event))
    }

    /// Continues after `error`, an error of [`Self::next_event`]: moves past the missing or corrupt events, and returns
    /// `true`. Returns `false` if the reader cannot continue.
    ///
    /// Use this only to show the remaining events of a log, never for a replay.
    pub fn skip(&mut self, error: &LogError) -> bool {
        match error {
            LogError::Gap { found, .. } | LogError::EarlyEvent { found, .. } => self.expected = *found,
            LogError::EpochStart { number, .. } => self.expected = number.saturating_add(1),
            LogError::Read { source: ReadError::Changed, .. }
            | LogError::List { .. }
            | LogError::SameEpoch { .. }
            | LogError::OtherNames { .. }
            | LogError::BeforeFirst { .. } => return false,
            LogError::Read { source, .. } => {
                // If `events` is `None`, the epoch cannot be read at all.
                let can_continue = self.events.as_mut().map(|events| events.skip_damage(source));
                match can_continue {
                    Some(true) => {}
                    Some(false) => self.events = None,
                    None => self.skip_epoch(),
                }
            }
            LogError::Open { .. } | LogError::NoTable { .. } => self.skip_epoch(),
        }
        true
    }

    fn skip_epoch(&mut self) {
        self.next_epoch += 1;
        self.is_first = false;
    }

    /// Moves to the next event of this epoch or of a later one.
    #[inline]
    fn advance(&mut self) -> Result<bool, LogError> {
        match self.try_advance() {
            Err(LogError::Read { source: ReadError::Changed, .. }) => self.advance_in_newest_state(),
            advanced => advanced,
        }
    }

    /// Like [`Self::advance`], after a writer has changed the file.
    #[cold]
    fn advance_in_newest_state(&mut self) -> Result<bool, LogError> {
        let mut attempt = 1;
        loop {
            match self.reopen().and_then(|()| self.try_advance()) {
                Err(LogError::Read { source: ReadError::Changed, .. }) if attempt < ATTEMPTS => attempt += 1,
                advanced => return advanced,
            }
        }
    }

    /// Opens the current epoch again, at the next event.
    fn reopen(&mut self) -> Result<(), LogError> {
        if self.events.is_some() {
            self.events = self.log.epoch_events(&self.log.epochs[self.next_epoch - 1])?;
            self.events.iter_mut().for_each(|events| events.seek(self.expected));
        }
        Ok(())
    }

    #[inline]
    fn try_advance(&mut self) -> Result<bool, LogError> {
        loop {
            if let Some(events) = &mut self.events {
                match events.advance() {
                    Ok(true) => return Ok(true),
                    Ok(false) => {}
                    Err(source) => return Err(LogError::Read { path: self.current_path(), source }),
                }
            }
            if !self.open_next()? {
                return Ok(false);
            }
        }
    }

    /// Opens the next epoch. It must start after the last event. Returns `false` after the last epoch.
    fn open_next(&mut self) -> Result<bool, LogError> {
        let Some(epoch) = self.log.epochs.get(self.next_epoch) else { return Ok(false) };
        // The first opened epoch may start before the requested event.
        if !self.is_first && epoch.number.checked_add(1) != Some(self.expected) {
            let (number, path) = (epoch.number, epoch.path.clone());
            return Err(LogError::EpochStart { number, path, expected: self.expected - 1 });
        }
        self.events = None;
        let mut events = self.log.epoch_events(epoch)?;
        if let Some(events) = &mut events {
            // A reader from the start of the log needs all events, so an earlier event is an error. Corruption is
            // reported later.
            if self.is_first
                && epoch.number.checked_add(1) == Some(self.expected)
                && let Ok(Some((found, _))) = events.bounds()
                && found < self.expected
            {
                let path = epoch.path.join(self.log.layout.data_file);
                return Err(LogError::EarlyEvent { path, found, first: self.expected });
            }
            events.seek(self.expected);
        }
        self.events = events;
        self.is_first = false;
        self.next_epoch += 1;
        Ok(true)
    }

    fn gap(&self, found: u64) -> LogError {
        LogError::Gap { path: self.current_path(), expected: self.expected, found }
    }

    fn current_path(&self) -> PathBuf {
        let epoch = &self.log.epochs[self.next_epoch - 1];
        epoch.path.join(self.log.layout.data_file)
    }
}

impl ReplaySource for LogReader {
    type Error = LogError;

    #[inline]
    fn next_record(&mut self) -> Result<Option<Record<'_>>, LogError> {
        let event = self.next_event()?;
        Ok(event.map(|event| Record { index: Index::new(event.number), payload: event.value }))
    }

    fn pruned_through(&self) -> Option<Index> {
        self.log.epochs.first().filter(|first| first.number > 0).map(|first| Index::new(first.number))
    }
}

/// Why a log could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The directory of epochs cannot be read, or an epoch is a link that cannot be followed.
    #[error("the epochs in {} cannot be listed", path.display())]
    List {
        /// The directory of the epochs.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Two directories have the same epoch number, for example `0i7` and `0i007`.
    #[error("{} and {} are both epoch {number}: move one away", path.display(), other.display())]
    SameEpoch {
        /// The number of the epoch.
        number: u64,
        /// The first directory.
        path: PathBuf,
        /// The second directory.
        other: PathBuf,
    },
    /// There is no epoch, but there is a data file in a location that does not match the [`Layout`].
    #[error(
        "{} exists, but no directory has a name such as {expected}: pass the `Layout` of this log", path.display()
    )]
    OtherNames {
        /// The data file.
        path: PathBuf,
        /// The name that the directory of epoch 0 must have.
        expected: String,
    },
    /// The table of events does not exist, but another table looks like a log.
    #[error("{}: table {table:?} should have the events, but does not exist; table {found:?} looks like a log", path.display())]
    NoTable {
        /// The data file.
        path: PathBuf,
        /// The name that the [`Layout`] gives to the table of events.
        table: String,
        /// The name of the other table. Empty for the unnamed table.
        found: String,
    },
    /// The first epoch contains events that precede its number. For example, epoch 700 must begin with event
    /// 701 or later.
    #[error("{} starts with event {found}, but the number of the epoch requires {first} or later: check the directory's name", path.display())]
    EarlyEvent {
        /// The data file.
        path: PathBuf,
        /// The first event in the epoch.
        found: u64,
        /// The first event that the epoch's number allows.
        first: u64,
    },
    /// The log starts after the requested event.
    #[error("event {asked} is not in the log: start with event {first} or a later one")]
    BeforeFirst {
        /// The requested event.
        asked: u64,
        /// The first event of the log.
        first: u64,
    },
    /// A data file cannot be opened.
    #[error("{}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be opened.
        source: OpenError,
    },
    /// A data file is corrupt, or the device reported an error.
    #[error("{}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The location and kind of the problem.
        source: ReadError,
    },
    /// Events are missing inside an epoch.
    #[error("{}: event {expected} is missing: the log continues with event {found}", path.display())]
    Gap {
        /// The file.
        path: PathBuf,
        /// The event that should come next.
        expected: u64,
        /// The event that follows in the log.
        found: u64,
    },
    /// An epoch does not continue directly after the last event of the previous epoch.
    #[error("{} starts after event {number}, but the previous epoch ends with event {expected}", path.display())]
    EpochStart {
        /// The number of the epoch. It should equal `expected`.
        number: u64,
        /// The directory of the epoch.
        path: PathBuf,
        /// The last event of the previous epoch.
        expected: u64,
    },
}
