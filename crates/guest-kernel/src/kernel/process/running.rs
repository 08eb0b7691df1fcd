//! The files that processes run. They cannot be written, and `/proc/PID/exe` leads to them even after their removal.

use std::sync::Arc;

use super::Process;
use crate::kernel::{Kernel, MemoryFile};
use crate::wire::Stat;

/// The executable of a process, unless it is a file of the machine, which no program can change.
#[derive(Clone, Debug)]
pub struct RunningFile {
    /// Its last path, in the form of an open file's.
    pub path: Vec<u8>,
    pub is_removed: bool,
    /// Whether another path may lead to it.
    pub has_other_links: bool,
    /// Its bytes and its status.
    pub file: Arc<MemoryFile>,
}

impl RunningFile {
    /// The unlisted entry of `/proc/PID` to which `exe` leads after the removal.
    pub const REMOVED: &str = "exe (deleted)";

    /// Some disks use the number of a removed inode again.
    fn is(&self, stat: Stat) -> bool {
        let own = self.file.status();
        (own.inode, own.length) == (stat.inode, stat.length)
    }
}

impl Process {
    /// The text of the link `/proc/PID/exe`.
    pub(in crate::kernel) fn executable_link(&self) -> Vec<u8> {
        let Some(RunningFile { path, is_removed, .. }) = &self.running else {
            return self.executable.clone();
        };
        let suffix: &[u8] = if *is_removed { b" (deleted)" } else { b"" };
        [b"/", path.strip_prefix(b"/").unwrap_or(path), suffix].concat()
    }
}

impl Kernel {
    /// Whether a process may run the file at `path`. Most opens thus need no further request to the disk.
    pub fn may_be_running(&self, path: &[u8]) -> bool {
        self.running_files().any(|file| file.has_other_links || (!file.is_removed && file.path == path))
    }

    pub fn find_running(&self, stat: Stat) -> Option<&RunningFile> {
        self.running_files().find(|file| file.is(stat))
    }

    /// Whether a descriptor or a mapping of any process can write to a file.
    pub fn is_open_for_writing(&mut self, stat: Stat) -> bool {
        let files: Vec<_> =
            self.processes().flat_map(|it| it.descriptors.files().chain(it.mappings.files())).collect();
        files.into_iter().any(|file| {
            self.node.files.named(file).is_ok_and(|file| file.can_write() && file.stat.inode == stat.inode)
        })
    }

    /// Records that a file has got another hard link.
    pub fn note_link(&mut self, stat: Stat) {
        self.running_files_mut().filter(|file| file.is(stat)).for_each(|file| file.has_other_links = true);
    }

    /// Records that the entry at `path` was removed or replaced.
    pub fn note_unlink(&mut self, path: &[u8]) {
        self.running_files_mut().filter(|file| file.path == path).for_each(|file| file.is_removed = true);
    }

    pub(super) fn running_files_mut(&mut self) -> impl Iterator<Item = &mut RunningFile> {
        self.others.values_mut().chain([&mut self.process]).filter_map(|process| process.running.as_mut())
    }

    fn running_files(&self) -> impl Iterator<Item = &RunningFile> {
        self.processes().filter_map(|process| process.running.as_ref())
    }
}
