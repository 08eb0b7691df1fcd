//! Counts the references to inodes, and frees the inodes that no power cut can bring back.

use std::collections::{BTreeMap, BTreeSet};

use super::inode::{Inode, Kind};
use super::{InodeId, ROOT, Tree};

impl Tree {
    /// Sets the counts and the durable names of all inodes, in a tree whose entries are all durable.
    pub(super) fn index_names(&mut self) {
        assert!(self.changes.is_empty() && self.durable_entries.is_empty(), "all entries must be durable");
        self.named_by_changes.clear();
        let mut names = Vec::new();
        let mut originals = Vec::new();
        for (id, inode) in &mut self.inodes {
            inode.clear_names();
            match inode {
                Inode::Dir { entries, .. } => {
                    names.extend(entries.iter().map(|(name, named)| ((*id, name.clone()), *named)));
                }
                Inode::File(file) => originals.extend(file.original()),
            }
        }
        self.stat_mut(ROOT).links += 1;
        for (name, inode) in names {
            self.count_link(name.0, inode, 1);
            self.stat_mut(inode).durable_name = Some(name);
        }
        for original in originals {
            self.count_reference(original, 1);
        }
        let unreferenced = self.inodes.iter().filter(|(id, it)| **id != ROOT && it.stat().references == 0);
        self.unreferenced = unreferenced.map(|(id, _)| *id).collect();
    }

    /// Changes the counts for an entry of `directory`. The `..` of a subdirectory is a link, too.
    pub(super) fn count_link(&mut self, directory: InodeId, inode: InodeId, change: i32) {
        for id in
            [Some(self.resolve(inode)), self.is_directory(inode).then_some(directory)].into_iter().flatten()
        {
            let links = &mut self.stat_mut(id).links;
            *links = links.checked_add_signed(change.into()).expect("each entry must be counted as a link");
        }
        self.count_reference(inode, change);
    }

    pub(super) fn count_reference(&mut self, inode: InodeId, change: i32) {
        let references = &mut self.stat_mut(inode).references;
        *references = references.checked_add_signed(change).expect("each reference must be counted");
        if *references == 0 {
            self.unreferenced.insert(inode);
        } else {
            self.unreferenced.remove(&inode);
        }
    }

    /// Removes the file if nothing uses it, and it has no name now and cannot get one back in a power cut.
    pub(super) fn forget_if_unused(&mut self, inode: Option<InodeId>) {
        let Some(inode) = inode else { return };
        let is_closed = matches!(self.inodes.get(&inode), Some(Inode::File(file)) if file.user_count == 0);
        if !is_closed || self.inodes[&inode].stat().links > 0 {
            return;
        }
        if matches!(self.file(inode).kind, Kind::Regular) {
            self.numbers.release(inode);
        }
        if self.is_unused_file(inode) {
            let original = self.remove_file(inode);
            self.changes.retain(|change| change.inode != inode);
            self.forget_if_unused(original);
        }
    }

    /// Removes all files and directories that nothing uses, and that no power cut can give a name.
    pub(super) fn forget_unused(&mut self) {
        self.forget_removed_dirs();
        let naming = self.changes.iter().filter(|change| change.to.is_some());
        self.named_by_changes = naming.map(|change| change.inode).collect();
        let mut candidates: Vec<_> = self.unreferenced.iter().copied().collect();
        while let Some(inode) = candidates.pop() {
            if self.is_unused_file(inode) {
                candidates.extend(self.remove_file(inode));
            }
        }
        self.changes.retain(|change| self.inodes.contains_key(&change.inode));
    }

    fn is_unused_file(&self, inode: InodeId) -> bool {
        matches!(self.inodes.get(&inode), Some(Inode::File(file)) if file.user_count == 0)
            && self.unreferenced.contains(&inode)
            && self.durable_dir(inode).is_none()
            && !self.named_by_changes.contains(&inode)
    }

    /// Returns the original, if the file was a hard link.
    fn remove_file(&mut self, inode: InodeId) -> Option<InodeId> {
        let original = self.file(inode).original();
        self.inodes.remove(&inode);
        self.unreferenced.remove(&inode);
        original.inspect(|original| self.count_reference(*original, -1))
    }

    /// Removes directories that have no name now and cannot get one back in a power cut, and the changes of names in
    /// them.
    fn forget_removed_dirs(&mut self) {
        let mut lost: BTreeSet<InodeId> =
            self.unreferenced.iter().copied().filter(|inode| self.is_directory(*inode)).collect();
        if lost.is_empty() {
            return;
        }
        // The removed directories that a power cut may put into each directory.
        let mut children = BTreeMap::<InodeId, Vec<InodeId>>::new();
        let durable = lost.iter().filter_map(|dir| Some((self.durable_dir(*dir)?, *dir)));
        let moved = self.changes.iter().filter_map(|change| Some((change.to.as_ref()?.0, change.inode)));
        for (parent, child) in durable.chain(moved).filter(|(_, child)| lost.contains(child)) {
            children.entry(parent).or_default().push(child);
        }
        let mut reached: Vec<_> = children.keys().copied().filter(|dir| !lost.contains(dir)).collect();
        while let Some(dir) = reached.pop() {
            reached.extend(children.remove(&dir).into_iter().flatten().filter(|child| lost.remove(child)));
        }
        for change in &mut self.changes {
            change.from.take_if(|name| lost.contains(&name.0));
            change.to.take_if(|name| lost.contains(&name.0));
        }
        self.changes.retain(|change| change.from.is_some() || change.to.is_some());
        // A removed directory is empty, so this takes the durable names in it.
        for dir in &lost {
            self.sync_names(*dir);
        }
        for dir in &lost {
            self.inodes.remove(dir);
            self.unreferenced.remove(dir);
        }
    }
}
