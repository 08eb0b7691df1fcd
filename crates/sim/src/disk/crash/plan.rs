//! Enumerates power cuts, so that a search needs no lucky seed.
//!
//! The loss of each write at each later point would give quadratically many states. So a point loses only recent
//! writes alone. An older one is lost at its last chance: before the sync of its file, or at the end.
//!
//! Replay lines select a plan by its index, so the order must not change, and new kinds of plans come last.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::states::{Area, Scope, States};
use super::{CrashKind, Survivor};
use crate::disk::contents::{Contents, Fate};
use crate::disk::operation::Request;
use crate::disk::tree::{InodeId, Tree};
use crate::disk::{Disk, Disks};
use crate::kernel::{Kernel, NodeId};

/// The outcome of one power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Plan {
    /// Number of the last changes of metadata that are lost.
    pub(in crate::disk) lost_records: usize,
    /// Whether the modification times are lost that follow the last surviving change.
    pub(in crate::disk) loses_times: bool,
    /// The fate of all files but the exception.
    pub(super) fate: Fate,
    pub(super) exception: Option<(InodeId, Fate)>,
    /// A directory that loses all its unsynced entries, on a disk without a journal.
    pub(in crate::disk) lost_directory: Option<InodeId>,
}

/// The unsynced changes that the plans of one point lose alone.
#[derive(Clone, Copy, Debug)]
pub struct Reach {
    /// Number of the dirty files, or directories, that were used last.
    pub(in crate::disk) files: usize,
    /// Number of the last writes to each.
    pub(in crate::disk) writes: usize,
    /// Number of the last changes of metadata. Unless it is 0, one more plan loses all of them.
    pub(in crate::disk) records: usize,
    /// A file or a directory to which the first two limits do not apply.
    pub(in crate::disk) whole_file: Option<InodeId>,
}

impl Reach {
    /// For most points.
    pub const RECENT: Self = Self { files: 4, writes: 4, records: 4, whole_file: None };
    /// For the last point.
    pub(in crate::disk) const ALL: Self =
        Self { files: usize::MAX, writes: usize::MAX, records: 64, whole_file: None };

    pub(in crate::disk) const fn before_sync(file: Option<InodeId>) -> Self {
        Self { whole_file: file, records: Self::ALL.records, ..Self::RECENT }
    }
}

impl Plan {
    /// The files are as after a kill.
    pub const KEEPS_ALL: Self =
        Self { lost_records: 0, loses_times: false, fate: Fate::Kept, exception: None, lost_directory: None };

    /// Whether directory entries, modes, times or lengths are rolled back.
    pub const fn loses_metadata(self) -> bool {
        self.lost_records > 0 || self.loses_times || self.lost_directory.is_some()
    }

    /// Makes the surviving data of each file durable, and drops the rest.
    pub(super) fn apply_to_data(self, tree: &mut Tree, is_ext4: bool) {
        for inode in tree.files().map(|(inode, _)| inode).collect::<Vec<_>>() {
            let contents = &mut tree.file_mut(inode).contents;
            let (left, extents) = Survivor::planned(contents, self.fate_of(inode), is_ext4);
            contents.lose_extents(&extents);
            contents.after_crash(left.len, left.is_cut_lost, left.sectors);
        }
    }

    pub(super) fn fate_of(self, inode: InodeId) -> Fate {
        self.exception.filter(|(other, _)| *other == inode).map_or(self.fate, |(_, fate)| fate)
    }
}

impl Survivor {
    /// Also returns the pages that have a written extent.
    pub(super) fn planned(contents: &Contents, fate: Fate, is_ext4: bool) -> (Self, BTreeSet<u64>) {
        let (len, kept) = contents.surviving(fate, is_ext4);
        let kept: BTreeMap<_, _> = kept.into_iter().map(|cached| (cached.sector, &cached.bytes)).collect();
        let on_disk = |sector: &u64| {
            (*sector, kept.get(sector).map_or_else(|| contents.on_medium(*sector), |it| (*it).clone()))
        };
        let sectors = contents.crash_parts().cached.keys().map(on_disk).collect();
        (
            Self { len, is_cut_lost: false, sectors },
            kept.keys().map(|sector| contents.page_of(*sector)).collect(),
        )
    }
}

impl Disk {
    /// The plans that lose data of `files`, or metadata. Smaller losses come first. Several can leave the same state.
    pub(super) fn plans(&self, files: impl Iterator<Item = InodeId>, reach: Reach) -> Vec<Plan> {
        let is_dirty =
            |inode: &InodeId| self.tree.has_file(*inode) && self.tree.file(*inode).contents.is_dirty();
        let mut dirty: Vec<InodeId> = files.filter(is_dirty).collect();
        dirty.sort_by_cached_key(|inode| Reverse((self.tree.file(*inode).busy_until, *inode)));
        dirty.dedup();
        let mut plans = vec![Plan::KEEPS_ALL];
        for (age, &inode) in dirty.iter().enumerate() {
            let is_whole = reach.whole_file == Some(inode);
            if is_whole || age < reach.files {
                let write_count = if is_whole { usize::MAX } else { reach.writes };
                let fates = self.tree.file(inode).contents.fates(self.journal.is_some(), write_count);
                plans.extend(
                    fates.into_iter().map(|fate| Plan { exception: Some((inode, fate)), ..Plan::KEEPS_ALL }),
                );
            }
        }
        if let [latest, _, ..] = dirty[..] {
            plans.extend([Fate::OnlyLength, Fate::Lost].map(|fate| Plan { fate, ..Plan::KEEPS_ALL }));
            plans.push(Plan { fate: Fate::Lost, exception: Some((latest, Fate::Kept)), ..Plan::KEEPS_ALL });
        }
        let count = if reach.records == 0 { 0 } else { self.unsynced_record_count() };
        for lost_records in (1..=count).filter(|lost| *lost <= reach.records || *lost == count) {
            plans.extend([Fate::Kept, Fate::OnlyLength, Fate::Lost].map(|fate| Plan {
                lost_records,
                fate,
                ..Plan::KEEPS_ALL
            }));
        }
        let is_whole = |inode: &InodeId| reach.whole_file == Some(*inode) || reach.writes == usize::MAX;
        for inode in dirty.into_iter().filter(|inode| self.journal.is_some() && is_whole(inode)) {
            let fates = self.tree.file(inode).contents.further_page_losses().into_iter();
            plans.extend(fates.map(|fate| Plan { exception: Some((inode, fate)), ..Plan::KEEPS_ALL }));
        }
        if reach.records > 0 && self.has_unsynced_time() {
            plans.push(Plan { loses_times: true, ..Plan::KEEPS_ALL });
        }
        plans
    }

    /// The plans in which one directory loses its unsynced entries, and all else survives. Only `top` and the directories
    /// below it take part.
    pub(super) fn directory_plans(&self, area: &Area, reach: Reach) -> Vec<Plan> {
        let inside = area.entries(&self.tree).into_iter().map(|(_, inode)| inode);
        let tops = area.trees.keys().filter(|top| area.contains(top)).filter_map(|top| self.tree.peek(top));
        let mut unseen: BTreeSet<InodeId> = inside.chain(tops).collect();
        let changed = self.tree.changed_directories().rev().filter(|inode| unseen.remove(inode));
        let chosen =
            changed.enumerate().filter(|(age, inode)| *age < reach.files || reach.whole_file == Some(*inode));
        let plans = chosen.map(|(_, inode)| Plan { lost_directory: Some(inode), ..Plan::KEEPS_ALL });
        [Plan::KEEPS_ALL].into_iter().chain(plans).collect()
    }

    /// A copy of the files after this power cut.
    pub(in crate::disk) fn tree_after(&self, plan: Plan) -> Tree {
        let (mut tree, _) = self.rolled_back(plan);
        plan.apply_to_data(&mut tree, self.journal.is_some());
        tree
    }
}

impl Disks {
    /// Lets the node's next crash leave the different state with this index, or else the last one. Returns their number.
    pub(crate) fn plan_next_crash<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: NodeId,
        index: usize,
        is_last_point: bool,
    ) -> usize {
        let sync = self
            .operations
            .in_flight(node)
            .find(|it| matches!(it.request, Request::Sync { .. } | Request::SyncDir { .. }));
        let reach = match sync {
            _ if is_last_point => Reach::ALL,
            Some(sync) => Reach::before_sync(sync.inode),
            None => Reach::RECENT,
        };
        let disk = &mut self.nodes[node.0 as usize];
        disk.catch_up(kernel, &mut self.corruption);
        let (mut states, mut seen) =
            (States::new(Scope::Within(Area::below(Path::new("")))), BTreeSet::new());
        let mut plans = states.plans(disk, reach);
        plans.retain(|plan| seen.insert(states.after(disk, *plan).digest));
        disk.next_crash = Some(CrashKind::Planned(plans[index.min(plans.len() - 1)]));
        plans.len()
    }
}
