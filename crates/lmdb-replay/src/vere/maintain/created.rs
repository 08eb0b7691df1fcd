//! Guards that remove the files and directories that a failed command has created, and no others.
//!
//! Errors of the removal are ignored, because the command reports its first error.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::durable::sync_ancestors;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::step::{at, make_dir, remove, rename};

/// Directories that did not exist before the command. Dropping the guard removes those that are empty.
///
/// Create it before the lock that it contains, so that the lock file is gone by then.
#[derive(Default)]
pub(super) struct NewDirs(Vec<PathBuf>);

impl NewDirs {
    /// Creates `path` and its missing ancestors, durably. A new `path` is for its owner alone.
    pub(super) fn create_all(&mut self, path: &Path) -> io::Result<()> {
        let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.is_dir();
        for dir in path.ancestors().take_while(is_missing).collect::<Vec<_>>().into_iter().rev() {
            match DirBuilder::new().mode(if dir == path { 0o700 } else { 0o777 }).create(dir) {
                Ok(()) => self.0.push(dir.to_owned()),
                Err(_) if dir.is_dir() => {}
                Err(error) => return Err(error),
            }
        }
        sync_ancestors(path)
    }

    /// Creates `path` for its owner alone, durably, unless it exists.
    pub(super) fn create_private(&mut self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path).is_err() {
            self.0.push(path.to_owned());
        }
        make_dir(path)
    }

    /// Keeps the directories: the command has succeeded.
    pub(super) fn keep(mut self) {
        self.0.clear();
    }
}

impl Drop for NewDirs {
    fn drop(&mut self) {
        for dir in self.0.iter().rev() {
            let _removed = fs::remove_dir(dir);
        }
    }
}

/// A directory in which a command builds its result. Dropping the guard removes it with its content.
///
/// Create it after the lock that protects its name.
pub(super) struct Temporary(PathBuf);

impl Temporary {
    /// Creates the directory `path`. An existing one is left from an interrupted command, and is removed first.
    /// The caller must have passed it to `check_target`.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        if fs::exists(path)? {
            remove(path)?;
        }
        let temporary = Self(path.to_owned());
        make_dir(path)?;
        Ok(temporary)
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.0.exists() {
            let _removed = remove(&self.0);
        }
    }
}

/// Fails if `path` exists. Call it again under the lock, because another process may have been faster.
pub(super) fn refuse_existing(path: &Path) -> Result<(), MaintainError> {
    if at(path, fs::exists(path))? { Err(Refusal::Exists { path: path.to_owned() }.into()) } else { Ok(()) }
}

/// Gives the directory `from` the name `to`, which is unused. If that cannot be made durable, takes it back.
pub(super) fn publish(from: &Path, to: &Path) -> io::Result<()> {
    rename(from, to).inspect_err(|_| {
        if !from.exists() {
            let _undone = fs::rename(to, from);
        }
    })
}
