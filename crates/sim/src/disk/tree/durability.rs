//! Decides which directory entries are durable, and frees the inodes that no power cut can bring back.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::inode::{Entries, FileInode, Inode, Kind};
use super::{InodeId, Name, ROOT, Tree};

/// A change of names. A power cut can keep or lose each change separately.
#[derive(Clone, Debug)]
pub(super) struct Change {
    inode: InodeId,
    /// The name that the file or directory lost.
    from: Option<Name>,
    /// The name that it got.
    to: Option<Name>,
    /// The number that the two halves of an exchange share.
    exchange: Option<u64>,
}

impl Change {
    pub(super) const fn new(inode: InodeId, from: Option<Name>, to: Option<Name>) -> Self {
        Self { inode, from, to, exchange: None }
    }

    /// One half of exchange number `exchange`. The two halves must be adjacent.
    pub(super) const fn half(inode: InodeId, from: Name, to: Name, exchange: u64) -> Self {
        Self { inode, from: Some(from), to: Some(to), exchange: Some(exchange) }
    }

    /// Whether this change replaces the effect of `earlier`.
    fn supersedes(&self, earlier: &Self) -> bool {
        earlier.inode == self.inode || (self.to.is_some() && earlier.to == self.to)
    }

    fn is_other_half_of(&self, other: &Self) -> bool {
        self.exchange.is_some() && self.exchange == other.exchange
    }

    /// The directories whose entries it changes.
    fn directories(&self) -> impl DoubleEndedIterator<Item = InodeId> {
        self.from.iter().chain(&self.to).map(|(dir, _)| *dir)
    }

    /// Whether the change adds a name to `dir`.
    fn is_to(&self, dir: InodeId) -> bool {
        self.to.as_ref().is_some_and(|(to, _)| *to == dir)
    }
}

impl Tree {
    /// Makes the names in the directory durable. For a move into or out of the directory, both names become durable.
    pub(in crate::disk) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let synced = self.find(path)?;
        self.entries(synced)?;
        let changes = std::mem::take(&mut self.changes);
        let is_synced = changes.iter().map(|change| change.directories().any(|dir| dir == synced)).collect();
        let named = self.durable_dirs();
        for (change, is_synced) in with_dependencies(changes, is_synced, &named) {
            if is_synced {
                // A synced change supersedes earlier changes of the same file or name. Otherwise a power cut could
                // still apply those.
                self.changes.retain(|earlier| !change.supersedes(earlier));
                self.make_durable(&change);
            } else {
                self.changes.push(change);
            }
        }
        if let Some(Inode::Dir { entries, durable, .. }) = self.inodes.get_mut(&synced) {
            durable.clone_from(entries);
        }
        if self.has_removed_dirs {
            self.forget_removed_dirs();
        }
        self.forget_unused();
        Ok(())
    }

    /// Makes all changes durable.
    pub(in crate::disk) fn commit(&mut self) {
        if self.changes.is_empty() {
            return;
        }
        self.changes.clear();
        for inode in self.inodes.values_mut() {
            if let Inode::Dir { entries, durable, .. } = inode {
                durable.clone_from(entries);
            }
        }
        self.forget_removed_dirs();
        self.forget_unused();
    }

    /// Number of changes that are not durable.
    pub(in crate::disk) fn change_count(&self) -> usize {
        self.changes.len()
    }

    /// Number of those changes, up to the last one that added, moved or removed an entry of `inode`.
    pub(in crate::disk) fn change_count_until_entry(&self, inode: InodeId) -> usize {
        self.changes
            .iter()
            .rposition(|change| self.resolve(change.inode) == inode)
            .map_or(0, |index| index + 1)
    }

    /// Number of those changes, up to the creation of `inode`.
    pub(in crate::disk) fn change_count_until_creation(&self, inode: InodeId) -> usize {
        let is_creation = |change: &Change| change.inode == inode && change.from.is_none();
        self.changes.iter().position(is_creation).map_or(0, |index| index + 1)
    }

    /// Applies a power cut. `is_kept` decides for each change that was not durable, oldest first. Returns the paths
    /// that were lost or came back, or that lead to another file now.
    pub(in crate::disk) fn crash(&mut self, mut is_kept: impl FnMut() -> bool) -> Vec<PathBuf> {
        let before = self.paths();
        let changes = std::mem::take(&mut self.changes);
        let kept = changes.iter().map(|_| is_kept()).collect();
        let named = self.durable_dirs();
        for (change, is_kept) in with_dependencies(changes, kept, &named) {
            if is_kept {
                self.make_durable(&change);
            }
        }
        for inode in self.inodes.values_mut() {
            if let Inode::Dir { entries, durable, .. } = inode {
                entries.clone_from(durable);
            }
        }
        let after = self.paths();
        let reached: BTreeSet<InodeId> = after.values().flat_map(|id| [*id, self.resolve(*id)]).collect();
        let is_open = |inode: &Inode| matches!(inode, Inode::File(file) if file.user_count > 0);
        self.inodes.retain(|id, inode| {
            *id == ROOT || reached.contains(id) || (self.keeps_open_files && is_open(inode))
        });
        self.has_removed_dirs = false;
        self.count_links();
        self.numbers.keep_only(self.inodes.keys().copied());
        if !self.keeps_open_files {
            self.release_all();
        }
        let differs = |(path, inode): &(&PathBuf, &InodeId), other: &BTreeMap<PathBuf, InodeId>| {
            other.get(*path) != Some(*inode)
        };
        let lost = before.iter().filter(|entry| differs(entry, &after)).map(|(path, _)| path.clone());
        let back = after.iter().filter(|entry| differs(entry, &before)).map(|(path, _)| path.clone());
        let mut others: Vec<PathBuf> = lost.chain(back).collect();
        others.sort();
        others.dedup();
        others
    }

    /// The directories of the changes that are not durable, oldest first, and with repetitions.
    pub(in crate::disk) fn changed_directories(&self) -> impl DoubleEndedIterator<Item = InodeId> {
        self.changes.iter().flat_map(Change::directories)
    }

    /// Applies a power cut that loses the changes of this directory, apart from those that a change of another one needs.
    pub(in crate::disk) fn lose_entries_of(&mut self, lost: InodeId) {
        let is_kept = |change: &Change| change.directories().all(|dir| dir != lost);
        let mut kept = self.changes.iter().map(is_kept).collect::<Vec<_>>().into_iter();
        self.crash(|| kept.next() == Some(true));
    }

    /// Whether a power cut could leave an entry with this name.
    pub(super) fn may_reappear(&self, name: &Name) -> bool {
        matches!(&self.inodes[&name.0], Inode::Dir { durable, .. } if durable.contains_key(&name.1))
            || self.changes.iter().any(|change| change.to.as_ref() == Some(name))
    }

    /// The files and directories with a durable name, each with the directory of this name.
    fn durable_dirs(&self) -> BTreeMap<InodeId, InodeId> {
        let mut dirs = BTreeMap::new();
        for (dir, inode) in &self.inodes {
            if let Inode::Dir { durable, .. } = inode {
                dirs.extend(durable.values().map(|named| (*named, *dir)));
            }
        }
        dirs
    }

    fn count_links(&mut self) {
        self.inodes.values_mut().for_each(Inode::clear_links);
        self.stat_mut(ROOT).links += 1;
        let directories = self.inodes.keys().filter_map(|id| Some((*id, self.entries(*id).ok()?)));
        let entries = directories.flat_map(|(id, entries)| entries.values().map(move |inode| (id, *inode)));
        for (directory, inode) in entries.collect::<Vec<_>>() {
            self.count_link(directory, inode, 1);
        }
    }

    fn make_durable(&mut self, change: &Change) {
        let inode = change.inode;
        if let Some((dir, name)) = &change.to {
            // A file has one name, so all its earlier names are removed.
            for other in self.inodes.values_mut() {
                if let Inode::Dir { durable, .. } = other {
                    durable.retain(|_, named| *named != inode);
                }
            }
            self.durable_mut(*dir).insert(name.clone(), inode);
        } else if let Some((dir, name)) = &change.from {
            let durable = self.durable_mut(*dir);
            if durable.get(name) == Some(&inode) {
                durable.remove(name);
            }
        }
    }

    /// Removes the file if nothing uses it, and it has no name now and cannot get one back in a power cut.
    pub(super) fn forget_if_unused(&mut self, inode: Option<InodeId>) {
        let Some(inode) = inode else { return };
        let is_unused = matches!(self.inodes.get(&inode), Some(Inode::File(file)) if file.user_count == 0);
        if !is_unused || self.inodes[&inode].stat().links > 0 {
            return;
        }
        if matches!(self.file(inode).kind, Kind::Regular) {
            self.numbers.release(inode);
        }
        let is_named = |entries: &Entries| entries.values().any(|named| *named == inode);
        let has_name = self.inodes.values().any(|other| match other {
            Inode::Dir { entries, durable, .. } => is_named(entries) || is_named(durable),
            Inode::File(file) => file.original() == Some(inode),
        });
        let may_get_name = self.changes.iter().any(|change| change.inode == inode && change.to.is_some());
        if !has_name && !may_get_name {
            let original = self.file(inode).original();
            self.inodes.remove(&inode);
            self.changes.retain(|change| change.inode != inode);
            self.forget_if_unused(original);
        }
    }

    /// Removes directories that have no name now and cannot get one back in a power cut, and the changes of names in
    /// them.
    fn forget_removed_dirs(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        let mut to_visit = vec![ROOT];
        while let Some(dir) = to_visit.pop() {
            let Some(Inode::Dir { entries, durable, .. }) = self.inodes.get(&dir) else { continue };
            let moved_here = self.changes.iter().filter(|change| change.is_to(dir));
            let inodes = entries.values().chain(durable.values()).copied();
            let inodes = inodes.chain(moved_here.map(|change| change.inode));
            to_visit.extend(inodes.filter(|inode| reached.insert(*inode)));
        }
        let is_kept = |name: &Name| reached.contains(&name.0);
        for change in &mut self.changes {
            change.from.take_if(|name| !is_kept(name));
            change.to.take_if(|name| !is_kept(name));
        }
        self.changes.retain(|change| change.from.is_some() || change.to.is_some());
        self.inodes.retain(|id, inode| matches!(inode, Inode::File(_)) || reached.contains(id));
        let is_removed = |change: &Change| {
            change.to.is_none() && matches!(self.inodes.get(&change.inode), Some(Inode::Dir { .. }))
        };
        self.has_removed_dirs = self.changes.iter().any(is_removed);
    }

    /// Does the same as [`Self::forget_if_unused`] for all files, but looks at each name only once.
    pub(super) fn forget_unused(&mut self) {
        let renamed = self.changes.iter().filter(|change| change.to.is_some()).map(|change| change.inode);
        let mut named: BTreeSet<InodeId> = renamed.collect();
        for inode in self.inodes.values() {
            if let Inode::Dir { entries, durable, .. } = inode {
                named.extend(entries.values().chain(durable.values()));
            }
        }
        let aliases = self.files().filter_map(|(id, file)| file.original().filter(|_| named.contains(&id)));
        named.extend(aliases.collect::<Vec<_>>());
        let is_unused = |(id, file): &(InodeId, &FileInode)| file.user_count == 0 && !named.contains(id);
        let unused: BTreeSet<InodeId> = self.files().filter(is_unused).map(|(id, _)| id).collect();
        if !unused.is_empty() {
            self.inodes.retain(|id, _| !unused.contains(id));
            self.changes.retain(|change| !unused.contains(&change.inode));
        }
    }
}

/// Returns each change with whether it takes effect. A change takes effect if it is chosen, or if a chosen one needs
/// it. A change that reuses a name needs the earlier change that freed the name. Otherwise the file that had this name
/// before would be lost. For the same reason, the removal of a directory needs all earlier changes that emptied it.
/// Each half of an exchange needs the other, and a change that supersedes one half needs both.
///
/// The files and directories in `named` have durable names, and must keep one. So a rename of one of them needs the
/// creation of the directory that it is moved to, and of the directories around that one.
fn with_dependencies(
    changes: Vec<Change>,
    mut chosen: Vec<bool>,
    named: &BTreeMap<InodeId, InodeId>,
) -> impl Iterator<Item = (Change, bool)> + use<> {
    let is_rename = |change: &Change| change.from.is_some() && named.contains_key(&change.inode);
    let mut needs_dir: Vec<bool> = changes.iter().map(is_rename).collect();
    for at in (0..changes.len()).rev() {
        if at > 0 && changes[at].is_other_half_of(&changes[at - 1]) {
            chosen[at] |= chosen[at - 1];
        }
        if chosen[at] {
            let change = &changes[at];
            let around = if needs_dir[at] { dirs_around(change, named) } else { Vec::new() };
            for earlier in 0..at {
                let left = changes[earlier].from.as_ref();
                chosen[earlier] |= match &change.to {
                    Some(name) => left == Some(name),
                    None => left.is_some_and(|(dir, _)| *dir == change.inode),
                };
                chosen[earlier] |= changes[earlier].exchange.is_some()
                    && (change.is_other_half_of(&changes[earlier]) || change.supersedes(&changes[earlier]));
                if left.is_none() && around.contains(&changes[earlier].inode) {
                    (chosen[earlier], needs_dir[earlier]) = (true, true);
                }
            }
        }
    }
    changes.into_iter().zip(chosen)
}

/// The directory in which `change` adds a name, and the directories around it, up to one without a durable name.
fn dirs_around(change: &Change, named: &BTreeMap<InodeId, InodeId>) -> Vec<InodeId> {
    let mut around = Vec::new();
    let mut next = change.to.as_ref().map(|(dir, _)| *dir);
    while let Some(dir) = next.filter(|dir| !around.contains(dir)) {
        around.push(dir);
        next = named.get(&dir).copied();
    }
    around
}
