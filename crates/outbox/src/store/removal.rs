//! Detects the removal of an open log. Writes and syncs of its unlinked files would still succeed.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::error::Error;

pub(super) struct RemovalCheck {
    path: PathBuf,
    /// `None` if the file system does not count the links of a directory.
    directory: Option<File>,
}

impl RemovalCheck {
    pub(super) fn of(path: &Path) -> Self {
        Self { path: path.into(), directory: File::open(path).ok().filter(|it| !is_unlinked(it)) }
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        if self.directory.as_ref().is_some_and(is_unlinked) {
            return Err(Error::corrupt(&self.path, "it was removed while the outbox was open"));
        }
        Ok(())
    }
}

#[cfg(unix)]
fn is_unlinked(directory: &File) -> bool {
    use std::os::unix::fs::MetadataExt;
    directory.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
}

#[cfg(not(unix))]
fn is_unlinked(_: &File) -> bool {
    false
}
