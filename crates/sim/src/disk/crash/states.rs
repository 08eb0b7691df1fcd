//! Identifies the state that a planned power cut would leave, mostly without a copy of the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use samestep_provider_traits::FileKind;
use xxhash_rust::xxh3::xxh3_64;

use super::plan::{Plan, Reach};
use crate::disk::Disk;
use crate::disk::contents::Fate;
use crate::disk::tree::{InodeId, Tree};

/// The entries in which two states can differ.
#[derive(Clone, Debug)]
pub enum Scope {
    /// Only these.
    Paths(Vec<PathBuf>),
    /// All that the area contains.
    Within(Area),
}

/// A set of directory trees, from which inner trees can be excluded.
#[derive(Clone, Debug)]
pub struct Area {
    /// Whether each tree belongs to the area. The innermost tree decides, and a path in none of them is outside.
    pub trees: BTreeMap<PathBuf, bool>,
}

impl Area {
    /// The tree at `top`.
    pub fn below(top: &Path) -> Self {
        Self { trees: [(top.to_owned(), true)].into() }
    }

    /// Whether this path of the disk is in the area.
    pub fn contains(&self, path: &Path) -> bool {
        path.ancestors().find_map(|it| self.trees.get(it)) == Some(&true)
    }

    /// The entries of a disk in the area. The top of an outermost tree is none.
    pub(in crate::disk) fn entries(&self, tree: &Tree) -> Vec<(PathBuf, InodeId)> {
        let is_outermost =
            |top: &&PathBuf| !top.ancestors().skip(1).any(|it| self.trees.get(it) == Some(&true));
        let tops = self.trees.keys().filter(|top| self.trees[*top]).filter(is_outermost);
        tops.flat_map(|top| tree.below(top)).filter(|(path, _)| self.contains(path)).collect()
    }
}

/// The type and the contents of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "these are the types of inode(7)")]
pub enum FileState {
    Missing,
    Directory,
    /// `hash` is 0 if all bytes are zeros.
    File {
        len: u64,
        hash: u64,
    },
    /// With a hash of its target.
    Symlink(u64),
    Special,
}

/// The entries of a scope after a crash.
#[derive(Clone, Debug)]
pub struct State {
    /// A hash of their paths, modes and contents.
    pub digest: u64,
    /// In the order of [`Scope::Paths`].
    pub files: Vec<FileState>,
}

/// Computes the states of one disk, and keeps the parts that they share.
#[derive(Debug)]
pub(in crate::disk) struct States {
    scope: Scope,
    /// Whether states can differ in modification times alone.
    pub(super) has_times: bool,
    /// Each file has the durable length and the number of dirty sectors for which its states are valid.
    files: BTreeMap<InodeId, ((u64, usize), Fates)>,
    view: Option<View>,
}

type Fates = BTreeMap<Fate, FileState>;

/// The scope after the loss of some metadata.
#[derive(Debug)]
struct View {
    /// The `lost_records`, `loses_times` and `lost_directory` of its plans.
    losses: (usize, bool, Option<InodeId>),
    /// See [`Disk::rolled_back`]. `None` if nothing is lost.
    copy: Option<(Tree, BTreeSet<InodeId>)>,
    /// Each has a hash of its path and its mode.
    entries: Vec<(u64, Option<InodeId>)>,
    /// The states in which all files have one fate.
    uniform: BTreeMap<Fate, State>,
}

impl FileState {
    pub(in crate::disk) fn of(tree: &Tree, inode: Option<InodeId>, fate: Fate, is_ext4: bool) -> Self {
        let Some(inode) = inode else { return Self::Missing };
        match tree.metadata(inode).kind {
            FileKind::Directory => Self::Directory,
            FileKind::File => {
                let (len, hash) = tree.file(inode).contents.digest_after(fate, is_ext4);
                Self::File { len, hash }
            }
            _ => tree.link_target(inode).map_or(Self::Special, |target| Self::Symlink(hash_of(target))),
        }
    }

    /// The digest of a state is the sum of these.
    pub(in crate::disk) fn digest(self, key: u64) -> u64 {
        let words = match self {
            Self::Missing => [key, 0, 0, 0],
            Self::Directory => [key, 1, 0, 0],
            Self::File { len, hash } => [key, 2, len, hash],
            Self::Symlink(hash) => [key, 3, 0, hash],
            Self::Special => [key, 4, 0, 0],
        };
        xxh3_64(words.map(u64::to_le_bytes).as_flattened())
    }
}

impl State {
    /// The indices of the files that are not as `expected`.
    pub fn other_than(&self, expected: &[FileState]) -> Vec<usize> {
        (0..expected.len()).filter(|index| expected[*index] != self.files[*index]).collect()
    }
}

impl States {
    pub(in crate::disk) const fn new(scope: Scope) -> Self {
        Self { scope, has_times: false, files: BTreeMap::new(), view: None }
    }

    /// Must follow each change of the disk, with the file that the program has changed.
    pub(in crate::disk) fn invalidate(&mut self, file: Option<InodeId>) {
        self.view = None;
        if let Some(inode) = file {
            self.files.remove(&inode);
        }
    }

    pub(in crate::disk) fn plans(&mut self, disk: &Disk, reach: Reach) -> Vec<Plan> {
        let view = self.take_view(disk, Plan::KEEPS_ALL);
        disk.plans(self.view.insert(view).entries.iter().filter_map(|(_, inode)| *inode), reach)
    }

    pub(in crate::disk) fn after(&mut self, disk: &Disk, plan: Plan) -> State {
        let mut view = self.take_view(disk, plan);
        let mut state = view.uniform.remove(&plan.fate).unwrap_or_else(|| {
            let files: Vec<_> =
                view.entries.iter().map(|(_, inode)| self.file(disk, &view, *inode, plan.fate)).collect();
            let digests = files.iter().zip(&view.entries).map(|(file, (key, _))| file.digest(*key));
            State { digest: digests.fold(0, u64::wrapping_add), files }
        });
        view.uniform.insert(plan.fate, state.clone());
        if let Some((inode, fate)) = plan.exception {
            for (file, (key, _)) in
                state.files.iter_mut().zip(&view.entries).filter(|(_, entry)| entry.1 == Some(inode))
            {
                let before = std::mem::replace(file, self.file(disk, &view, Some(inode), fate));
                state.digest = state.digest.wrapping_sub(before.digest(*key)).wrapping_add(file.digest(*key));
            }
        }
        self.view = Some(view);
        state
    }

    fn take_view(&mut self, disk: &Disk, plan: Plan) -> View {
        let losses = (plan.lost_records, plan.loses_times, plan.lost_directory);
        self.view.take().filter(|view| view.losses == losses).unwrap_or_else(|| {
            let copy = plan.loses_metadata().then(|| disk.rolled_back(plan));
            let tree = copy.as_ref().map_or(&disk.tree, |(tree, _)| tree);
            let time = |inode| if self.has_times { time_key_of(tree, inode) } else { 0 };
            let entry = |path: &Path, inode| (key_of(tree, path, inode) ^ time(inode), inode);
            let entries = match &self.scope {
                Scope::Within(area) => {
                    area.entries(tree).iter().map(|(path, inode)| entry(path, Some(*inode))).collect()
                }
                Scope::Paths(paths) => paths.iter().map(|path| entry(path, tree.peek(path))).collect(),
            };
            View { losses, copy, entries, uniform: BTreeMap::new() }
        })
    }

    fn file(&mut self, disk: &Disk, view: &View, inode: Option<InodeId>, fate: Fate) -> FileState {
        let tree = view.copy.as_ref().map_or(&disk.tree, |(tree, _)| tree);
        let compute = || FileState::of(tree, inode, fate, disk.journal.is_some());
        let is_rolled_back =
            |inode: &InodeId| view.copy.as_ref().is_some_and(|(_, changed)| changed.contains(inode));
        let Some(inode) = inode.filter(|it| tree.has_file(*it) && !is_rolled_back(it)) else {
            return compute();
        };
        let parts = tree.file(inode).contents.crash_parts();
        let stage = (parts.durable_len, parts.cached.len());
        let (known_stage, fates) = self.files.entry(inode).or_default();
        if std::mem::replace(known_stage, stage) != stage {
            fates.clear();
        }
        *fates.entry(fate).or_insert_with(compute)
    }
}

/// A hash of the path and the permissions of an entry.
pub(in crate::disk) fn key_of(tree: &Tree, path: &Path, inode: Option<InodeId>) -> u64 {
    let (mode, owner) = inode.map_or_default(|inode| tree.permissions(inode));
    hash_of(path)
        ^ u64::from(mode)
        ^ owner.map_or(0, |it| u64::from(it.user) << 12 ^ u64::from(it.group) << 32)
}

/// A hash of the modification time of a file. All times from writes count as one, or no two states would be equal.
pub(super) fn time_key_of(tree: &Tree, inode: Option<InodeId>) -> u64 {
    let modified = inode.filter(|it| tree.has_file(*it)).map(|it| tree.modified(it)).filter(|it| it.is_set);
    modified.map_or(0, |it| {
        let distance = it.time.duration_since(UNIX_EPOCH).unwrap_or_else(|earlier| earlier.duration());
        xxh3_64(&distance.as_nanos().to_le_bytes())
    })
}

pub(in crate::disk) fn hash_of(path: &Path) -> u64 {
    xxh3_64(path.as_os_str().as_encoded_bytes())
}
