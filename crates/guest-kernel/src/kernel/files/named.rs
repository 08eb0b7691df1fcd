//! Files and directories that were opened by a path.

use std::fs::File;
use std::sync::Arc;

use super::{FileId, Files, Kind, OpenFile};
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

/// The directory entry by which a file of any kind was opened.
#[derive(Clone, Debug)]
pub struct Name {
    pub path: Vec<u8>,
    /// The status when the file was opened, with the changes that the kernel has seen since.
    pub stat: Stat,
    /// Whether the entry was removed. The path may lead to another file.
    pub is_removed: bool,
}

pub type Entries = Arc<[DirectoryEntry]>;

impl NamedFile {
    /// Whether this is a directory that was removed. Its path may lead to another one.
    pub fn is_removed_directory(&self) -> bool {
        self.stat.file_type == FileType::Directory && self.stat.links == 0
    }

    pub fn can_read(&self) -> bool {
        matches!(self.flags & (libc::O_ACCMODE | libc::O_PATH), libc::O_RDONLY | libc::O_RDWR)
    }

    pub fn can_write(&self) -> bool {
        matches!(self.flags & (libc::O_ACCMODE | libc::O_PATH), libc::O_WRONLY | libc::O_RDWR)
    }
}

impl Files {
    pub fn open_named(&mut self, file: NamedFile) -> FileId {
        let is_removed = file.stat.links == 0;
        let id = self.add(Kind::Named(file));
        self.file(id).is_removed = is_removed;
        id
    }

    /// Records the entry by which a FIFO or a device was opened.
    pub fn set_name(&mut self, id: FileId, path: Vec<u8>, stat: Stat) {
        self.file(id).entry = Some(Box::new((path, stat)));
    }

    /// `None` if the file was not opened by a path.
    pub fn name(&self, id: FileId) -> Option<Name> {
        let file = &self.open[&id];
        file.entry().map(|(path, stat)| Name { path: path.clone(), stat: *stat, is_removed: file.is_removed })
    }

    /// Whether the file was opened with `O_PATH`.
    pub fn is_path_only(&self, id: FileId) -> bool {
        matches!(&self.open[&id].kind, Kind::Named(file) if file.flags & libc::O_PATH != 0)
    }

    /// Notes that a directory of the disk may have changed.
    pub fn note_directory_change(&mut self) {
        self.opened_before_change = self.opened;
    }

    /// Whether this kernel may have changed an open directory since it was opened.
    pub fn may_have_changed(&self, id: FileId) -> bool {
        id.0 < self.opened_before_change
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

    pub(in crate::kernel) fn opened_at(&self, path: &[u8]) -> Vec<FileId> {
        let is_it = |file: &OpenFile| file.entry().is_some_and(|(own, _)| own == path);
        self.open.iter().filter(|(_, file)| is_it(file)).map(|(id, _)| *id).collect()
    }

    /// Whether a FIFO is open, or a file with `O_PATH` that is no directory. The disk cannot give their status without
    /// their paths.
    pub(in crate::kernel) fn has_file_without_contents(&self) -> bool {
        self.open.values().any(|file| match &file.kind {
            Kind::Named(file) => {
                matches!(file.contents, Contents::None) && file.stat.file_type != FileType::Directory
            }
            kind => matches!(kind, Kind::Pipe(_)) && file.entry.is_some(),
        })
    }

    /// Records that the entry of a file is removed. Does nothing if the file is closed.
    pub fn note_removal(&mut self, id: FileId) {
        let Some(file) = self.open.get_mut(&id) else { return };
        file.is_removed = true;
        if let Some((_, stat)) = file.entry_mut().filter(|(_, stat)| stat.file_type == FileType::Directory) {
            stat.links = 0;
        }
    }

    pub(in crate::kernel) fn saved_statuses(&mut self) -> impl Iterator<Item = &mut Stat> {
        self.open.values_mut().filter_map(|file| Some(file.entry_mut()?.1))
    }

    /// Calls `change` with the path of each open file and each watch, and with whether that entry is removed.
    pub(in crate::kernel) fn change_paths(&mut self, change: impl Fn(&mut Vec<u8>, bool)) {
        for file in self.open.values_mut() {
            let is_removed = file.is_removed;
            if let Kind::Inotify(inotify) = &mut file.kind {
                inotify.paths().for_each(|path| change(path, false));
            } else if let Some((path, _)) = file.entry_mut() {
                change(path, is_removed);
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

impl OpenFile {
    pub(super) fn entry(&self) -> Option<(&Vec<u8>, &Stat)> {
        match &self.kind {
            Kind::Named(file) => Some((&file.path, &file.stat)),
            _ => self.entry.as_deref().map(|(path, stat)| (path, stat)),
        }
    }

    fn entry_mut(&mut self) -> Option<(&mut Vec<u8>, &mut Stat)> {
        match &mut self.kind {
            Kind::Named(file) => Some((&mut file.path, &mut file.stat)),
            _ => self.entry.as_deref_mut().map(|(path, stat)| (path, stat)),
        }
    }
}
