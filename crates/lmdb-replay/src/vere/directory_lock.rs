//! The write lock of a pier whose disk has no room for a lock file.
//!
//! `chop` must work on such a disk. An `flock` on the log's directory needs no space, and every command of this crate
//! respects it. Vere does not, but it cannot start without creating the lock file. So the holder tries again to lock
//! that file before each change, and stops if another process was faster.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use samestep_lmdb_log::lock::{self, Evidence, Holder, LockError, ProcessIds, WriteGuard};

/// An exclusive lock on the log's directory, and the lock file once there is room for it.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    directory: File,
    path: PathBuf,
    ids: ProcessIds,
    file: OnceLock<WriteGuard>,
    /// The process that took the lock. A forked child shares the lock, and must not release it.
    pid: u32,
}

impl DirectoryLock {
    /// Locks `log_dir` in place of the lock file `path`.
    pub(super) fn take(log_dir: &Path, path: PathBuf, ids: ProcessIds) -> Result<Self, LockError> {
        let failed = |source| LockError::Io { path: log_dir.to_owned(), source };
        let directory = File::open(log_dir).map_err(failed)?;
        directory.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => in_use(log_dir),
            TryLockError::Error(source) => failed(source),
        })?;
        let lock = Self { directory, path, ids, file: OnceLock::new(), pid: own_pid() };
        // Another writer may have created the file, and checked the directory, before the directory was locked.
        lock.lock_file_if_room()?;
        Ok(lock)
    }

    /// Whether the lock file is locked, too.
    pub(super) fn has_file(&self) -> bool {
        self.file.get().is_some()
    }

    /// Locks the lock file, unless that is done already.
    pub(super) fn lock_file(&self) -> Result<&WriteGuard, LockError> {
        if let Some(guard) = self.file.get() {
            return Ok(guard);
        }
        let guard = lock::write(&self.path, self.ids)?;
        Ok(self.file.get_or_init(|| guard))
    }

    /// Like [`Self::lock_file`], but a lack of space is no error.
    pub(super) fn lock_file_if_room(&self) -> Result<(), LockError> {
        match self.lock_file() {
            Err(LockError::Io { source, .. }) if is_out_of_space(&source) => Ok(()),
            locked => locked.map(drop),
        }
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if self.pid == own_pid() {
            // A child process has a copy of the descriptor until its `exec`, so closing it may not unlock.
            let _unlocked = self.directory.unlock();
        }
    }
}

/// Fails if there is a [`DirectoryLock`] on `log_dir`. A directory that cannot be opened or locked has none.
pub(super) fn check_unlocked(log_dir: &Path) -> Result<(), LockError> {
    let Ok(directory) = File::open(log_dir) else { return Ok(()) };
    if let Err(TryLockError::WouldBlock) = directory.try_lock_shared() {
        return Err(in_use(log_dir));
    }
    let _unlocked = directory.unlock();
    Ok(())
}

/// Whether the disk or the quota has no blocks or no inodes left.
pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[expect(clippy::disallowed_methods, reason = "the id only distinguishes a forked child from its parent")]
fn own_pid() -> u32 {
    std::process::id()
}

fn in_use(log_dir: &Path) -> LockError {
    LockError::InUse {
        path: log_dir.to_owned(),
        holder: Holder { pid: None, evidence: Evidence::DirectoryLock },
    }
}

#[cfg(test)]
mod tests {
    use samestep_test_support::fork;

    use super::{DirectoryLock, ProcessIds, check_unlocked};

    #[test]
    fn a_faster_writer_of_the_lock_file_wins() {
        let dir = tempfile::tempdir().unwrap();
        let _writer = super::lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
        DirectoryLock::take(dir.path(), dir.path().join("lock"), ProcessIds::Honour).unwrap_err();
    }

    #[test]
    fn a_forked_child_leaves_the_directory_locked() {
        fork::isolated(|| {
            let dir = tempfile::tempdir().unwrap();
            let lock = DirectoryLock::take(dir.path(), dir.path().join("lock"), ProcessIds::Honour).unwrap();
            let _lock = fork::drop_in_child(lock);
            check_unlocked(dir.path()).unwrap_err();
        });
    }
}
