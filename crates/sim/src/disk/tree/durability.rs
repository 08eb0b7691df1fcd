//! Decides which directory entries are durable. A sync visits only the names that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use super::change::{Change, Fate, fates};
use super::inode::Inode;
use super::{InodeId, Name, ROOT, Tree};

impl Tree {
    /// Makes the names in the directory durable. For a move into or out of the directory, both names become durable.
    pub(in crate::disk) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let synced = self.find(path)?;
        self.entries(synced)?;
        self.changes = self.apply_changes(|change| change.directories().any(|dir| dir == synced));
        self.sync_names(synced);
        self.forget_unused();
        Ok(())
    }

    /// Makes all changes durable.
    pub(in crate::disk) fn commit(&mut self) {
        self.changes.clear();
        while let Some((&(dir, _), _)) = self.durable_entries.first_key_value() {
            self.sync_names(dir);
        }
        self.forget_unused();
    }

    pub(super) fn add_change(&mut self, change: Change) {
        self.named_by_changes.extend(change.to.is_some().then_some(change.inode));
        self.changes.push(change);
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
        self.apply_changes(|_| is_kept());
        for ((dir, name), durable) in std::mem::take(&mut self.durable_entries) {
            let entries = self.entries_mut(dir);
            match durable {
                Some(inode) => entries.insert(name, inode),
                None => entries.remove(&name),
            };
        }
        let after = self.paths();
        let reached: BTreeSet<InodeId> = after.values().flat_map(|id| [*id, self.resolve(*id)]).collect();
        let is_open = |inode: &Inode| matches!(inode, Inode::File(file) if file.user_count > 0);
        self.inodes.retain(|id, inode| {
            *id == ROOT || reached.contains(id) || (self.keeps_open_files && is_open(inode))
        });
        self.index_names();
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
        self.durable_entry(name).is_some()
            || self.changes.iter().any(|change| change.to.as_ref() == Some(name))
    }

    /// Makes the current entries of a directory its durable ones.
    pub(super) fn sync_names(&mut self, dir: InodeId) {
        let changed = self.durable_entries.range((dir, OsString::new())..(dir + 1, OsString::new()));
        let names: Vec<Name> = changed.map(|(name, _)| name.clone()).collect();
        for name in &names {
            self.set_durable_entry(name, self.entry(name));
        }
        for name in &names {
            self.durable_entries.remove(name);
        }
    }

    /// Makes the chosen changes durable, with those that they need. Returns the changes that a power cut may still apply.
    fn apply_changes(&mut self, is_chosen: impl FnMut(&Change) -> bool) -> Vec<Change> {
        let mut changes = std::mem::take(&mut self.changes);
        let chosen: Vec<bool> = changes.iter().map(is_chosen).collect();
        let mut fates = fates(&changes, &chosen, |inode| self.durable_dir(inode)).into_iter();
        changes.retain(|change| {
            let fate = fates.next();
            if fate == Some(Fate::Applied) {
                self.make_durable(change);
            }
            fate == Some(Fate::Skipped)
        });
        changes
    }

    fn make_durable(&mut self, change: &Change) {
        if let Some(to) = &change.to {
            self.set_durable_entry(to, Some(change.inode));
        } else if let Some(from) = &change.from
            && self.durable_entry(from) == Some(change.inode)
        {
            self.set_durable_entry(from, None);
        }
    }

    /// The directory in which the inode has its durable name.
    pub(super) fn durable_dir(&self, inode: InodeId) -> Option<InodeId> {
        Some(self.inodes.get(&inode)?.stat().durable_name.as_ref()?.0)
    }

    fn durable_entry(&self, name: &Name) -> Option<InodeId> {
        self.durable_entries.get(name).copied().unwrap_or_else(|| self.entry(name))
    }

    fn entry(&self, (dir, name): &Name) -> Option<InodeId> {
        self.entries(*dir).ok()?.get(name).copied()
    }

    /// An inode has one durable name, so it loses its earlier one.
    fn set_durable_entry(&mut self, name: &Name, inode: Option<InodeId>) {
        let before = self.durable_entry(name);
        if before == inode {
            return;
        }
        if let Some(replaced) = before {
            self.stat_mut(replaced).durable_name = None;
        }
        if let Some(earlier) = inode.and_then(|inode| self.stat_mut(inode).durable_name.replace(name.clone()))
        {
            self.durable_entries.insert(earlier, None);
        }
        self.durable_entries.insert(name.clone(), inode);
    }
}
