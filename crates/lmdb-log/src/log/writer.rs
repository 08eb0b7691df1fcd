//! Writes the data file of one epoch, with LMDB.

use std::error::Error;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use heed::byteorder::NativeEndian;
use heed::types::{Bytes, Str, U64};
use heed::{
    CommitOrAbort, Database, DatabaseOpener, Env, IntegerComparator, MdbError, PutFlags, RwTxn, WithTls,
};
use rustix::fs::AtFlags;

use crate::durable::{sync_ancestors, sync_dir, sync_link_target};
use crate::lmdb::data_file::DataFile;
use crate::lmdb::error::{OpenError, PageProblem, ReadError};
use crate::lmdb::format::{DUPLICATES, FIXED_DUPLICATES, INTEGER_KEYS, TREE_RECORD_BYTES, TreeRecord};
use crate::lmdb::other_logs::may_be_numbered;
use crate::lmdb::structure::{self, DamagedPage};
use crate::log::layout::Layout;
use crate::log::lock::WriteGuard;
use crate::log::lock::held::{self, EnvironmentLock, Inode};
use crate::log::space::{allocate_lock_file, explain_short_write};

/// Options for writing with LMDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteOptions {
    /// Address space to map, in bytes. This is also the maximum size of the file. Default: 1 TiB. The value is rounded
    /// up to a multiple of 64 KiB.
    pub map_bytes: usize,
}

impl Default for WriteOptions {
    /// Maps 1 TiB. If address space is limited, set less.
    fn default() -> Self {
        Self { map_bytes: 1 << 40 }
    }
}

impl WriteOptions {
    /// Sets the address space to map, in bytes. This is also the maximum size of the file. Default: 1 TiB.
    #[must_use]
    pub fn map_bytes(mut self, bytes: usize) -> Self {
        self.map_bytes = bytes;
        self
    }
}

/// The data file of one epoch, open for writing with LMDB.
///
/// The caller must hold the log's write lock. LMDB also locks its own file, `lock.mdb`, next to the data file.
///
/// While another program holds an LMDB read transaction open, freed pages are not reused, and the file grows
/// faster. If that program is killed, the next write clears its stale transaction.
///
/// If the data file is removed, moved away or replaced, each later write fails with [`WriteError::Io`]. So does each
/// write of a forked child, which does not inherit the lock.
///
/// LMDB opens the data file without `O_CLOEXEC`, so child processes inherit it. On macOS, LMDB syncs data pages with
/// `F_FULLFSYNC`, but writes the meta page only with `O_DSYNC`. So a power cut there may lose the last transaction. Both
/// limits follow from LMDB's source, and were not tested.
///
/// A process can have only one `EpochWriter` per `lock.mdb`. A second one fails with [`WriteError::InUse`], because
/// closing either would release the locks of both. In a migrated log, the old directory and the first epoch share one
/// `lock.mdb`.
///
/// ```
/// use samestep_lmdb_log::lock::{self, ProcessIds};
/// use samestep_lmdb_log::{EpochWriter, Layout, WriteOptions};
///
/// let (dir, layout) = (tempfile::tempdir()?, Layout::default());
/// let epoch = dir.path().join(layout.epoch_name(0));
/// std::fs::create_dir(&epoch)?;
/// let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour)?;
/// let mut writer = EpochWriter::create(&epoch, 0, layout, WriteOptions::default().map_bytes(1 << 20), &guard)?;
/// writer.append(["first", "second"])?;
/// assert_eq!(writer.last(), 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct EpochWriter<'g> {
    layout: Layout,
    env: Option<Env>,
    /// The directory of the epoch, and the inode number of its data file.
    entry: (fs::File, u64),
    /// The last event, or the last one before this epoch if it has none.
    last: u64,
    /// The tables in which LMDB would not find a key with its default comparator.
    unordered_tables: Vec<Vec<u8>>,
    guard: &'g WriteGuard,
    _lock: EnvironmentLock,
}

/// The table of events: native integers as keys, and bytes as values.
type EventsTable<'e> = Database<'e, U64<NativeEndian>, Bytes, IntegerComparator>;

impl<'g> EpochWriter<'g> {
    /// Creates the data file of epoch `number` in the directory `dir`, which must exist and must not contain
    /// a data file.
    ///
    /// The new file contains no table. On return, the file is durable, and so are the directories in the path
    /// `dir`. A crash during the call can leave an empty file: [`Self::open`] rejects such a file, and this
    /// function accepts it.
    ///
    /// # Errors
    ///
    /// [`WriteError::Exists`] if there is a data file that is not empty. [`WriteError::Unsupported`] if the
    /// data file in `layout` is not named `data.mdb`, or if the name of the table of events is invalid. Other
    /// problems cause another [`WriteError`]. After an error, the files that the call created are removed.
    pub fn create(
        dir: &Path,
        number: u64,
        layout: Layout,
        options: WriteOptions,
        guard: &'g WriteGuard,
    ) -> Result<Self, WriteError> {
        check_owner(guard)?;
        let path = data_path(dir, layout)?;
        let io = |source| WriteError::Io { path: path.clone(), source };
        layout.check_later_epochs(dir).map_err(io)?;
        // Another thread must not replace the file between this check and the rename.
        let turn = held::turn();
        if fs::metadata(&path).is_ok_and(|metadata| metadata.len() > 0) {
            return Err(WriteError::Exists { path });
        }
        let mut new_files = vec![path.clone(), dir.join(LOCK_FILE)];
        new_files.retain(|file| {
            fs::symlink_metadata(file).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        });
        let create = || {
            sync_ancestors(dir).map_err(io)?;
            create_data_file(&path).map_err(|error| WriteError::lmdb(dir, error))?;
            drop(turn);
            Self::open_checked(dir, number, layout, options, guard)
        };
        create().inspect_err(|error| {
            // If another writer was faster, the files are its own.
            if !matches!(error, WriteError::InUse { .. }) {
                for file in &new_files {
                    let _removed = fs::remove_file(file);
                }
            }
        })
    }

    /// Checks all pages of the data file of epoch `number` in the directory `dir`, and opens the file. The
    /// duration of the check grows with the size of the file. Named tables other than the table of events may
    /// use custom comparators.
    ///
    /// # Errors
    ///
    /// [`WriteError::Damaged`] if the file is not well-formed, because LMDB could then crash or overwrite
    /// intact pages. [`WriteError::NoTable`] if the events are not in the table that `layout` names.
    /// [`WriteError::Unsupported`] if the log can only be read. [`WriteError::Io`] if a later epoch next to
    /// `dir` is a link that cannot be followed. Other problems cause another [`WriteError`].
    pub fn open(
        dir: &Path,
        number: u64,
        layout: Layout,
        options: WriteOptions,
        guard: &'g WriteGuard,
    ) -> Result<Self, WriteError> {
        check_owner(guard)?;
        let path = data_path(dir, layout)?;
        layout.check_later_epochs(dir).map_err(|source| WriteError::Io { path: path.clone(), source })?;
        let file = DataFile::open(&path).map_err(|source| WriteError::Open { path: path.clone(), source })?;
        let read = |source| WriteError::Read { path: path.clone(), source };
        let is_log = |name: &[u8]| name == layout.events_table.as_bytes();
        let structure = structure::check_with_logs(&file, &is_log).map_err(read)?;
        if let Some(damage) = structure.damages.into_iter().next().or_else(|| skipped_transaction(&file)) {
            return Err(WriteError::Damaged { path, damage });
        }
        let mut last = number;
        if let Some(table) = file.table(layout.events_table.as_bytes()).map_err(read)? {
            let bounds = file.events(table).and_then(|mut events| events.bounds()).map_err(read)?;
            last = bounds.map_or(number, |(_, last)| last);
            // LMDB would store the new keys in another form than the old ones.
            if !file.has_native_keys(table).map_err(read)? || table.record.flags & FIXED_DUPLICATES != 0 {
                let problem = "new events need a table whose keys are native integers of 8 bytes";
                return Err(WriteError::Unsupported { path, problem });
            }
        } else if let Some(found) = file.other_log().map_err(read)? {
            let table = layout.events_table.to_owned();
            return Err(WriteError::NoTable { path, table, found });
        }
        if !has_strings(&file.meta().main) {
            let problem = "named tables need an unnamed table whose keys are strings, with one value each";
            return Err(WriteError::Unsupported { path, problem });
        }
        // LMDB cannot split a smaller page with long keys, and its offsets of 16 bits overflow in a larger one.
        if !(4096..=32_768).contains(&file.page_bytes()) {
            return Err(WriteError::Unsupported {
                path,
                problem: "LMDB writes only pages of 4 KiB to 32 KiB",
            });
        }
        drop(file);
        let mut writer = Self::open_checked(dir, last, layout, options, guard)?;
        writer.unordered_tables = structure.unordered_tables;
        Ok(writer)
    }

    fn open_checked(
        dir: &Path,
        last: u64,
        layout: Layout,
        options: WriteOptions,
        guard: &'g WriteGuard,
    ) -> Result<Self, WriteError> {
        let path = dir.join(LOCK_FILE);
        let io = |source| WriteError::Io { path: path.clone(), source };
        // An environment is identified by the inode of its lock file. An existing file is opened only after the
        // registration, because closing it would release the locks of an environment that shares it.
        let turn = held::turn();
        if Inode::of_path(&path).map_err(io)?.is_none() {
            create_empty(&path).map_err(io)?;
        }
        let inode = Inode::of_path(&path).map_err(io)?.ok_or_else(|| io(io::ErrorKind::NotFound.into()))?;
        let lock = EnvironmentLock::register(inode);
        let lock = lock.ok_or_else(|| WriteError::InUse { path: dir.to_owned() })?;
        allocate_lock_file(&path).map_err(io)?;
        drop(turn);
        let map_bytes = options.map_bytes;
        let env = crate::lmdb::env::open(dir, map_bytes).map_err(|error| match error {
            heed::Error::Io(source) if source.kind() == io::ErrorKind::OutOfMemory => {
                WriteError::MapRefused { path: dir.to_owned(), map_bytes }
            }
            error => WriteError::lmdb(dir, error),
        })?;
        let entry = fs::File::open(dir).and_then(|dir| data_inode(&dir).map(|inode| (dir, inode)));
        let entry = entry.map_err(|source| WriteError::Io { path: dir.to_owned(), source })?;
        let writer =
            Self { layout, env: Some(env), entry, last, unordered_tables: Vec::new(), guard, _lock: lock };
        // The process that created the file may have been killed before these fsyncs.
        let synced = sync_dir(dir).and_then(|()| sync_link_target(&dir.join(DATA_FILE)));
        synced.map_err(|source| WriteError::Io { path: dir.to_owned(), source })?;
        Ok(writer)
    }

    /// The number of the last event. If the epoch is still empty, this is the number of the epoch.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Writes `pairs` to the table `table`, whose keys are strings, in one transaction. Creates the table if necessary,
    /// and replaces the values of existing keys. The pairs are durable on return.
    ///
    /// A writer can use up to 31 tables of pairs. It compares keys by their bytes, so do not pass a table for
    /// which another program uses a custom comparator. Such a table is rejected only if its keys are already
    /// in another order.
    ///
    /// # Errors
    ///
    /// [`WriteError::Unsupported`] if `table` is the table of events, uses integer keys or duplicate keys, or
    /// if its name contains a NUL byte. [`WriteError::Lmdb`] if the name or a key is empty, or longer than
    /// 511 bytes. [`WriteError::MapFull`] if the file is full. After an error, no pair was written.
    pub fn put_pairs(&mut self, table: &str, pairs: &[(&str, &[u8])]) -> Result<(), WriteError> {
        check_owner(self.guard)?;
        let env = self.env();
        let unsupported = |problem| WriteError::Unsupported { path: env.path().join(DATA_FILE), problem };
        if table == self.layout.events_table || table.contains('\0') {
            return Err(unsupported(
                "pairs need a table other than that of the events, with no zero byte in its name",
            ));
        }
        if self.unordered_tables.iter().any(|name| name == table.as_bytes()) {
            return Err(unsupported(
                "pairs need a table whose keys ascend, but this one has its own comparator or may be corrupt",
            ));
        }
        write(env, |tables, transaction| {
            // LMDB ignores the flags with which a table is opened. It would compare the strings as integers, past their end.
            if !table_record(tables, transaction, table)?.is_none_or(|record| has_strings(&record)) {
                return Ok(Err(unsupported(
                    "pairs need a table whose keys are strings, with one value each",
                )));
            }
            let database = tables.create_database::<Str, Bytes>(transaction, Some(table))?;
            for (key, value) in pairs {
                database.put(transaction, key, value)?;
            }
            // In a file without a table of events, numbered keys count as the log of another program.
            if pairs.iter().any(|(key, _)| may_be_numbered(key.as_bytes())) {
                self.events_table(tables, transaction)?;
            }
            Ok(Ok(()))
        })?;
        self.check_linked()
    }

    /// Appends `values` after the last event, in one transaction. The values are durable on return.
    ///
    /// # Errors
    ///
    /// [`WriteError::Lmdb`] or [`WriteError::MapFull`]. [`WriteError::Order`] if a number would exceed `u64::MAX`. After
    /// an error, no value was appended.
    pub fn append<V: AsRef<[u8]>>(&mut self, values: impl IntoIterator<Item = V>) -> Result<(), WriteError> {
        let numbers = std::iter::successors(Some(self.last), |number| Some(number.saturating_add(1)));
        self.append_numbered(numbers.skip(1).zip(values))
    }

    /// Appends `events`, which are pairs of a number and a value, in one transaction. The events are durable on return.
    ///
    /// The numbers must ascend, but can have gaps, as in a salvaged log.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::append`], and [`WriteError::Order`] if a number is not greater than the one before it. After an
    /// error, no event was appended.
    pub fn append_numbered<V: AsRef<[u8]>>(
        &mut self,
        events: impl IntoIterator<Item = (u64, V)>,
    ) -> Result<(), WriteError> {
        check_owner(self.guard)?;
        let mut last = self.last;
        write(self.env(), |tables, transaction| {
            let database = self.events_table(tables, transaction)?;
            for (number, value) in events {
                if number <= last {
                    return Ok(Err(WriteError::Order { number, last }));
                }
                last = number;
                database.put_with_flags(transaction, PutFlags::NO_OVERWRITE, &last, value.as_ref())?;
            }
            Ok(Ok(()))
        })?;
        self.check_linked()?;
        self.last = last;
        Ok(())
    }

    /// Closes the file, so that this process can open it for writing again. Dropping the writer does the same.
    pub fn close(self) {}

    /// Fails if the name of the data file leads to no file, or to another one. LMDB still commits to the old file.
    fn check_linked(&self) -> Result<(), WriteError> {
        let (directory, inode) = &self.entry;
        let is_lost = match data_inode(directory) {
            Ok(found) => found != *inode,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !is_lost {
            return Ok(());
        }
        let source = io::Error::other("the file was removed or replaced while it was open");
        Err(WriteError::Io { path: self.env().path().join(DATA_FILE), source })
    }

    /// Opens the table of events, and creates it if necessary.
    fn events_table<'e>(
        &self,
        tables: &DatabaseOpener<'e, WithTls>,
        transaction: &mut RwTxn<'e>,
    ) -> heed::Result<EventsTable<'e>> {
        let options = tables.database_options().types::<U64<NativeEndian>, Bytes>();
        options.key_comparator::<IntegerComparator>().name(self.layout.events_table).create(transaction)
    }

    fn env(&self) -> &Env {
        self.env.as_ref().expect("the environment must be open until the writer is dropped")
    }
}

impl Drop for EpochWriter<'_> {
    fn drop(&mut self) {
        if let Some(env) = self.env.take() {
            env.prepare_for_closing().wait();
        }
    }
}

fn check_owner(guard: &WriteGuard) -> Result<(), WriteError> {
    if !guard.is_inherited() {
        return Ok(());
    }
    let source = io::Error::other("a forked child cannot use its parent's log: fork before locking the log");
    Err(WriteError::Io { path: guard.path().to_owned(), source })
}

/// The inode number of the data file in `directory`.
///
/// `statx` asks for nothing else. After a query of the file's times, Linux updates them at the next write, which slows
/// the next sync by a third. So `fstatat` is only the fallback.
fn data_inode(directory: &fs::File) -> io::Result<u64> {
    #[cfg(target_os = "linux")]
    if let Ok(stat) =
        rustix::fs::statx(directory, DATA_FILE, AtFlags::STATX_DONT_SYNC, rustix::fs::StatxFlags::INO)
    {
        return Ok(stat.stx_ino);
    }
    Ok(rustix::fs::statat(directory, DATA_FILE, AtFlags::empty())?.st_ino)
}

/// Runs `body` in a write transaction, and commits that unless `body` returns an error of either kind.
///
/// A killed reader keeps its slot in `lock.mdb`, and LMDB reuses no page that this reader could see. So the slots of
/// dead processes are released first. That takes one `fcntl` per reading process, and no system call without one.
fn write<'e>(
    env: &'e Env,
    body: impl FnOnce(&DatabaseOpener<'e, WithTls>, &mut RwTxn<'e>) -> heed::Result<Result<(), WriteError>>,
) -> Result<(), WriteError> {
    let ended = env.clear_stale_readers().and_then(|_| {
        env.create_databases_and_commit(env.write_txn()?, |tables, transaction| {
            Ok(body(tables, transaction)?.map_or_else(CommitOrAbort::Abort, CommitOrAbort::Commit))
        })
    });
    match ended.map_err(|error| WriteError::lmdb(env.path(), error))? {
        CommitOrAbort::Commit(()) => Ok(()),
        CommitOrAbort::Abort(error) => Err(error),
    }
}

/// The record of the table `name`, if there is one.
fn table_record<'e>(
    tables: &DatabaseOpener<'e, WithTls>,
    transaction: &RwTxn<'e>,
    name: &str,
) -> heed::Result<Option<TreeRecord>> {
    let Some(names) = tables.open_database::<Str, Bytes>(transaction, None)? else { return Ok(None) };
    Ok(names
        .get(transaction, name)?
        .filter(|record| record.len() == TREE_RECORD_BYTES)
        .map(TreeRecord::decode))
}

/// Whether a table takes keys of any length, with one value each.
fn has_strings(table: &TreeRecord) -> bool {
    table.flags & (INTEGER_KEYS | DUPLICATES | FIXED_DUPLICATES) == 0
}

/// Reports the current meta page unless its transaction follows that of the other one. The other page may then be the
/// newer one, and a commit would overwrite it.
fn skipped_transaction(file: &DataFile) -> Option<DamagedPage> {
    let found = file.meta().transaction;
    let older = file.metas().into_iter().flatten().map(|meta| meta.transaction).min()?;
    (older != found.saturating_sub(1))
        .then(|| DamagedPage::of_meta(found % 2, PageProblem::Transaction { found }))
}

/// The path of the data file, if events can be written to it.
fn data_path(dir: &Path, layout: Layout) -> Result<PathBuf, WriteError> {
    let path = dir.join(layout.data_file);
    let problem = match (layout.data_file, layout.events_table) {
        (DATA_FILE, "") => "new events need a table with a name, but the `Layout` has the unnamed one",
        (DATA_FILE, name) if name.contains('\0') => "the name of the table of events has a zero byte",
        (DATA_FILE, _) => return Ok(path),
        _ => "LMDB writes only to files with the name data.mdb",
    };
    Err(WriteError::Unsupported { path, problem })
}

/// Replaces a missing or empty data file with one that has its meta pages. A power failure can tear LMDB's first write,
/// and such a file never opens, so it is written under another name.
fn create_data_file(path: &Path) -> Result<(), heed::Error> {
    create_empty(path)?;
    // The data file may be a symbolic link.
    let target = fs::canonicalize(path)?;
    let draft = target.with_extension("mdb.tmp");
    let create = || {
        // The copy truncates an earlier draft, and keeps the mode.
        fs::copy(&target, &draft)?;
        crate::lmdb::env::initialize(&draft)?;
        fs::rename(&draft, &target)?;
        // The open that follows syncs this directory too.
        Ok(target.parent().map_or(Ok(()), sync_dir)?)
    };
    create().inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Creates a file for LMDB with the same mode as LMDB's own tools. heed would create it with a more restrictive one.
fn create_empty(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o664).open(path).map(drop)
}

/// Why an epoch could not be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The data file cannot be opened, for example because a meta page is corrupt.
    #[error("{} cannot be opened for writing", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be opened.
        source: OpenError,
    },
    /// The data file cannot be read.
    #[error("{} cannot be read", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The location and kind of the problem.
        source: ReadError,
    },
    /// A page of the data file is corrupt. Salvage the file into a new one.
    #[error("{}: page {} {}: {}; salvage the file into a new one", path.display(), damage.page, damage.problem.verdict(), damage.problem)]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The first corrupt page.
        damage: DamagedPage,
    },
    /// The table of events does not exist, but another table looks like a log. New events would start a second log.
    #[error("{}: table {table:?} should have the events, but does not exist; table {found:?} looks like a log: check the `Layout`", path.display())]
    NoTable {
        /// The file.
        path: PathBuf,
        /// The name that the [`Layout`] gives to the table of events.
        table: String,
        /// The name of the other table.
        found: String,
    },
    /// The log can be read, but not written, because of the name of its data file or table, or the form of its keys.
    #[error("{}: {problem}", path.display())]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// The condition for appending events that the log does not meet.
        problem: &'static str,
    },
    /// The directory already contains a data file.
    #[error("{} exists already: choose an empty directory", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// This process already holds the file open for writing, or another program holds it open with a
    /// different version of LMDB.
    #[error("{} is already open in this process, or in a program with another version of LMDB: close it there first", path.display())]
    InUse {
        /// The directory of the epoch.
        path: PathBuf,
    },
    /// The data file reached its maximum size, [`WriteOptions::map_bytes`].
    #[error("{}: the data file has reached the mapped size: set a larger `map_bytes` (`--lmdb-map-size`)", path.display())]
    MapFull {
        /// The directory of the epoch.
        path: PathBuf,
    },
    /// The operating system refuses to map the address space, for example on a small machine or in a container. Set a
    /// smaller [`WriteOptions::map_bytes`], but more than the file will need.
    #[error("{}: {map_bytes} bytes of address space cannot be mapped: set a smaller `map_bytes` (`--lmdb-map-size`)", path.display())]
    MapRefused {
        /// The directory of the epoch.
        path: PathBuf,
        /// The size that was requested, in bytes.
        map_bytes: usize,
    },
    /// The number of an event is not greater than that of the event before it.
    #[error("event {number} cannot come after event {last}: append events in ascending order")]
    Order {
        /// The number of the event.
        number: u64,
        /// The number of the event before it.
        last: u64,
    },
    /// LMDB reported an error.
    #[error("LMDB cannot write to {}", path.display())]
    Lmdb {
        /// The directory of the epoch.
        path: PathBuf,
        /// The error of LMDB.
        source: Box<dyn Error + Send + Sync>,
    },
    /// A file or directory cannot be created or synced.
    #[error("{} cannot be opened or written", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl WriteError {
    fn lmdb(dir: &Path, error: heed::Error) -> Self {
        let path = dir.to_owned();
        match error {
            heed::Error::Mdb(MdbError::VersionMismatch) | heed::Error::EnvAlreadyOpened => {
                Self::InUse { path }
            }
            heed::Error::Mdb(MdbError::MapFull) => Self::MapFull { path },
            heed::Error::Io(source) => {
                Self::Io { path, source: explain_short_write(&dir.join(DATA_FILE), source) }
            }
            error => Self::Lmdb { path, source: Box::new(error) },
        }
    }
}

/// The name of the data file that LMDB opens in a directory.
const DATA_FILE: &str = "data.mdb";
/// The name of LMDB's lock file, beside the data file.
const LOCK_FILE: &str = "lock.mdb";
