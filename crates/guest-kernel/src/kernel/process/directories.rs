//! The identity of open files and working directories.
//!
//! The disk knows each file by its path, apart from an open regular file. So the kernel follows each rename, and remembers
//! each removal: a new file at the same path is another one.

use crate::kernel::{FileId, Kernel};
use crate::wire::{FileType, Stat};

/// The users of the directory entry at a path.
#[derive(Debug)]
pub struct Users {
    path: Vec<u8>,
    files: Vec<FileId>,
    processes: Vec<u32>,
    /// Whether [`Kernel::note_removal`] needs the status of the entry.
    pub needs_status: bool,
}

impl Kernel {
    /// Call it before a request that may remove the entry. By its reply, another thread may use a new one.
    pub fn users_of(&self, path: &[u8]) -> Users {
        let is_user =
            |process: &&super::Process| process.directory == path && process.removed_directory.is_none();
        let processes: Vec<u32> = self.processes().filter(is_user).map(|it| it.id).collect();
        let needs_status = !processes.is_empty() || self.node.files.has_file_without_contents();
        Users { path: path.to_vec(), files: self.node.files.opened_at(path), processes, needs_status }
    }

    /// Records that the entry of `users` is removed. `before` is its status, if they need it.
    pub fn note_removal(&mut self, users: &Users, before: Option<Stat>) {
        for file in &users.files {
            self.node.files.note_removal(*file);
        }
        let Some(before) = before else { return };
        let links = if before.file_type == FileType::Directory { 0 } else { before.links.saturating_sub(1) };
        let after = Stat { links, ..before };
        self.update_status(after, |stat| *stat = after);
        for id in &users.processes {
            if let Some(process) = self.find_process(*id).filter(|it| it.directory == users.path) {
                process.removed_directory = Some(after);
            }
        }
    }

    /// Calls `update` with each saved status of a file.
    pub fn update_status(&mut self, file: Stat, update: impl Fn(&mut Stat)) {
        let processes = [&mut self.process].into_iter().chain(self.others.values_mut());
        let saved =
            processes.filter_map(|it| it.removed_directory.as_mut()).chain(self.node.files.saved_statuses());
        saved.filter(|stat| (stat.mount, stat.inode) == (file.mount, file.inode)).for_each(update);
    }

    /// Updates all remembered paths after renames that happened at once, each from a path to another.
    pub fn rename_paths(&mut self, renames: &[(&[u8], &[u8])]) {
        // A removed entry moves only with its directory.
        let update = |path: &mut Vec<u8>, is_removed: bool| {
            let new = renames.iter().find_map(|(from, to)| {
                let is_moved = |rest: &&[u8]| rest.starts_with(b"/") || rest.is_empty() && !is_removed;
                Some([to, path.strip_prefix(*from).filter(is_moved)?].concat())
            });
            if let Some(new) = new {
                *path = new;
            }
        };
        for process in [&mut self.process].into_iter().chain(self.others.values_mut()) {
            update(&mut process.directory, process.removed_directory.is_some());
            update(&mut process.root, false);
        }
        self.running_files_mut()
            .filter(|file| !file.is_removed)
            .for_each(|file| update(&mut file.path, false));
        self.node.files.change_paths(update);
    }
}
