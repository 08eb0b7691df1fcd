//! Durable changes of directories.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Makes the entries of the directory `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Makes the entry of each directory in the path `dir` durable.
///
/// An existing directory counts too: the process that created it may have been killed before its fsync. Ancestors that
/// the user cannot read, or that do not support fsync, are skipped.
pub(crate) fn sync_ancestors(dir: &Path) -> io::Result<()> {
    for ancestor in dir.ancestors().skip(1) {
        // The empty path is the working directory.
        let synced = sync_dir(if ancestor.as_os_str().is_empty() { ".".as_ref() } else { ancestor });
        if !synced.as_ref().is_err_and(|error| SKIPPED.contains(&error.kind())) {
            synced?;
        }
    }
    Ok(())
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
