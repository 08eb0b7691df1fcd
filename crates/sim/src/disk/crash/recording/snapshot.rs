//! The files that a crash has left, and the part of them on which a program depends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use samestep_provider_traits::NewEntry;

use crate::disk::ImageEntry;
use crate::disk::contents::Fate;
use crate::disk::crash::states::{FileState, hash_of, key_of};
use crate::disk::operation::Request;
use crate::disk::tree::Tree;

/// A disk on which everything is durable. Unlike an image, it keeps its times.
#[derive(Debug)]
pub struct Snapshot(pub(super) Tree);

/// The entries that a program has looked at. It does the same on each disk that has the same entries there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// With the directories above them.
    paths: BTreeSet<PathBuf>,
    listed: BTreeSet<PathBuf>,
    /// The program may have seen the entries below these under other paths.
    moved: BTreeSet<PathBuf>,
}

impl Snapshot {
    /// The entries below `top`.
    pub fn files(&self, top: &Path) -> BTreeMap<PathBuf, FileState> {
        let state = |inode| FileState::of(&self.0, Some(inode), Fate::Kept, true);
        self.0.below(top).into_iter().map(|(path, inode)| (path, state(inode))).collect()
    }

    /// All entries with their bytes. Each directory comes before its children.
    pub fn entries(&self) -> Vec<ImageEntry> {
        self.0.image_entries().collect()
    }

    /// A hash of the entries in each footprint.
    pub fn digests(&self, footprints: &[Footprint]) -> Vec<u64> {
        let tree = &self.0;
        let mut files = BTreeMap::new();
        let mut of_entry = |path: &Path| {
            let inode = tree.peek(path);
            let file = files.entry(inode).or_insert_with(|| FileState::of(tree, inode, Fate::Kept, true));
            let links = inode.filter(|it| tree.has_file(*it)).and_then(|it| tree.metadata(it).links);
            file.digest(key_of(tree, path, inode) ^ links.unwrap_or(0) << 48)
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
        footprints.iter().map(digest).collect()
    }
}

impl Footprint {
    /// Whether the program has looked for this entry.
    pub fn contains(&self, path: &Path) -> bool {
        self.paths.contains(path)
    }

    pub(super) fn add(&mut self, request: &Request) {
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
