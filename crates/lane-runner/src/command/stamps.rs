//! Finds the entries of a tree that have changed, without reading their contents.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The state of all entries below a directory, by their relative paths.
#[derive(Debug, Default)]
pub(super) struct Stamps(BTreeMap<PathBuf, Stamp>);

/// The state of an entry. The size and times of a directory do not count, because its entries have their own stamps.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) inode: u64,
    pub(super) size_bytes: u64,
    mode: u32,
    is_directory: bool,
    /// The modification time and the status change time, each in seconds and nanoseconds.
    times: [i64; 4],
}

impl Stamps {
    /// Reads the tree at `root`, without the entries that `is_skipped` accepts and those that cannot be read.
    pub(super) fn read(root: &Path, is_skipped: &dyn Fn(&Path) -> bool) -> Self {
        let mut stamps = BTreeMap::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten() {
                let name = directory.join(entry.file_name());
                if let Ok(metadata) = entry.metadata()
                    && !is_skipped(&name)
                {
                    pending.extend(metadata.is_dir().then(|| name.clone()));
                    stamps.insert(name, Stamp::of(&metadata));
                }
            }
        }
        Self(stamps)
    }

    pub(super) fn get(&self, name: &Path) -> Option<&Stamp> {
        self.0.get(name)
    }

    /// The entries that `after` lacks, and then those that are new or changed in it. Parents precede their children.
    pub(super) fn changes<'a>(&'a self, after: &'a Self) -> impl Iterator<Item = &'a Path> {
        let removed = self.0.keys().filter(|name| !after.0.contains_key(*name));
        let written = after.0.iter().filter(|(name, stamp)| self.get(name) != Some(stamp));
        removed.chain(written.map(|(name, _)| name)).map(PathBuf::as_path)
    }
}

impl Stamp {
    pub(super) fn is_directory(&self) -> bool {
        self.is_directory
    }

    fn of(metadata: &Metadata) -> Self {
        let stamp = Self { inode: metadata.ino(), mode: metadata.mode(), ..Self::default() };
        if metadata.is_dir() {
            return Self { is_directory: true, ..stamp };
        }
        let times = [metadata.mtime(), metadata.mtime_nsec(), metadata.ctime(), metadata.ctime_nsec()];
        Self { size_bytes: metadata.len(), times, ..stamp }
    }
}
