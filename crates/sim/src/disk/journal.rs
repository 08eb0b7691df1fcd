//! The journal of ext4 with its default options.
//!
//! The source is the kernel's `Documentation/admin-guide/ext4.rst` and `Documentation/filesystems/ext4/journal.rst`:
//! - All metadata goes through one journal: directory entries, modes, owners, truncations and preallocations. A power
//!   cut keeps these changes up to some point, and loses the later ones.
//! - A write that extends a file, or needs a new block, enters the journal at some later time (delayed allocation). So
//!   it survives only with all earlier metadata, but later metadata can survive without it.
//! - A commit makes all metadata durable. It happens at the latest after 5 s (`commit=5`), and in the sync of any
//!   directory. `fsync` commits if the file has changed in any way. `fdatasync` commits if the file is new, has a new
//!   length, or has new blocks.
//! - The data of a file enters the journal before the file replaces another one by a rename. It also does when the
//!   file is closed after a truncation to zero (`auto_da_alloc`). Neither applies to preallocated blocks.
//!
//! Other unsynced data is lost or torn as in the default model. A write into a hole before written data counts as an
//! overwrite.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use samestep_provider_traits::{Attributes, Creation};

use super::Disk;
use super::choice_site::ChoiceSite;
use super::contents::Undo;
use super::crash::CrashKind;
use super::fault_budget::CorruptionMap;
use super::operation::Request;
use super::tree::{InodeId, Permissions};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::{Happened, Undone};
use crate::kernel::time::SimTime;
use crate::random::choice::ChoiceFamily;

#[derive(Debug, Default)]
pub(super) struct Journal {
    transaction: Option<Transaction>,
    /// Files that writes have extended since their last writeback, and whether they wait for the allocation of blocks.
    extended: BTreeMap<InodeId, bool>,
    /// Files that were truncated to zero, and not closed since.
    emptied: BTreeSet<InodeId>,
}

/// The changes that are not committed.
#[derive(Debug)]
struct Transaction {
    opened: SimTime,
    records: Vec<Record>,
    /// Files with a new length or new blocks.
    resized: BTreeSet<InodeId>,
    /// Files with a new time or mode.
    touched: BTreeSet<InodeId>,
}

/// One atomic change of metadata.
#[derive(Debug, Default)]
struct Record {
    /// Number of changes of directory entries in the transaction, up to and including this record.
    entry_count: usize,
    /// The files that this change resized, and those that writes extended before the next record.
    sizes: BTreeMap<InodeId, Undo>,
    /// The mode and the owner before the change.
    permissions: Option<(InodeId, Permissions)>,
}

/// The work of the journal after an operation.
#[derive(Debug)]
pub(super) enum JournalAction {
    None,
    /// The sync of this file or directory commits.
    Commit(InodeId),
    Write(InodeId, Undo),
    Resize(InodeId, Undo),
    /// The inode has these permissions before they are set.
    Attributes(InodeId, Option<Permissions>),
    /// The file replaces another one.
    Replace(InodeId),
}

impl Disk {
    /// Prepares the journal for an operation, if the disk has one.
    pub(super) fn journal_before(&mut self, now: SimTime, request: &Request) -> JournalAction {
        if self.journal.is_none() {
            return JournalAction::None;
        }
        self.commit_if_due(now);
        let size = |inode, len_min| self.tree.file(inode).contents.before_change(len_min);
        let resize = |inode, len_min| JournalAction::Resize(inode, size(inode, len_min));
        let attributes = |inode, new: &Attributes| {
            let sets_permissions = new.mode.is_some() || new.owner.is_some();
            JournalAction::Attributes(inode, sets_permissions.then(|| self.tree.permissions(inode)))
        };
        let file_at = |path| self.tree.find(path).ok().filter(|inode| self.tree.has_file(*inode));
        match request {
            Request::SyncDir { path } => {
                self.tree.find(path).map_or(JournalAction::None, JournalAction::Commit)
            }
            Request::Sync { file, is_data_only }
                if self.needs_commit(self.inode_of(*file), *is_data_only) =>
            {
                JournalAction::Commit(self.inode_of(*file))
            }
            Request::Write { file, .. } => {
                JournalAction::Write(self.inode_of(*file), size(self.inode_of(*file), u64::MAX))
            }
            Request::Allocate { file, .. } => resize(self.inode_of(*file), u64::MAX),
            Request::SetLen { file, length } => resize(self.inode_of(*file), *length),
            Request::Open { path, options } if options.creation() == Creation::Empty => {
                file_at(path).map_or(JournalAction::None, |inode| resize(inode, 0))
            }
            Request::SetFileAttributes { file, attributes: new } => attributes(self.inode_of(*file), new),
            Request::SetAttributes { path, attributes: new } => {
                self.tree.find(path).map_or(JournalAction::None, |inode| attributes(inode, new))
            }
            Request::Rename { from, to } => match (file_at(from), file_at(to)) {
                (Some(inode), Some(old)) if inode != old => JournalAction::Replace(inode),
                _ => JournalAction::None,
            },
            _ => JournalAction::None,
        }
    }

    /// Records the effects of an operation in the journal, if the disk has one.
    pub(super) fn journal_after<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        request: &Request,
        action: JournalAction,
        is_ok: bool,
    ) {
        let Some(journal) = &mut self.journal else { return };
        let now = kernel.now;
        match action {
            // A write that fails can have written a part.
            JournalAction::Write(inode, before) => {
                journal.open(now).touched.insert(inode);
                let contents = &self.tree.file(inode).contents;
                if contents.is_resized_since(&before) {
                    *journal.extended.entry(inode).or_default() |= contents.needs_blocks_since(&before);
                    if let Some(last) = journal.open(now).records.last_mut() {
                        last.sizes.entry(inode).or_insert(before);
                    }
                }
            }
            _ if !is_ok => {}
            JournalAction::None => {}
            JournalAction::Commit(inode) => {
                journal.extended.remove(&inode);
                self.commit();
            }
            JournalAction::Resize(inode, before) => {
                let contents = &mut self.tree.file_mut(inode).contents;
                if contents.len() == 0 {
                    journal.emptied.insert(inode);
                }
                journal.open(now).touched.insert(inode);
                if contents.is_resized_since(&before) {
                    contents.store_len();
                    journal.open(now).push_size(inode, before);
                }
            }
            JournalAction::Attributes(inode, before) => {
                journal.open(now).touched.insert(inode);
                if let Some(before) = before {
                    journal.open(now).push().permissions = Some((inode, before));
                }
            }
            JournalAction::Replace(inode) => self.write_back_in_order(kernel, corruption, inode),
        }
        self.record_entries(now, request);
    }

    /// Writes a file back that is closed after a truncation to zero.
    pub(super) fn journal_close<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
    ) {
        if self.journal.as_mut().is_some_and(|journal| journal.emptied.remove(&inode)) {
            self.commit_if_due(kernel.now);
            if self.tree.has_file(inode) {
                self.write_back_in_order(kernel, corruption, inode);
            }
        }
    }

    /// Applies a power cut to the metadata. Returns the paths that differ from those that the program saw.
    pub(super) fn crash_journal<E>(&mut self, kernel: &mut Kernel<E>, kind: CrashKind) -> Vec<PathBuf> {
        self.commit_if_due(kernel.now);
        let transaction = self.journal.replace(Journal::default()).and_then(|journal| journal.transaction);
        let mut records = transaction.map(|transaction| transaction.records).unwrap_or_default();
        let lost_count = if kind == CrashKind::LosesAll {
            records.len()
        } else {
            let site = ChoiceSite::CrashNames.of(self.node);
            let count = kernel.choices.pick(ChoiceFamily::Disk, site, records.len() as u64 + 1);
            usize::try_from(count).expect("at most all records")
        };
        for record in records.split_off(records.len() - lost_count).into_iter().rev() {
            self.undo(kernel, record);
        }
        let mut kept = 0..records.last().map_or(0, |record| record.entry_count);
        self.tree.crash(|| kept.next().is_some())
    }

    fn undo<E>(&mut self, kernel: &mut Kernel<E>, record: Record) {
        for (inode, before) in record.sizes {
            if self.tree.has_file(inode)
                && let Some(range) = self.tree.file_mut(inode).contents.undo(before)
            {
                self.log_fault(kernel, FaultFamily::TornWrite, inode, &range);
            }
        }
        if let Some((inode, before)) = record.permissions
            && self.tree.restore_permissions(inode, before)
        {
            kernel.fault(FaultFamily::LostName, Some(self.node), || {
                format!("mode of {}", self.tree.path_of(inode).display())
            });
            kernel.incident(Some(self.node), || Happened::Undone(self.tree.path_of(inode), Undone::OldMode));
        }
    }

    fn needs_commit(&self, inode: InodeId, is_data_only: bool) -> bool {
        let Some(journal) = &self.journal else { return false };
        journal.extended.contains_key(&inode)
            || journal.transaction.as_ref().is_some_and(|transaction| {
                transaction.resized.contains(&inode)
                    || self.tree.is_new(inode)
                    || !is_data_only
                        && (transaction.touched.contains(&inode) || self.tree.has_changed_entry(inode))
            })
    }

    /// Writes a file to the medium if it waits for the allocation of blocks. Its new size is durable only with the
    /// current transaction.
    fn write_back_in_order<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
    ) {
        if let Some(journal) = &mut self.journal
            && journal.extended.get(&inode) == Some(&true)
        {
            journal.extended.remove(&inode);
            let before = self.tree.file(inode).contents.before_change(u64::MAX);
            journal.open(kernel.now).push_size(inode, before);
            self.write_back(kernel, corruption, inode, u64::MAX);
        }
    }

    /// Adds the changes of directory entries that `request` made.
    fn record_entries(&mut self, now: SimTime, request: &Request) {
        let (Some(journal), count @ 1..) = (&mut self.journal, self.tree.change_count()) else { return };
        let transaction = journal.open(now);
        let is_atomic = !matches!(request, Request::CreateDirAll { .. });
        for entry_count in transaction.entry_count() + 1..=count {
            if !is_atomic || entry_count == count {
                transaction.push().entry_count = entry_count;
            }
        }
    }

    fn commit_if_due(&mut self, now: SimTime) {
        let transaction = self.journal.as_ref().and_then(|journal| journal.transaction.as_ref());
        if transaction.is_some_and(|transaction| transaction.opened.after(COMMIT_INTERVAL) <= now) {
            self.commit();
        }
    }

    fn commit(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.transaction = None;
            self.tree.commit();
        }
    }
}

impl Journal {
    /// The files that will be written back when they are closed.
    pub(super) fn emptied(&self) -> impl Iterator<Item = InodeId> {
        self.emptied.iter().copied()
    }

    fn open(&mut self, now: SimTime) -> &mut Transaction {
        self.transaction.get_or_insert_with(|| Transaction {
            opened: now,
            records: Vec::new(),
            resized: BTreeSet::new(),
            touched: BTreeSet::new(),
        })
    }
}

impl Transaction {
    fn push_size(&mut self, inode: InodeId, before: Undo) {
        self.resized.insert(inode);
        self.push().sizes.insert(inode, before);
    }

    fn push(&mut self) -> &mut Record {
        self.records.push(Record { entry_count: self.entry_count(), ..Record::default() });
        self.records.last_mut().expect("it was just added")
    }

    fn entry_count(&self) -> usize {
        self.records.last().map_or(0, |record| record.entry_count)
    }
}

const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
