//! The directory tree of a disk. Each directory has its current entries. A map has the durable entries that may
//! differ from those, and a list has the changes between them.

mod change;
pub(super) mod copy;
mod durability;
mod entries;
mod inode;
mod numbers;
mod references;
pub(super) mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use samestep_provider_traits::simulator::{Owner, User};
use samestep_provider_traits::{Access, Attributes, Creation, DirEntry, Metadata, OpenOptions};

use change::Change;
use inode::{Entries, FileInode, Inode, Kind, READ, SEARCH, Stat, WRITE};
use numbers::Numbers;

/// Identifies a directory or file, independent of its name.
pub(super) type InodeId = u32;

/// A mode and an owner.
pub(super) type Permissions = (u32, Option<Owner>);

/// A modification time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Modified {
    pub(super) time: SystemTime,
    /// Whether it comes from `utimensat` or from a preloaded file, and not from a write.
    pub(super) is_set: bool,
}

/// A directory, and a name in it.
type Name = (InodeId, OsString);

#[derive(Clone, Debug)]
pub(super) struct Tree {
    inodes: BTreeMap<InodeId, Inode>,
    pub(super) next_inode: InodeId,
    pub(super) numbers: Numbers,
    /// Changes of names that are not durable yet, oldest first.
    changes: Vec<Change>,
    /// The inodes to which one of `changes` gives a name.
    named_by_changes: BTreeSet<InodeId>,
    /// The durable entry of each name that has changed since its directory was synced. All other entries are durable.
    durable_entries: BTreeMap<Name, Option<InodeId>>,
    /// The inodes that no current entry or hard link refers to. They are kept for their users, or for a power cut.
    unreferenced: BTreeSet<InodeId>,
    sector_bytes: usize,
    /// Whether other nodes use the files, so that a power cut does not close them.
    pub(super) keeps_open_files: bool,
    exchange_count: u64,
    pub(super) preloaded: BTreeSet<PathBuf>,
    /// The node's wall clock, for time stamps.
    pub(super) now: SystemTime,
    /// The user of the current operation.
    pub(super) user: Option<Arc<User>>,
}

impl Tree {
    pub(super) fn new(sector_bytes: usize, now: SystemTime) -> Self {
        let mut root = Inode::directory(DIRECTORY_MODE, now);
        // The `..` of the root is the root.
        root.stat_mut().links += 1;
        Self {
            inodes: [(ROOT, root)].into(),
            next_inode: ROOT + 1,
            numbers: Numbers::default(),
            changes: Vec::new(),
            named_by_changes: BTreeSet::new(),
            durable_entries: BTreeMap::new(),
            unreferenced: BTreeSet::new(),
            sector_bytes,
            keeps_open_files: false,
            exchange_count: 0,
            preloaded: BTreeSet::new(),
            now,
            user: None,
        }
    }

    /// The inode at `path`. All hard links to a file have the same one.
    pub(super) fn find(&self, path: &Path) -> io::Result<InodeId> {
        self.find_entry(path).map(|inode| self.resolve(inode))
    }

    /// Checks that an existing inode can be opened with `options`.
    pub(super) fn permit_open(&self, inode: InodeId, options: OpenOptions) -> io::Result<()> {
        let Inode::File(file) = &self.inodes[&inode] else { return Err(ErrorKind::IsADirectory.into()) };
        if !matches!(file.kind, Kind::Regular) {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a link, FIFO or socket cannot be opened"));
        }
        let truncates = if options.creation() == Creation::Empty { WRITE } else { 0 };
        self.permit(inode, truncates | if options.access() == Access::Read { READ } else { WRITE })
    }

    pub(super) fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        match &self.inodes[&self.find(path)?] {
            Inode::File(FileInode { kind: Kind::Symlink(target), .. }) => Ok(target.clone()),
            _ => Err(io::Error::new(ErrorKind::InvalidInput, "the entry is not a symbolic link")),
        }
    }

    pub(super) fn set_attributes(&mut self, inode: InodeId, attributes: Attributes) {
        self.stat_mut(inode).set(attributes);
        self.stat_mut(inode).changed = attributes.changed.unwrap_or(self.now);
    }

    pub(super) fn permissions(&self, inode: InodeId) -> Permissions {
        let stat = self.inodes[&inode].stat();
        (stat.mode, stat.owner)
    }

    /// Sets the permissions of an inode, if it still exists. Returns whether this changed them.
    pub(super) fn restore_permissions(&mut self, inode: InodeId, permissions: Permissions) -> bool {
        let is_changed = self.inodes.contains_key(&inode) && self.permissions(inode) != permissions;
        if is_changed {
            let stat = self.stat_mut(inode);
            (stat.mode, stat.owner) = permissions;
        }
        is_changed
    }

    pub(super) fn modified(&self, inode: InodeId) -> Modified {
        let stat = self.inodes[&inode].stat();
        Modified { time: stat.modified, is_set: stat.is_time_set }
    }

    /// Sets the modification time of an inode, if it still exists.
    pub(super) fn restore_modified(&mut self, inode: InodeId, modified: Modified) {
        if let Some(stat) = self.inodes.get_mut(&inode).map(Inode::stat_mut) {
            stat.modified = modified.time;
            stat.is_time_set = modified.is_set;
        }
    }

    /// Updates the times of the last modification and change.
    pub(super) fn touch(&mut self, inode: InodeId) {
        self.restore_modified(inode, Modified { time: self.now, is_set: false });
        self.stat_mut(inode).changed = self.now;
    }

    /// Closes all files and releases all locks.
    pub(super) fn release_all(&mut self) {
        for inode in self.inodes.values_mut() {
            if let Inode::File(file) = inode {
                (file.user_count, file.is_locked) = (0, false);
            }
        }
        self.forget_unused();
    }

    /// Removes all directories and files.
    pub(super) fn wipe(&mut self) {
        *self = Self {
            next_inode: self.next_inode,
            numbers: self.numbers.unused(),
            ..Self::new(self.sector_bytes, self.now)
        };
    }

    pub(super) fn use_file(&mut self, inode: InodeId) -> io::Result<&mut FileInode> {
        match self.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => {
                file.user_count += 1;
                Ok(file)
            }
            _ => Err(ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn unuse_file(&mut self, inode: InodeId) {
        self.file_mut(inode).user_count -= 1;
        self.forget_if_unused(Some(inode));
    }

    /// Whether `inode` exists, and is not a directory.
    pub(super) fn has_file(&self, inode: InodeId) -> bool {
        matches!(self.inodes.get(&inode), Some(Inode::File(_)))
    }

    pub(super) fn file(&self, inode: InodeId) -> &FileInode {
        match self.inodes.get(&inode) {
            Some(Inode::File(file)) => file,
            _ => unreachable!("a file is kept while it is used"),
        }
    }

    pub(super) fn file_mut(&mut self, inode: InodeId) -> &mut FileInode {
        match self.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => file,
            _ => unreachable!("a file is kept while it is used"),
        }
    }

    /// All files, with or without a name, in the order in which they were created.
    pub(super) fn files(&self) -> impl Iterator<Item = (InodeId, &FileInode)> {
        self.inodes.iter().filter_map(|(id, inode)| match inode {
            Inode::File(file) => Some((*id, file)),
            Inode::Dir { .. } => None,
        })
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let directory = self.find(path)?;
        let entries = self.entries(directory)?;
        self.permit(directory, READ)?;
        let entry = |(name, inode): (&OsString, &InodeId)| DirEntry {
            name: name.clone(),
            kind: self.metadata(self.resolve(*inode)).kind,
        };
        Ok(entries.iter().map(entry).collect())
    }

    pub(super) fn metadata(&self, inode: InodeId) -> Metadata {
        let mut metadata = self.inodes[&inode].metadata();
        metadata.id = Some(self.numbers.of(inode));
        metadata
    }

    /// Number of bytes for which space is allocated.
    pub(super) fn used_bytes(&self) -> u64 {
        self.files().map(|(_, file)| file.contents.allocated()).sum()
    }

    /// A path of the file, or its number if it has no name. Only for messages, because it is slow.
    pub(super) fn path_of(&self, inode: InodeId) -> PathBuf {
        let found = self.paths().into_iter().find(|(_, id)| self.resolve(*id) == inode).map(|(path, _)| path);
        found.unwrap_or_else(|| PathBuf::from(format!("#{inode}")))
    }

    /// All paths that can be reached from the root, without the root itself.
    pub(super) fn paths(&self) -> BTreeMap<PathBuf, InodeId> {
        let mut paths = BTreeMap::new();
        let mut to_visit = vec![(ROOT, PathBuf::new())];
        while let Some((dir, path)) = to_visit.pop() {
            let Some(Inode::Dir { entries, .. }) = self.inodes.get(&dir) else { continue };
            for (name, inode) in entries {
                let path = path.join(name);
                to_visit.push((*inode, path.clone()));
                paths.insert(path, *inode);
            }
        }
        paths
    }

    /// The entries below `top`, in no specified order. All hard links to a file have the same inode.
    pub(super) fn below(&self, top: &Path) -> Vec<(PathBuf, InodeId)> {
        let mut found = Vec::new();
        let mut to_visit = Vec::from_iter(self.peek(top).map(|inode| (top.to_owned(), inode)));
        while let Some((path, directory)) = to_visit.pop() {
            for (name, inode) in self.entries(directory).into_iter().flatten() {
                to_visit.extend(self.is_directory(*inode).then(|| (path.join(name), *inode)));
                found.push((path.join(name), self.resolve(*inode)));
            }
        }
        found
    }

    /// As [`Self::find`], but needs no permission.
    pub(super) fn peek(&self, path: &Path) -> Option<InodeId> {
        let entry =
            path.iter().try_fold(ROOT, |directory, name| self.entries(directory).ok()?.get(name).copied());
        entry.map(|inode| self.resolve(inode))
    }

    pub(super) fn link_target(&self, inode: InodeId) -> Option<&Path> {
        match &self.inodes[&inode] {
            Inode::File(FileInode { kind: Kind::Symlink(target), .. }) => Some(target),
            _ => None,
        }
    }

    /// The inode that the entry at `path` names. For a hard link, this is the alias.
    fn find_entry(&self, path: &Path) -> io::Result<InodeId> {
        path.iter().try_fold(ROOT, |directory, name| {
            Ok(self.look_up(directory, name)?.ok_or(ErrorKind::NotFound)?)
        })
    }

    fn look_up(&self, directory: InodeId, name: &OsStr) -> io::Result<Option<InodeId>> {
        let entries = self.entries(directory)?;
        self.permit(directory, SEARCH)?;
        Ok(entries.get(name).copied())
    }

    /// The original of a hard link, or else `inode` itself.
    fn resolve(&self, inode: InodeId) -> InodeId {
        match self.inodes.get(&inode) {
            Some(Inode::File(file)) => file.original().unwrap_or(inode),
            _ => inode,
        }
    }

    fn is_directory(&self, inode: InodeId) -> bool {
        self.inodes[&inode].is_directory()
    }

    fn permit(&self, inode: InodeId, permissions: u32) -> io::Result<()> {
        self.inodes[&inode].stat().permit(self.user.as_deref(), permissions)
    }

    fn stat_mut(&mut self, inode: InodeId) -> &mut Stat {
        self.inodes.get_mut(&inode).expect("an inode is kept while it has a name or a user").stat_mut()
    }

    pub(super) fn entries(&self, dir: InodeId) -> io::Result<&Entries> {
        match &self.inodes[&dir] {
            Inode::Dir { entries, .. } => Ok(entries),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn entries_mut(&mut self, dir: InodeId) -> &mut Entries {
        match self.inodes.get_mut(&dir) {
            Some(Inode::Dir { entries, .. }) => entries,
            _ => unreachable!("a directory is kept while an entry or a change refers to it"),
        }
    }
}

const ROOT: InodeId = 0;
const DIRECTORY_MODE: u32 = 0o755;
