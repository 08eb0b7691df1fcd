//! The temporary directory of an export.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::cli::Failed;
use crate::disk::directory::create_private;
use crate::op::FileName;

/// A directory next to the destination, used by this process only. It starts empty: files of a killed export are
/// removed. Dropping this removes the directory, unless it was renamed to the destination.
#[derive(Debug)]
pub(super) struct Partial {
    path: PathBuf,
    is_named: bool,
    /// Locked while it is open. If the process is killed, the system unlocks it.
    _lock: File,
}

impl Partial {
    /// Creates `<dest>.partial`, or takes it over from a killed export.
    pub(super) fn beside(dest: &Path) -> Result<Self, Failed> {
        let mut path = dest.as_os_str().to_owned();
        path.push(".partial");
        let path = PathBuf::from(path);
        let failed = |source| Failed::Path { path: path.clone(), source };
        let is_old = match create_private(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => true,
            outcome => outcome.map(|()| false).map_err(failed)?,
        };
        let lock = File::open(&path).map_err(failed)?;
        let is_busy = match lock.try_lock() {
            Err(TryLockError::WouldBlock) => true,
            // Some network file systems cannot lock directories.
            Ok(()) | Err(TryLockError::Error(_)) => false,
        };
        // Another export may just have finished and renamed its directory.
        let is_same =
            fs::metadata(&path).is_ok_and(|now| lock.metadata().is_ok_and(|it| it.ino() == now.ino()));
        if is_busy || !is_same {
            let message =
                format!("another export is writing to {}: wait until that export ends", path.display());
            return Err(Failed::Refused(message));
        }
        if is_old {
            clear(&path)?;
        }
        Ok(Self { path, is_named: false, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Renames the directory to the destination.
    pub(super) fn rename(mut self, dest: &Path) -> Result<(), Failed> {
        fs::rename(&self.path, dest).map_err(|source| Failed::Path { path: dest.to_owned(), source })?;
        self.is_named = true;
        Ok(())
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.is_named {
            // If this fails, the next export removes the directory.
            let _removed = fs::remove_dir_all(&self.path);
        }
    }
}

/// Removes the files of a log. Fails if there are other files.
fn clear(dir: &Path) -> Result<(), Failed> {
    let failed = |source| Failed::Path { path: dir.to_owned(), source };
    let entries: Vec<fs::DirEntry> = fs::read_dir(dir).and_then(Iterator::collect).map_err(failed)?;
    let is_foreign = |entry: &&fs::DirEntry| entry.file_name().to_str().and_then(FileName::parse).is_none();
    if let Some(foreign) = entries.iter().find(is_foreign) {
        let message = format!(
            "{} does not belong to an export: move it to another directory",
            foreign.path().display()
        );
        return Err(Failed::Refused(message));
    }
    entries.iter().try_for_each(|entry| fs::remove_file(entry.path())).map_err(failed)
}
