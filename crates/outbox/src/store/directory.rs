//! Creates and syncs directories.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::path::Path;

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
