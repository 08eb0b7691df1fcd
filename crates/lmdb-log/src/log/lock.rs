//! The lock file of a log: its state, and locks for reading and writing.
//!
//! Programs mark a log as in use in two ways: with a process id in the lock file, and with a POSIX record lock
//! (`fcntl`, `F_SETLK`) on it. A write lock uses both, so other programs see it in either way. If the log is in use,
//! locking fails. It never ends the other process.
//!
//! While a guard exists, do not open the lock file elsewhere in the same process. POSIX record locks belong to the
//! process: when it closes any descriptor of a file, it loses all its record locks on that file. The guards of a
//! process share one descriptor per file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::{Flock, FlockType, Pid, fcntl_getlk, test_kill_process};

use crate::log::lock::held::{Inode, LockedFile};
use crate::log::space::is_full;

pub(crate) mod held;
mod process;

/// The state of a log's lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// No process has the log open. The lock file is missing or empty.
    Free,
    /// No process has the log open. The lock file remains from a process that ended without removing it.
    Stale(Stale),
    /// A process has the log open.
    Held(Holder),
}

/// The reason why a lock file is stale, so that its content was ignored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Stale {
    /// The process whose id is in the file no longer exists.
    #[error("process {pid}, which created the lock file, has ended")]
    Dead {
        /// The id of the process.
        pid: u32,
    },
    /// The process that wrote the file exited, and its id was reused: the process with that id started after
    /// the file was written.
    #[error("process {pid}, which created the lock file, has ended, and another process has that id now")]
    Reused {
        /// The id of the process.
        pid: u32,
    },
    /// The file contains no process id, for example because the disk was full when it was written.
    #[error("the lock file contains no process id")]
    Garbage,
    /// The process whose id is in the file is running, but holds no record lock. The caller chose to ignore it, with
    /// [`ProcessIds::Ignore`].
    #[error("the lock file names process {pid}, which is ignored as requested")]
    Forced {
        /// The id of the process.
        pid: u32,
    },
}

/// A process that holds a log open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The id of the process. `None` if it is unknown, for example because the process runs on another machine or in
    /// another container.
    pub pid: Option<u32>,
    /// How the process was detected.
    pub evidence: Evidence,
}

/// How the process that holds a log open was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Evidence {
    /// The process holds a record lock on the lock file, as this crate does.
    RecordLock,
    /// The lock file contains the id of the process, and the process is running. Ids are reused, so it may be another
    /// program.
    ProcessId,
    /// The process holds a record lock on LMDB's own lock file, so it has the data file open with LMDB.
    Environment,
    /// The process holds an `flock` on the directory of the log. Such a lock does not reveal the id of its
    /// holder.
    DirectoryLock,
}

/// Whether to respect a process id in the lock file, if that process is running but holds no record lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessIds {
    /// Respect the process id: locking fails with [`LockError::InUse`]. Some programs write their id, but take no
    /// record lock.
    Honour,
    /// Ignore the process id. Use this only if you know that the process is another program, which reused the id.
    /// Record locks are still respected.
    Ignore,
}

/// Returns the state of a log's lock. `path` is the log's lock file, not LMDB's `lock.mdb`. This takes no lock and
/// changes nothing.
pub fn probe(path: &Path) -> io::Result<LockState> {
    let _turn = held::turn();
    let Some(inode) = Inode::of_path(path)? else { return Ok(LockState::Free) };
    if held::find(inode).is_some() {
        return Ok(LockState::Held(Holder { pid: Some(own_pid()), evidence: Evidence::RecordLock }));
    }
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(LockState::Free),
        Err(error) => return Err(error),
    };
    if let Some(holder) = record_lock(&file, Evidence::RecordLock)? {
        return Ok(LockState::Held(holder));
    }
    read_state(&file)
}

/// Returns another process that holds a data file open with LMDB, or `None` if there is none. `path` is
/// LMDB's own lock file, `lock.mdb` next to the data file.
///
/// Every program that uses LMDB's locks holds a record lock on that file while the data file is open. The
/// calling process itself does not count.
pub fn probe_environment(path: &Path) -> io::Result<Option<Holder>> {
    let _turn = held::turn();
    let Some(inode) = Inode::of_path(path)? else { return Ok(None) };
    // Opening and closing the file here would release LMDB's own locks.
    if held::is_environment(inode) {
        return Ok(None);
    }
    record_lock(&File::open(path)?, Evidence::Environment)
}

/// Excludes writers from the log until the guard is dropped. Created by [`read()`].
#[derive(Debug)]
pub struct ReadGuard {
    /// Why the content of the lock file was ignored, if it was.
    stale: Option<Stale>,
    /// The lock. `None` if there is no lock file, because reading creates none.
    held: Option<Arc<LockedFile>>,
}

impl ReadGuard {
    /// Whether the guard holds a lock. It holds none if there was no lock file, because reading does not create one. A
    /// writer can then start at any time.
    pub fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Why the content of the lock file was ignored. `None` if the file was missing or empty.
    pub fn stale(&self) -> Option<&Stale> {
        self.stale.as_ref()
    }
}

impl Drop for ReadGuard {
    fn drop(&mut self) {
        let _turn = held::turn();
        self.held = None;
    }
}

/// Locks a log for reading. `path` is the log's lock file, not LMDB's `lock.mdb`. Other readers can lock the log, too,
/// but no writer.
///
/// This creates and changes no file. If there is no lock file, the guard holds no lock: see [`ReadGuard::is_held`].
///
/// # Errors
///
/// [`LockError::InUse`] if a writer has the log open, or another [`LockError`].
pub fn read(path: &Path, ids: ProcessIds) -> Result<ReadGuard, LockError> {
    let _turn = held::turn();
    let failed = |source| LockError::Io { path: path.to_owned(), source };
    for _ in 0..ATTEMPTS {
        let Some(inode) = Inode::of_path(path).map_err(failed)? else {
            return Ok(ReadGuard { stale: None, held: None });
        };
        if let Some(held) = held::find(inode) {
            if held.is_writer() {
                return Err(in_use(path, Some(own_pid()), Evidence::RecordLock));
            }
            return Ok(ReadGuard { stale: None, held: Some(held) });
        }
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.map_err(failed)?,
        };
        take(path, &file, FlockOperation::NonBlockingLockShared)?;
        let stale = judge(path, &file, ids)?;
        let held = held::register(LockedFile::new(file, false).map_err(failed)?);
        if Inode::of_path(path).map_err(failed)? == Some(held.inode()) {
            return Ok(ReadGuard { stale, held: Some(held) });
        }
    }
    Err(LockError::Moving { path: path.to_owned() })
}

/// Excludes readers and other writers from the log until the guard is dropped. Created by [`write()`].
///
/// Dropping the guard removes the lock file, unless a forked child drops its copy.
#[derive(Debug)]
pub struct WriteGuard {
    /// The process that took the lock.
    pid: u32,
    path: PathBuf,
    stale: Option<Stale>,
    /// The lock. `None` only while the guard is dropped.
    held: Option<Arc<LockedFile>>,
}

impl WriteGuard {
    /// Why the content of the lock file was ignored. `None` if the file was missing or empty.
    pub fn stale(&self) -> Option<&Stale> {
        self.stale.as_ref()
    }

    /// The path of the lock file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether this process is a forked child of the one that has the lock. A child inherits no record lock.
    ///
    /// A child in a new PID namespace can have the id of its parent. It then finds the file locked by another process.
    pub(crate) fn is_inherited(&self) -> bool {
        let holder = |held: &LockedFile| record_lock(held.file(), Evidence::RecordLock).ok().flatten();
        self.pid != own_pid() || self.held.as_deref().and_then(holder).is_some()
    }
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        // A thread of the parent may have had the turn.
        if self.is_inherited() {
            return;
        }
        let _turn = held::turn();
        // Remove it while the lock is held. A process that has already opened the file checks, after locking it, that
        // it still exists.
        let inode = self.held.as_deref().map(LockedFile::inode);
        if inode.is_some() && Inode::of_path(&self.path).ok().flatten() == inode {
            // If the file cannot be removed, it names a process that has ended, so it is ignored.
            let _removed = std::fs::remove_file(&self.path);
        }
        self.held = None;
    }
}

/// Locks a log for writing. `path` is the log's lock file, not LMDB's `lock.mdb`. Creates the file if necessary, and
/// writes this process's id to it. No other reader or writer can lock the log.
///
/// If the id cannot be written because the disk is full or the quota is exceeded, the file stays empty, and
/// the record lock alone protects the log.
///
/// # Errors
///
/// [`LockError::InUse`] if another reader or writer has the log open, or another [`LockError`].
pub fn write(path: &Path, ids: ProcessIds) -> Result<WriteGuard, LockError> {
    let _turn = held::turn();
    let failed = |source| LockError::Io { path: path.to_owned(), source };
    for _ in 0..ATTEMPTS {
        let inode = Inode::of_path(path).map_err(failed)?;
        if inode.is_some_and(|inode| held::find(inode).is_some()) {
            return Err(in_use(path, Some(own_pid()), Evidence::RecordLock));
        }
        let is_new = inode.is_none();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o666);
        let file = options.open(path).map_err(failed)?;
        take(path, &file, FlockOperation::NonBlockingLockExclusive)?;
        if Inode::of_path(path).map_err(failed)? != Some(Inode::of_file(&file).map_err(failed)?) {
            continue;
        }
        let stale = judge(path, &file, ids)?;
        let written = write_own_pid(&file);
        if written.is_err() && is_new {
            // The lock is still held.
            let _removed = std::fs::remove_file(path);
        }
        written.map_err(failed)?;
        let held = held::register(LockedFile::new(file, true).map_err(failed)?);
        return Ok(WriteGuard { pid: own_pid(), path: path.to_owned(), stale, held: Some(held) });
    }
    Err(LockError::Moving { path: path.to_owned() })
}

/// Replaces the content of a locked file with the id of this process, if there is room for it.
fn write_own_pid(file: &File) -> io::Result<()> {
    let text = format!("{}\n", own_pid());
    // Write the text over the old one, and truncate the file afterwards. So it is not empty in between, which some
    // readers of process ids cannot handle.
    match file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_len(text.len() as u64)) {
        // The caller may be about to free space.
        Err(error) if is_full(&error) || error.kind() == io::ErrorKind::FileTooLarge => {
            // An old or partial id would name another process.
            let _emptied = file.set_len(0);
            Ok(())
        }
        written => written,
    }
}

/// Why a log could not be locked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The log is open, usually in another process. Stop that process, or wait until it exits.
    #[error("{} {}", path.display(), described(holder))]
    InUse {
        /// The lock file.
        path: PathBuf,
        /// The process that has the log open.
        holder: Holder,
    },
    /// Other processes replaced the lock file during each attempt to lock it. Try again.
    #[error("{} was replaced in each of {ATTEMPTS} attempts to lock the file: try again", path.display())]
    Moving {
        /// The lock file.
        path: PathBuf,
    },
    /// The lock file cannot be opened, locked, read or written.
    #[error("{} cannot be locked", path.display())]
    Io {
        /// The lock file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// Continues a sentence that starts with the path of the lock file.
fn described(holder: &Holder) -> String {
    let process = holder.pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"));
    match holder.evidence {
        Evidence::RecordLock => format!("is locked by {process}: close the log in that process first"),
        Evidence::ProcessId => format!(
            "contains the id of {process}, which is running: stop that process, \
             or ignore the id (`--force`) if another program reused it"
        ),
        Evidence::Environment => {
            format!("belongs to an LMDB environment that {process} has open: close it there first")
        }
        Evidence::DirectoryLock => {
            format!("is locked with `flock` by {process}: wait until it ends; `lslocks` lists the holder")
        }
    }
}

fn in_use(path: &Path, pid: Option<u32>, evidence: Evidence) -> LockError {
    LockError::InUse { path: path.to_owned(), holder: Holder { pid, evidence } }
}

fn take(path: &Path, file: &File, operation: FlockOperation) -> Result<(), LockError> {
    let failed = |source| LockError::Io { path: path.to_owned(), source };
    match fcntl_lock(file, operation) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => {
            let holder = record_lock(file, Evidence::RecordLock).map_err(failed)?;
            // The process may have released the lock meanwhile, so its id may be unknown.
            Err(in_use(path, holder.and_then(|holder| holder.pid), Evidence::RecordLock))
        }
        Err(error) => Err(failed(error.into())),
    }
}

/// Decides whether the content of a lock file that was just locked allows its use.
fn judge(path: &Path, file: &File, ids: ProcessIds) -> Result<Option<Stale>, LockError> {
    match read_state(file).map_err(|source| LockError::Io { path: path.to_owned(), source })? {
        LockState::Free => Ok(None),
        LockState::Stale(stale) => Ok(Some(stale)),
        LockState::Held(Holder { pid: Some(pid), .. }) if ids == ProcessIds::Ignore => {
            Ok(Some(Stale::Forced { pid }))
        }
        LockState::Held(holder) => Err(LockError::InUse { path: path.to_owned(), holder }),
    }
}

/// The state according to the content of a lock file on which no process holds a record lock.
fn read_state(file: &File) -> io::Result<LockState> {
    let mut text = Vec::new();
    file.take(TEXT_BYTES_MAX).read_to_end(&mut text)?;
    if text.is_empty() {
        return Ok(LockState::Free);
    }
    let pid = std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse::<u32>().ok());
    let Some(pid) = pid.filter(|pid| (1..i32::MAX.unsigned_abs()).contains(pid)) else {
        return Ok(LockState::Stale(Stale::Garbage));
    };
    if pid == own_pid() {
        // No other process has this id, so an earlier one with the same id left the file.
        return Ok(LockState::Stale(Stale::Dead { pid }));
    }
    let id = Pid::from_raw(pid.cast_signed()).expect("the process id must not be 0");
    match test_kill_process(id) {
        Err(rustix::io::Errno::SRCH) => Ok(LockState::Stale(Stale::Dead { pid })),
        _ if process::started_after(pid, file.metadata()?.modified()?) == Some(true) => {
            Ok(LockState::Stale(Stale::Reused { pid }))
        }
        // Any other result, such as a missing permission, means that the process is alive.
        _ => Ok(LockState::Held(Holder { pid: Some(pid), evidence: Evidence::ProcessId })),
    }
}

/// Another process that holds a record lock on any part of the file, if there is one.
fn record_lock(file: &File, evidence: Evidence) -> io::Result<Option<Holder>> {
    let lock = fcntl_getlk(file, &Flock::from(FlockType::WriteLock))?;
    let pid = |lock: Flock| lock.pid.and_then(|pid| u32::try_from(pid.as_raw_nonzero().get()).ok());
    let lock = lock.filter(|lock| lock.typ != FlockType::Unlocked);
    Ok(lock.map(|lock| Holder { pid: pid(lock), evidence }))
}

#[expect(clippy::disallowed_methods, reason = "a lock file contains the process id")]
fn own_pid() -> u32 {
    std::process::id()
}

/// Maximum number of attempts to lock a file that is replaced meanwhile.
const ATTEMPTS: usize = 16;
/// Maximum length of the content to read. A process id is shorter.
const TEXT_BYTES_MAX: u64 = 64;
