//! Files and directories that were opened by a path.

use std::fs::File;
use std::sync::Arc;

use super::{FileId, Files, Kind};
use crate::kernel::MemoryFile;
use crate::wire::{DirectoryEntry, Errno, FileType, Handle, Stat};

#[derive(Clone, Debug)]
pub struct NamedFile {
    /// The path with which it was opened, or the one that the program gave it since.
    pub path: Vec<u8>,
    /// The status when the file was opened.
    pub stat: Stat,
    /// The access mode and the status flags of open(2).
    pub flags: i32,
    pub contents: Contents,
    /// The index of the next byte or entry. The node has the position of its own files.
    pub position: u64,
}

#[derive(Clone, Debug)]
pub enum Contents {
    /// A file of the node's disk.
    Disk(Handle),
    /// A file that the kernel makes up.
    Synthetic(Arc<[u8]>),
    /// A file of the machine, for reading.
    Machine(Arc<File>),
    /// A file of `/dev/shm` or memfd_create(2).
    Memory(Arc<MemoryFile>),
    /// The entries of a directory, from its first read on.
    Directory(Option<Entries>),
    /// Opened with `O_PATH`.
    None,
}

pub type Entries = Arc<[DirectoryEntry]>;

impl NamedFile {
    /// Whether this is a directory that was removed. Its path may lead to another one.
    pub fn is_removed_directory(&self) -> bool {
        self.stat.file_type == FileType::Directory && self.stat.links == 0
    }

    pub fn can_read(&self) -> bool {
        self.flags & libc::O_ACCMODE != libc::O_WRONLY && self.flags & libc::O_PATH == 0
    }

    pub fn can_write(&self) -> bool {
        self.flags & libc::O_ACCMODE != libc::O_RDONLY && self.flags & libc::O_PATH == 0
    }
}

impl Files {
    pub fn open_named(&mut self, file: NamedFile) -> FileId {
        self.add(Kind::Named(file))
    }

    /// The file, if it was opened by a path and is neither a device nor a FIFO. Otherwise `EINVAL`.
    pub fn named(&mut self, id: FileId) -> Result<&mut NamedFile, Errno> {
        if let Kind::Named(file) = &mut self.file(id).kind { Ok(file) } else { Err(libc::EINVAL) }
    }

    pub(in crate::kernel) fn retain_files_of_root(&mut self, path: &[u8]) -> Vec<FileId> {
        let is_it = |file: &NamedFile| {
            file.path == path && matches!(file.contents, Contents::Machine(_) | Contents::Synthetic(_))
        };
        let found =
            self.open.iter().filter(|(_, file)| matches!(&file.kind, Kind::Named(file) if is_it(file)));
        let found: Vec<FileId> = found.map(|(id, _)| *id).collect();
        for file in &found {
            self.retain(*file);
        }
        found
    }

    /// Lets a file of the root use `handle` from now on. Closes the handle if it is that of another inode.
    pub fn move_to_disk(&mut self, id: FileId, handle: Handle, inode: u64) {
        match self.named(id) {
            Ok(file) if file.stat.inode == inode => file.contents = Contents::Disk(handle),
            _ => self.requests.close(handle),
        }
    }

    pub(in crate::kernel) fn directories_at(&self, path: &[u8]) -> Vec<FileId> {
        let is_it = |file: &NamedFile| file.stat.file_type == FileType::Directory && file.path == path;
        let found =
            self.open.iter().filter(|(_, file)| matches!(&file.kind, Kind::Named(file) if is_it(file)));
        found.map(|(id, _)| *id).collect()
    }

    /// Does nothing if the directory is closed.
    pub(in crate::kernel) fn remove_directory(&mut self, id: FileId) {
        if let Some(Kind::Named(directory)) = self.open.get_mut(&id).map(|file| &mut file.kind) {
            directory.stat.links = 0;
        }
    }

    /// Calls `change` with the path of each open file and each watch.
    pub(in crate::kernel) fn change_paths(&mut self, change: impl Fn(&mut Vec<u8>)) {
        for file in self.open.values_mut() {
            match &mut file.kind {
                Kind::Named(file) => change(&mut file.path),
                Kind::Inotify(inotify) => inotify.paths().for_each(&change),
                _ => {}
            }
        }
    }

    pub(super) fn close_named(&mut self, id: FileId, file: &NamedFile) {
        if let Contents::Disk(handle) = file.contents {
            self.requests.close(handle);
        }
        self.release_locks_of(file.stat.inode, id);
        let event = if file.can_write() { libc::IN_CLOSE_WRITE } else { libc::IN_CLOSE_NOWRITE };
        self.notify(&file.path, file.stat, event, 0);
    }
}
