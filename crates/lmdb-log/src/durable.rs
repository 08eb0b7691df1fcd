//! Durable changes of directories.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Makes the entries of the directory `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Like [`sync_dir`], but skips a directory that the user cannot read, or that does not support fsync.
pub(crate) fn sync_dir_if_possible(dir: &Path) -> io::Result<()> {
    sync_dir(dir).or_else(|error| if SKIPPED.contains(&error.kind()) { Ok(()) } else { Err(error) })
}

/// If `path` is a symbolic link, makes the directory entry of its target durable.
pub(crate) fn sync_link_target(path: &Path) -> io::Result<()> {
    if !path.symlink_metadata()?.is_symlink() {
        return Ok(());
    }
    path.canonicalize()?.parent().map_or(Ok(()), sync_dir_if_possible)
}

/// Makes the entry of each directory in the path `dir` durable.
///
/// An existing directory counts too: the process that created it may have been killed before its fsync.
pub(crate) fn sync_ancestors(dir: &Path) -> io::Result<()> {
    for ancestor in dir.ancestors().skip(1) {
        // The empty path is the working directory.
        sync_dir_if_possible(if ancestor.as_os_str().is_empty() { ".".as_ref() } else { ancestor })?;
    }
    Ok(())
}

/// Creates `dir` for its owner alone, unless it exists. New ancestors get the usual mode.
pub(crate) fn create_private(dir: &Path) -> io::Result<()> {
    dir.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// `dir` and those of its ancestors that do not exist, deepest first.
pub(crate) fn missing_dirs(dir: &Path) -> Vec<&Path> {
    dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.is_dir()).collect()
}

const SKIPPED: [ErrorKind; 4] = [
    ErrorKind::PermissionDenied,
    ErrorKind::InvalidInput,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::Unsupported,
];
