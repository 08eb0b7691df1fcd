//! The files that survive a power cut, computed from the syncs that a mock ring performed.
//!
//! A sync of a file makes its bytes durable. A sync of a directory makes all directory entries durable, as on a file
//! system with one journal. Everything else is lost.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::RawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The durable state of a directory tree.
#[derive(Default)]
pub(super) struct Durable {
    /// The inode number of each file, and `None` for a directory. A directory sorts before its entries.
    entries: BTreeMap<PathBuf, Option<u64>>,
    bytes: BTreeMap<u64, Vec<u8>>,
    /// The number of an open inode is not reused.
    open: Vec<File>,
}

impl Durable {
    /// Records a sync of `fd`, which is a file or directory below `root`.
    pub(super) fn sync(&mut self, root: &Path, fd: RawFd) {
        let path = PathBuf::from(format!("/proc/self/fd/{fd}"));
        if path.is_dir() {
            self.entries.clear();
            self.record_entries(root, Path::new(""));
        } else {
            let inode = self.keep_open(&path);
            self.bytes.insert(inode, fs::read(path).unwrap());
        }
    }

    /// Creates the durable files in the empty directory `root`.
    pub(super) fn restore(&self, root: &Path) {
        for (path, inode) in &self.entries {
            match inode.map(|inode| self.bytes.get(&inode).cloned().unwrap_or_default()) {
                Some(bytes) => fs::write(root.join(path), bytes).unwrap(),
                None => fs::create_dir(root.join(path)).unwrap(),
            }
        }
    }

    fn record_entries(&mut self, root: &Path, directory: &Path) {
        for entry in fs::read_dir(root.join(directory)).unwrap() {
            let path = directory.join(entry.unwrap().file_name());
            if root.join(&path).is_dir() {
                self.record_entries(root, &path);
                self.entries.insert(path, None);
            } else {
                let inode = self.keep_open(&root.join(&path));
                self.entries.insert(path, Some(inode));
            }
        }
    }

    /// Returns the inode number of a file.
    fn keep_open(&mut self, path: &Path) -> u64 {
        let file = File::open(path).unwrap();
        let inode = file.metadata().unwrap().ino();
        self.open.push(file);
        inode
    }
}
