//! The inode numbers that programs see. ext4 gives a new file the lowest free one, so that of a removed file comes back.

use std::collections::{BTreeMap, BTreeSet};

use super::InodeId;

/// An inode has the number after its id, unless it has reused another one. Only regular files do that.
#[derive(Clone, Debug, Default)]
pub(in crate::disk) struct Numbers {
    pub(in crate::disk) are_reused: bool,
    reused: BTreeMap<InodeId, u64>,
    /// Files without a name or a user. A power cut may still bring them back.
    released: BTreeSet<InodeId>,
    free: BTreeSet<u64>,
}

impl Numbers {
    /// The numbers of another tree, with the same rule.
    pub(super) fn unused(&self) -> Self {
        Self { are_reused: self.are_reused, ..Self::default() }
    }

    pub(super) fn of(&self, inode: InodeId) -> u64 {
        // 0 is not a valid inode number.
        self.reused.get(&inode).copied().unwrap_or_else(|| u64::from(inode) + 1)
    }

    pub(super) fn assign(&mut self, inode: InodeId) {
        self.reused.extend(self.free.pop_first().map(|number| (inode, number)));
    }

    pub(super) fn release(&mut self, inode: InodeId) {
        if self.are_reused && self.released.insert(inode) {
            self.free.insert(self.of(inode));
        }
    }

    /// Applies a power cut that `survivors` have outlived, oldest first. If two have one number, the older keeps it.
    pub(super) fn keep_only(&mut self, survivors: impl Iterator<Item = InodeId>) {
        let before = std::mem::replace(self, self.unused());
        if !self.are_reused {
            return;
        }
        let mut taken = BTreeSet::new();
        for inode in survivors {
            if taken.insert(before.of(inode)) {
                self.reused.extend(before.reused.get(&inode).map(|number| (inode, *number)));
            }
        }
    }
}
