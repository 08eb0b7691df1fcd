//! Creates and syncs the directories of a store, and detects their removal.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// Detects the removal of an open log. Writes and syncs of its unlinked files would still succeed.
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

/// Creates the absolute path `directory` durably, for its owner alone. An existing directory keeps its mode, and new
/// ancestors get the usual one.
pub(super) fn create(directory: &Path) -> io::Result<()> {
    let missing: Vec<_> = directory.ancestors().take_while(|path| !path.exists()).collect();
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory)?;
    missing.into_iter().filter_map(Path::parent).try_for_each(sync_directory)
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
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
