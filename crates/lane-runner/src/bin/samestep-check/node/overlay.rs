//! Gives a run private copies of the machine's files that it changes.
//!
//! The copy of a directory begins with a *placeholder* for each entry: a symbolic link that names the original. So a
//! rename, a removal and a listing need no code of their own, and a later step of the run finds the same files.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// The machine's path for which the entry at `path` is a placeholder.
pub(super) fn original_of(path: &Path) -> Option<PathBuf> {
    Some(Path::new("/").join(path.read_link().ok()?.strip_prefix(PLACEHOLDERS).ok()?))
}

/// Replaces the placeholder at `path`, or the missing root of the overlay, with a copy of `original`.
pub(super) fn copy_up(original: &Path, path: &Path) -> io::Result<()> {
    let metadata = original.symlink_metadata()?;
    // If the copy fails, the placeholder must stay.
    let staged = tempfile::tempdir_in(path.parent().ok_or(ErrorKind::InvalidInput)?)?;
    let copy = staged.path().join("copy");
    if metadata.is_dir() {
        fs::create_dir(&copy)?;
        for entry in original.read_dir()? {
            let entry = entry?;
            let target: PathBuf = Path::new(PLACEHOLDERS).iter().chain(entry.path().iter().skip(1)).collect();
            symlink(target, copy.join(entry.file_name()))?;
        }
        fs::set_permissions(&copy, fs::Permissions::from_mode(metadata.permissions().mode() | 0o700))?;
        fs::remove_file(path)
            .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    } else if metadata.is_symlink() {
        symlink(original.read_link()?, &copy)?;
    } else if metadata.is_file() {
        fs::copy(original, &copy)?;
    } else {
        return Err(ErrorKind::ReadOnlyFilesystem.into());
    }
    fs::rename(copy, path)
}

/// No process has this directory, so a program that follows a placeholder finds nothing.
const PLACEHOLDERS: &str = "/proc/samestep-original";
