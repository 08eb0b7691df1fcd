//! The identity of open directories and working directories.
//!
//! The disk knows a directory only by its path. So the kernel follows each rename, and remembers each removal: a new
//! directory at the same path is another one.

use crate::kernel::{FileId, Kernel};

/// The users of the directory at a path.
#[derive(Debug)]
pub struct Users {
    path: Vec<u8>,
    files: Vec<FileId>,
    processes: Vec<u32>,
}

impl Kernel {
    /// Call it before a request that may remove the directory. By its reply, another thread may use a new one.
    pub fn users_of_directory(&self, path: &[u8]) -> Users {
        let processes = self.processes().filter(|it| it.directory == path).map(|it| it.id).collect();
        Users { path: path.to_vec(), files: self.node.files.directories_at(path), processes }
    }

    /// Records that the directory of `users` is removed.
    pub fn remove_directory(&mut self, users: &Users) {
        for file in &users.files {
            self.node.files.remove_directory(*file);
        }
        for id in &users.processes {
            if let Some(process) = self.find_process(*id).filter(|it| it.directory == users.path) {
                process.is_directory_removed = true;
            }
        }
    }

    /// Updates all remembered paths after renames that happened at once, each from a path to another.
    pub fn rename_paths(&mut self, renames: &[(&[u8], &[u8])]) {
        let update = |path: &mut Vec<u8>| {
            let new = renames.iter().find_map(|(from, to)| {
                let rest =
                    path.strip_prefix(*from).filter(|rest| rest.is_empty() || rest.starts_with(b"/"))?;
                Some([to, rest].concat())
            });
            if let Some(new) = new {
                *path = new;
            }
        };
        for process in [&mut self.process].into_iter().chain(self.others.values_mut()) {
            update(&mut process.directory);
            update(&mut process.root);
        }
        self.running_files_mut().filter(|file| !file.is_removed).for_each(|file| update(&mut file.path));
        self.node.files.change_paths(update);
    }
}
