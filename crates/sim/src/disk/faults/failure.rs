//! The one failure of a server's disk that a run of a Compose file can have, and its repair.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::disk::choice_site::ChoiceSite;
use crate::disk::contents::Covered;
use crate::disk::fault_budget::CorruptionMap;
use crate::disk::tree::{InodeId, Tree};
use crate::disk::{Disk, DiskImage, Disks, FileId};
use crate::kernel::changes::FileClass;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::{Chance, ChoiceFamily};

#[derive(Debug, Default)]
pub(in crate::disk) enum Failure {
    #[default]
    None,
    /// A sync may fail. Each file has one chance, which grows with its dirty pages. So a checkpoint is as likely to fail
    /// as the log, which has a hundred syncs for each of those.
    SyncPending { is_certain: bool, passed: BTreeSet<InodeId> },
    /// `tail` is that of an append.
    SyncFailed { tail: Option<Tail> },
    /// The server has been restarted after a failed sync, and its file still ends with the lost bytes.
    LostTail(Tail),
    Full {
        until: SimTime,
        /// Whether the last free blocks are gone.
        is_exhausted: bool,
    },
    /// `original` is `None` if the program has overwritten the byte.
    Flipped { inode: InodeId, offset: u64, original: Option<[u8; 2]> },
    /// With the files that the disk had.
    Lost(Box<Tree>),
}

/// The end of a file, which a failed sync has lost. Linux keeps the length, so those bytes become zeros.
#[derive(Debug)]
pub(in crate::disk) struct Tail {
    inode: InodeId,
    range: Range<u64>,
}

impl Tail {
    fn is_in(&self, tree: &Tree) -> bool {
        tree.has_file(self.inode) && tree.file(self.inode).contents.len() == self.range.end
    }
}

impl Disks {
    /// Whether a failure of the node's disk has begun, and is not repaired.
    pub(crate) fn has_failed(&self, node: NodeId) -> bool {
        let disk = &self.nodes[node.0 as usize];
        match &disk.failure {
            Failure::None | Failure::SyncPending { .. } => false,
            Failure::LostTail(tail) => tail.is_in(&disk.tree),
            _ => true,
        }
    }

    /// Gives each file a new chance that its next sync fails.
    pub(crate) fn arm_sync_failure(&mut self, node: NodeId, is_certain: bool) {
        assert!(!self.has_failed(node), "a disk must have only one failure");
        self.nodes[node.0 as usize].failure = Failure::SyncPending { is_certain, passed: BTreeSet::new() };
    }

    pub(crate) fn disarm_sync_failure(&mut self, node: NodeId) {
        if !self.has_failed(node) {
            self.nodes[node.0 as usize].failure = Failure::None;
        }
    }

    pub(crate) fn fill(&mut self, node: NodeId, until: SimTime) {
        self.nodes[node.0 as usize].failure = Failure::Full { until, is_exhausted: false };
    }

    /// Prepares the wipe of the disk, so that it can be undone.
    pub(crate) fn prepare_loss(&mut self, node: NodeId) {
        let disk = &mut self.nodes[node.0 as usize];
        let mut copy = disk.tree.durable_copy(&disk.tree);
        copy.preloaded.clone_from(&disk.tree.preloaded);
        disk.failure = Failure::Lost(Box::new(copy));
    }

    /// Replaces the files of a node that is down with an earlier `copy`, as if they were created now. The repair brings back
    /// the files themselves, so that a server which detects copies accepts them.
    pub(crate) fn roll_back<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, copy: &DiskImage) {
        let disk = &mut self.nodes[node.0 as usize];
        disk.sync_all(kernel, &mut self.corruption, "the files are replaced with a copy");
        let mut tree = copy.tree.durable_copy(&disk.tree);
        let paths = tree.paths();
        tree.preloaded =
            disk.tree.preloaded.iter().filter(|path| paths.contains_key(*path)).cloned().collect();
        disk.failure = Failure::Lost(Box::new(std::mem::replace(&mut disk.tree, tree)));
        disk.reset_journal();
        disk.free_bytes_min = 0;
        kernel.faults.note_effect(node, Effect::OldDisk);
    }

    /// Flips a bit in a file that the node has written. It draws a class of files, a file, and a byte that is not zero.
    pub(crate) fn flip_bit<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) -> Option<()> {
        let disk = &mut self.nodes[node.0 as usize];
        disk.catch_up(kernel, &mut self.corruption);
        let site = ChoiceSite::BitRot.of(node);
        let mut draw = |count: usize| {
            usize::try_from(kernel.choices.seeded(ChoiceFamily::Disk, site, 0..count as u64)).unwrap_or(0)
        };
        let classes = disk.written_files();
        let files = classes.values().nth(draw(classes.len()))?;
        let inode = files[draw(files.len())];
        let contents = &disk.tree.file(inode).contents;
        let whole = 0..contents.len();
        let bytes = || {
            let parts = contents.data(&whole);
            parts.flat_map(|(start, bytes)| (start..).zip(bytes)).filter(|(_, byte)| *byte != 0)
        };
        let (offset, good) = bytes().nth(draw(bytes().count()))?;
        // A truncation must not look like the flip.
        let mask = 1_u8 << draw(8);
        let bad = good ^ if mask == good { mask.rotate_left(1) } else { mask };

        // Linux may write back a page and drop it at any time.
        disk.write_back(kernel, &mut self.corruption, inode, &Covered::ALL, kernel.now);
        disk.tree.file_mut(inode).contents.replace_byte(offset, [good, bad]);
        disk.log_fault(kernel, FaultFamily::BitRot, inode, &(offset..offset + 1));
        disk.failure = Failure::Flipped { inode, offset, original: Some([bad, good]) };
        Some(())
    }

    /// Drops the pages whose writeback has failed, as memory pressure would.
    pub(crate) fn evict_lost_pages(&mut self, node: NodeId) {
        let tree = &mut self.nodes[node.0 as usize].tree;
        for inode in tree.files().map(|(inode, _)| inode).collect::<Vec<_>>() {
            tree.file_mut(inode).contents.forget_lost();
        }
    }

    /// Undoes the failure, as far as an operator could, and returns the words for that. The node must be down.
    ///
    /// A disk stays full for its time. A lost tail stays until the second repair, because many servers start with it.
    pub(crate) fn repair<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) -> Option<String> {
        let disk = &mut self.nodes[node.0 as usize];
        assert!(!disk.is_up, "no file may be open during a repair");
        match std::mem::take(&mut disk.failure) {
            full @ Failure::Full { until, .. } if kernel.now < until => disk.failure = full,
            Failure::SyncFailed { tail: Some(tail) } => disk.failure = Failure::LostTail(tail),
            Failure::LostTail(tail) if tail.is_in(&disk.tree) => {
                disk.cut(kernel, &mut self.corruption, &tail);
                return Some(format!(
                    "the lost end of {} is cut off",
                    disk.tree.path_of(tail.inode).display()
                ));
            }
            Failure::Flipped { inode, offset, original: Some(change) } if disk.tree.has_file(inode) => {
                disk.tree.file_mut(inode).contents.replace_byte(offset, change);
                return Some("its flipped bit is restored".to_owned());
            }
            Failure::Lost(tree) => {
                disk.tree = *tree;
                disk.reset_journal();
                disk.free_bytes_min = 0;
                return Some("it gets its old disk back".to_owned());
            }
            _ => {}
        }
        None
    }
}

impl Disk {
    /// Returns whether this sync fails. It then loses its data as Linux does: the pages count as clean, each open file
    /// reports the error once, and later syncs succeed.
    pub(in crate::disk) fn fails_sync_once<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        file: FileId,
        write: u64,
    ) -> bool {
        let inode = self.inode_of(file);
        let Failure::SyncPending { is_certain, passed } = &mut self.failure else { return false };
        let pages = self.tree.file(inode).contents.dirty_pages(write).min(PAGES_MAX);
        if pages == 0 || !(passed.insert(inode) || *is_certain) {
            return false;
        }
        let chance = if *is_certain { Chance::ALWAYS } else { Chance::one_in(pages, 2 * PAGES_MAX) };
        if !kernel.choices.happens(ChoiceFamily::Disk, ChoiceSite::SyncFailure.of(self.node), chance) {
            return false;
        }
        let tail = self.tree.file(inode).contents.unsynced_tail().map(|range| Tail { inode, range });
        self.failure = Failure::SyncFailed { tail };
        self.has_lost_pages = true;
        let others = (0..).zip(&mut self.handles).filter(|(number, _)| *number != file.handle);
        for handle in others.filter_map(|(_, handle)| handle.as_mut()) {
            handle.has_unreported_error |= handle.inode == inode;
        }
        self.lose_dirty_data(kernel, inode, write);
        true
    }

    /// Prepares a write.
    pub(in crate::disk) fn note_overwrite(&mut self, written: InodeId, range: &Range<u64>, write: u64) {
        if self.has_lost_pages {
            self.tree.file_mut(written).contents.dirty_lost_pages(range, write);
        }
        match &mut self.failure {
            Failure::Flipped { inode, offset, original } => {
                original.take_if(|_| *inode == written && range.contains(offset));
            }
            Failure::SyncFailed { tail } => drop(tail.take_if(|tail| tail.inode == written)),
            Failure::LostTail(tail) if tail.inode == written => self.failure = Failure::None,
            _ => {}
        }
    }

    /// Truncates the file and syncs it. A power cut instead of the failed sync could have left the same file.
    fn cut<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap, tail: &Tail) {
        self.catch_up(kernel, corruption);
        let file = self.tree.file_mut(tail.inode);
        let before = file.contents.before_resize(tail.range.start);
        file.write_count += 1;
        file.contents.set_len(tail.range.start, file.write_count, &mut self.pool);
        if self.journal.is_some() {
            file.contents.end_resize(&before);
        }
        self.write_back(kernel, corruption, tail.inode, &Covered::ALL, kernel.now);
        self.commit_metadata();
    }

    pub(in crate::disk) fn is_filled(&self, now: SimTime) -> bool {
        matches!(self.failure, Failure::Full { until, .. } if now < until)
    }

    /// The number of blocks that a full disk still has for a write. The first write that needs several can get some.
    pub(in crate::disk) fn take_last_blocks<E>(&mut self, kernel: &mut Kernel<E>, needed: u64) -> u64 {
        match &mut self.failure {
            Failure::Full { is_exhausted, .. } if needed > 1 && !*is_exhausted => {
                *is_exhausted = true;
                kernel.choices.pick(ChoiceFamily::Disk, ChoiceSite::FreeBlocks.of(self.node), needed)
            }
            _ => 0,
        }
    }

    fn written_files(&self) -> BTreeMap<FileClass, Vec<InodeId>> {
        let mut classes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (path, inode) in self.tree.paths().into_iter().filter(|(_, inode)| self.tree.has_file(*inode)) {
            let file = self.tree.file(inode);
            if file.write_count > 0 && file.contents.data(&(0..file.contents.len())).next().is_some() {
                classes.entry(FileClass::of(&path)).or_default().push(inode);
            }
        }
        classes
    }
}

/// The sync of this many dirty pages, or of more, fails in half of the cases.
const PAGES_MAX: u32 = 8;
