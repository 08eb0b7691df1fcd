//! Changes of names, and the dependencies between them.

use std::collections::BTreeSet;

use super::{InodeId, Name};

/// A change of names. A power cut can keep or lose each change separately.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) inode: InodeId,
    /// The name that the file or directory lost.
    pub(super) from: Option<Name>,
    /// The name that it got.
    pub(super) to: Option<Name>,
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

    fn is_other_half_of(&self, other: &Self) -> bool {
        self.exchange.is_some() && self.exchange == other.exchange
    }

    /// The directories whose entries it changes.
    pub(super) fn directories(&self) -> impl DoubleEndedIterator<Item = InodeId> {
        self.from.iter().chain(&self.to).map(|(dir, _)| *dir)
    }
}

/// The effect of a sync or a power cut on a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Applied,
    /// A later change of the same file or name is applied, so this one must never be.
    Superseded,
    Skipped,
}

/// The fate of each change. A change is applied if it is chosen, or if an applied one needs it.
///
/// A change that reuses a name needs the earlier change that freed the name. Otherwise the file that had this name
/// before would be lost. For the same reason, the removal of a directory needs all earlier changes that emptied it.
/// Each half of an exchange needs the other, and a change that supersedes one half needs both.
///
/// `durable_dir` returns the directory of an inode's durable name. Such an inode must keep a durable name. So its
/// rename needs the creation of the directory that it is moved to, and of the directories around that one.
pub(super) fn fates(
    changes: &[Change],
    chosen: &[bool],
    durable_dir: impl Fn(InodeId) -> Option<InodeId>,
) -> Vec<Fate> {
    let mut later = Applied::default();
    let mut fates = vec![Fate::Skipped; changes.len()];
    for (at, change) in changes.iter().enumerate().rev() {
        let is_wanted = |index: usize| chosen[index] || later.needs(&changes[index]);
        if is_wanted(at) || (at > 0 && change.is_other_half_of(&changes[at - 1]) && is_wanted(at - 1)) {
            fates[at] = Fate::Applied;
            later.add(change, &durable_dir);
        } else if later.supersedes(change) {
            fates[at] = Fate::Superseded;
        }
    }
    fates
}

/// The effects of applied changes on earlier ones.
#[derive(Default)]
struct Applied<'a> {
    inodes: BTreeSet<InodeId>,
    added_names: BTreeSet<&'a Name>,
    removed_inodes: BTreeSet<InodeId>,
    needed_dirs: BTreeSet<InodeId>,
    /// The exchange of the earliest applied change.
    exchange: Option<u64>,
}

impl<'a> Applied<'a> {
    fn add(&mut self, change: &'a Change, durable_dir: impl Fn(InodeId) -> Option<InodeId>) {
        self.inodes.insert(change.inode);
        self.exchange = change.exchange;
        let Some(to) = &change.to else {
            self.removed_inodes.insert(change.inode);
            return;
        };
        self.added_names.insert(to);
        let must_be_reachable = match change.from {
            Some(_) => durable_dir(change.inode).is_some(),
            None => self.needed_dirs.contains(&change.inode),
        };
        let mut next = must_be_reachable.then_some(to.0);
        while let Some(dir) = next.filter(|dir| self.needed_dirs.insert(*dir)) {
            next = durable_dir(dir);
        }
    }

    fn supersedes(&self, earlier: &Change) -> bool {
        self.inodes.contains(&earlier.inode)
            || earlier.to.as_ref().is_some_and(|to| self.added_names.contains(to))
    }

    fn needs(&self, earlier: &Change) -> bool {
        let Some(from) = &earlier.from else { return self.needed_dirs.contains(&earlier.inode) };
        self.added_names.contains(from)
            || self.removed_inodes.contains(&from.0)
            || (earlier.exchange.is_some() && (earlier.exchange == self.exchange || self.supersedes(earlier)))
    }
}
