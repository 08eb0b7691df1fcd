//! Temporary directories that are removed however the check ends.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

use crate::run::reaper::{Reaper, make_writable};

/// A new private directory with a random name. Dropping it removes it. If this process is killed, the reaper does.
#[derive(Debug)]
pub(crate) struct RunDirectory {
    path: PathBuf,
    reaper: Arc<Reaper>,
}

impl RunDirectory {
    /// Creates the directory in `parent`, or among the temporary files.
    pub(crate) fn create(parent: Option<&Path>, reaper: &Arc<Reaper>) -> io::Result<Self> {
        let parent = parent.map_or_else(env::temp_dir, Path::to_owned);
        // Workers have other current directories, and `TMPDIR` may be a relative path.
        let create = || {
            tempfile::Builder::new()
                .prefix(PREFIX)
                .rand_bytes(RANDOM_BYTES)
                .permissions(fs::Permissions::from_mode(0o700))
                .tempdir_in(parent.canonicalize()?)
        };
        let path = create()
            .map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("cannot create a directory in {}: {error}", parent.display()),
                )
            })?
            .keep();
        reaper.handle_dir(&path);
        // Only a hint, which most file systems refuse.
        #[cfg(target_os = "linux")]
        let _ = spread_subdirectories(&path);
        Ok(Self { path, reaper: Arc::clone(reaper) })
    }

    /// Its absolute path, without symbolic links.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes its contents.
    pub(crate) fn clear(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() { remove(&entry.path()) } else { fs::remove_file(entry.path()) }?;
        }
        Ok(())
    }
}

impl Drop for RunDirectory {
    fn drop(&mut self) {
        // After a failure the directory stays registered, and the reaper tries again.
        if remove(&self.path).is_ok() {
            self.reaper.handle_end(&self.path);
        }
    }
}

/// Whether this is the name of a [`RunDirectory`]. `TMPDIR` may be inside a project that is copied.
pub(crate) fn is_run_directory(name: &OsStr) -> bool {
    name.as_bytes().strip_prefix(PREFIX.as_bytes()).is_some_and(|random| random.len() == RANDOM_BYTES)
}

/// Asks ext4 to put each subdirectory into a block group of its own, like `chattr +T`.
///
/// Without a journal, ext4 skips recently deleted inodes one by one when it creates a file. In a block group that all
/// runs share, this takes an eighth of a check's CPU time.
#[cfg(target_os = "linux")]
fn spread_subdirectories(directory: &Path) -> io::Result<()> {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};

    let directory = fs::File::open(directory)?;
    Ok(ioctl_setflags(&directory, ioctl_getflags(&directory)? | IFlags::TOPDIR)?)
}

/// Removes a directory tree. A lane may have left directories without write permission.
fn remove(directory: &Path) -> io::Result<()> {
    fs::remove_dir_all(directory).or_else(|_| {
        make_writable(directory);
        fs::remove_dir_all(directory)
    })
}

const PREFIX: &str = "lane_run.";
const RANDOM_BYTES: usize = 6;

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::remove;
    use crate::run::reaper::tests::obey_permissions;

    #[test]
    fn directories_without_write_permission_are_removed() {
        obey_permissions();
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("run");
        let locked = path.join("scratch/locked");
        fs::create_dir_all(locked.join("below")).unwrap();
        for directory in [locked.join("below"), locked] {
            fs::write(directory.join("file"), "").unwrap();
            fs::set_permissions(directory, Permissions::from_mode(0o500)).unwrap();
        }
        fs::remove_dir_all(&path).unwrap_err();
        remove(&path).unwrap();
        assert!(!path.exists());
    }
}
