//! The files that a crash has left, and the part of them on which a program depends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use samestep_provider_traits::{Access, Creation, NewEntry};

use super::SECTOR_BYTES;
use crate::disk::ImageEntry;
use crate::disk::contents::{Contents, Fate};
use crate::disk::crash::states::{Area, FileState, hash_of, key_of, time_key_of};
use crate::disk::operation::Request;
use crate::disk::tree::Tree;

/// The files of a disk. Unlike an image, it keeps their times.
#[derive(Clone, Debug)]
pub struct Snapshot(pub(super) Tree);

/// The entries that a program has looked at. It does the same on each disk that has the same entries there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// With the directories above them.
    paths: BTreeSet<PathBuf>,
    listed: BTreeSet<PathBuf>,
    /// The program may have seen the entries below these under other paths.
    moved: BTreeSet<PathBuf>,
    uses: BTreeMap<PathBuf, Use>,
    /// The files that the program has changed, replaced or removed before it has read any of their bytes.
    written_first: BTreeSet<PathBuf>,
    /// The paths at which the program has read any file.
    read: BTreeSet<PathBuf>,
}

/// The first use of a file that decides whether its earlier contents matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    /// A read or a replacement can still follow.
    OpenedToWrite,
    Read,
    Replaced,
}

impl Snapshot {
    /// The entries in an area.
    pub fn files(&self, area: &Area) -> BTreeMap<PathBuf, FileState> {
        let state = |inode| FileState::of(&self.0, Some(inode), Fate::Kept, true);
        area.entries(&self.0).into_iter().map(|(path, inode)| (path, state(inode))).collect()
    }

    /// The paths of the entries in an area.
    pub fn paths(&self, area: &Area) -> impl Iterator<Item = PathBuf> + use<> {
        area.entries(&self.0).into_iter().map(|(path, _)| path)
    }

    /// Whether it has an entry at this path.
    pub fn contains(&self, path: &Path) -> bool {
        self.0.peek(path).is_some()
    }

    /// One entry.
    pub fn file(&self, path: &Path) -> FileState {
        FileState::of(&self.0, self.0.peek(path), Fate::Kept, true)
    }

    /// The contents of a file, up to `bytes_max`. Empty if there is no such file.
    pub fn bytes(&self, path: &Path, bytes_max: usize) -> Vec<u8> {
        let Some(inode) = self.0.peek(path).filter(|inode| self.0.has_file(*inode)) else {
            return Vec::new();
        };
        let contents = &self.0.file(inode).contents;
        let mut bytes = vec![0; usize::try_from(contents.len()).unwrap_or(usize::MAX).min(bytes_max)];
        contents.read(0, &mut bytes);
        bytes
    }

    /// A hash of the mode, the owner and the modification time of an entry.
    pub fn attributes(&self, path: &Path) -> u64 {
        let inode = self.0.peek(path);
        key_of(&self.0, path, inode) ^ time_key_of(&self.0, inode)
    }

    /// A copy in which these files are as in `other`. It need not be a state that a crash can leave.
    #[must_use]
    pub fn with_files_of<'a>(&self, other: &Self, paths: impl IntoIterator<Item = &'a Path>) -> Self {
        let mut tree = self.0.clone();
        for path in paths {
            let _unless_directory = tree.copy_file_from(&other.0, path);
        }
        tree.commit();
        Self(tree)
    }

    /// A copy without this file.
    #[must_use]
    pub fn without_file(&self, path: &Path) -> Self {
        self.without_entries(&BTreeSet::from([path.to_owned()]))
    }

    /// A copy without these entries. A directory stays if it has others.
    #[must_use]
    pub fn without_entries(&self, paths: &BTreeSet<PathBuf>) -> Self {
        let mut tree = self.0.clone();
        for path in paths.iter().rev() {
            let _unless_needed = tree.remove(path).or_else(|_| tree.remove_dir(path));
        }
        tree.commit();
        Self(tree)
    }

    /// A copy in which this file is empty, if it exists.
    #[must_use]
    pub fn with_empty_file(&self, path: &Path) -> Self {
        let mut tree = self.0.clone();
        if let Some(inode) = tree.peek(path).filter(|inode| tree.has_file(*inode)) {
            tree.file_mut(inode).contents = Contents::new(SECTOR_BYTES);
        }
        Self(tree)
    }

    /// All entries with their bytes. Each directory comes before its children.
    pub fn entries(&self) -> Vec<ImageEntry> {
        self.0.image_entries().collect()
    }

    /// A hash of the entries in each footprint.
    pub fn digests<'a>(&self, footprints: impl IntoIterator<Item = &'a Footprint>) -> Vec<u64> {
        let tree = &self.0;
        let mut files = BTreeMap::new();
        let mut of_entry = |path: &Path| {
            let inode = tree.peek(path);
            let file = files.entry(inode).or_insert_with(|| FileState::of(tree, inode, Fate::Kept, true));
            let links = inode.filter(|it| tree.has_file(*it)).and_then(|it| tree.metadata(it).links);
            file.digest(key_of(tree, path, inode) ^ time_key_of(tree, inode) ^ links.unwrap_or(0) << 48)
        };
        let digest = |footprint: &Footprint| {
            let mut parts: Vec<u64> = footprint.paths.iter().map(|path| of_entry(path)).collect();
            parts.extend(
                footprint.moved.iter().flat_map(|top| tree.below(top)).map(|(path, _)| of_entry(&path)),
            );
            for path in &footprint.listed {
                let entries =
                    tree.peek(path).and_then(|inode| tree.entries(inode).ok()).into_iter().flatten();
                parts.extend(entries.map(|(name, inode)| {
                    hash_of(&path.join(name)).rotate_left(tree.metadata(*inode).kind as u32)
                }));
            }
            parts.into_iter().fold(0, u64::wrapping_add)
        };
        footprints.into_iter().map(digest).collect()
    }
}

impl Footprint {
    /// Whether the program has looked for this entry.
    pub fn contains(&self, path: &Path) -> bool {
        self.paths.contains(path)
    }

    /// Whether the program may have noticed this entry or its absence, also in a listing.
    pub fn may_show(&self, path: &Path) -> bool {
        self.contains(path)
            || path.ancestors().skip(1).any(|it| self.listed.contains(it) || self.moved.contains(it))
    }

    /// Whether the program has renamed a directory from or to a path above this entry.
    pub fn moves(&self, path: &Path) -> bool {
        path.ancestors().skip(1).any(|it| self.moved.contains(it))
    }

    /// Whether the program has read this file or its status, and has not merely replaced it or written to it.
    pub fn reads(&self, path: &Path) -> bool {
        self.contains(path) && self.uses.get(path).is_none_or(|it| *it == Use::Read)
    }

    /// Whether the program has tried to read the earlier contents of this file, even if it is empty.
    pub fn reads_contents(&self, path: &Path) -> bool {
        self.uses.get(path) == Some(&Use::Read)
    }

    /// Whether the program has read a file at this path, also one that it has put there.
    pub fn reads_at(&self, path: &Path) -> bool {
        self.read.contains(path)
    }

    /// Whether the program has changed, replaced or removed this file before it has read any of its bytes.
    pub fn writes_first(&self, path: &Path) -> bool {
        self.written_first.contains(path)
    }

    /// `open_path` is that of the request's open file.
    pub(super) fn add(&mut self, request: &Request, open_path: Option<&Path>) {
        let used = match request {
            Request::Read { .. } => open_path.zip(Some(Use::Read)),
            Request::SetLen { length: 0, .. } => open_path.zip(Some(Use::Replaced)),
            Request::Remove { path } | Request::Rename { to: path, .. } => Some((&**path, Use::Replaced)),
            Request::Open { path, options } if options.creation() == Creation::Empty => {
                Some((&**path, Use::Replaced))
            }
            Request::Open { path, options } if options.access() != Access::Read => {
                Some((&**path, Use::OpenedToWrite))
            }
            _ => None,
        };
        if let Some((path, Use::Read)) = used.filter(|(path, _)| !self.reads_at(path)) {
            self.read.insert(path.to_owned());
        }
        let written = match (request, used) {
            (_, Some((path, Use::Replaced))) => Some(path),
            (Request::Write { .. } | Request::SetLen { .. }, _) => open_path,
            (Request::Exchange { b, .. }, _) => Some(&**b),
            _ => None,
        };
        if let Some(path) = written.filter(|path| !self.writes_first(path) && !self.reads_contents(path)) {
            self.written_first.insert(path.to_owned());
        }
        if let Some((path, new)) = used
            && self.uses.get(path).is_none_or(|it| *it == Use::OpenedToWrite)
        {
            self.uses.insert(path.to_owned(), new);
        }
        match request {
            Request::List { path } | Request::RemoveDir { path } => _ = self.listed.insert(path.clone()),
            Request::Rename { from: a, to: b } | Request::Exchange { a, b } => {
                self.moved.extend([a.clone(), b.clone()]);
            }
            Request::CreateEntry { entry: NewEntry::HardLink { original }, .. } => self.add_path(original),
            _ => {}
        }
        request.paths().into_iter().flatten().for_each(|path| self.add_path(path));
    }

    fn add_path(&mut self, path: &Path) {
        for path in path.ancestors() {
            if !self.paths.insert(path.to_owned()) {
                break;
            }
        }
    }
}
