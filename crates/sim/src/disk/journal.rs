//! The model of ext4 with its default options. `programs/ext4` holds it to the states of real power cuts.
//!
//! All metadata goes through one journal: directory entries, modes, owners, times, lengths and extents. A power cut keeps these
//! changes up to some point, and loses the later ones. A commit makes all of them durable. It happens at the latest
//! after 5 s, and in the sync of any directory. The sync of a file commits only up to the last change of that file,
//! because the kernel may have written and committed it right then. For `fdatasync`, a change counts only if the file
//! is new, or has a new length or new extents.
//!
//! Data reaches the disk by the writeback of pages, in three steps:
//! 1. The blocks of new pages are allocated, and the length enters the journal (delayed allocation).
//! 2. The pages are written, in any order. No commit waits for them (`dioread_nolock`).
//! 3. The extents of the new pages enter the journal as written. Until then, those pages read as zeros.
//!
//! A writeback starts at the latest 35 s after the file became dirty, or with a sync. It also starts when a file with
//! delayed blocks replaces another by a rename, or is closed after a truncation to zero (`auto_da_alloc`). Only a sync
//! waits for its end. The writebacks that the kernel starts earlier are drawn at the power cut: see `crash::pages`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use samestep_provider_traits::{Attributes, Creation};

use super::choice_site::ChoiceSite;
use super::contents::{Contents, Covered, Flushed, RangeSet, Undo};
use super::crash::CrashKind;
use super::fault_budget::CorruptionMap;
use super::operation::Request;
use super::tree::{InodeId, Modified, Permissions, Tree};
use super::{Disk, Plan};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::{Happened, Undone};
use crate::kernel::time::SimTime;
use crate::random::choice::ChoiceFamily;

#[derive(Debug, Default)]
pub(super) struct Journal {
    transaction: Option<Transaction>,
    /// The time at which the writeback of each dirty file ends at the latest.
    deadlines: BTreeMap<InodeId, SimTime>,
    /// The same, in the order of time.
    due: BTreeSet<(SimTime, InodeId)>,
    /// Files that were truncated to zero, and not closed since.
    emptied: BTreeSet<InodeId>,
}

/// The changes that are not committed.
#[derive(Debug)]
struct Transaction {
    opened: SimTime,
    records: Vec<Record>,
    /// Files with a new length or new extents.
    resized: BTreeSet<InodeId>,
    /// Files with a new time or mode, each with the number of records at its last change.
    touched: BTreeMap<InodeId, usize>,
    /// Number of records that syncs have made durable.
    synced_count: usize,
    /// Oldest first. They are not records, because replay lines count those.
    times: Vec<TimeChange>,
}

/// A change of a modification time. Of the consecutive writes to a file, only the first after a set time has one.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeChange {
    inode: InodeId,
    before: Modified,
    /// Whether the program has set the new time.
    is_explicit: bool,
    /// Number of records up to this change. It is lost with any of them.
    record_count: usize,
}

/// One atomic change of metadata.
#[derive(Debug)]
struct Record {
    /// Number of changes of directory entries in the transaction, up to and including this record.
    entry_count: usize,
    change: Change,
}

#[derive(Debug)]
enum Change {
    Entries,
    /// An inode had this mode and owner before.
    Permissions(InodeId, Permissions),
    File(InodeId, Undo),
    /// A sync has made the change durable before earlier ones.
    Durable,
}

/// The work of the journal after an operation that succeeds.
#[derive(Debug)]
pub(super) enum JournalAction {
    Commit,
    Sync {
        inode: InodeId,
        is_data_only: bool,
    },
    Resize(InodeId, Undo),
    /// The inode has these permissions before they are set.
    Attributes(InodeId, Option<Permissions>),
    /// The file replaces another one.
    Replace(InodeId),
}

impl Disk {
    /// Prepares the journal for an operation, if the disk has one.
    pub(super) fn journal_before<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        request: &Request,
    ) -> Option<JournalAction> {
        self.journal.as_ref()?;
        self.catch_up(kernel, corruption);
        let resize = |inode, len_min| {
            JournalAction::Resize(inode, self.tree.file(inode).contents.before_resize(len_min))
        };
        let attributes = |inode, new: &Attributes| {
            let sets_permissions = new.mode.is_some() || new.owner.is_some();
            JournalAction::Attributes(inode, sets_permissions.then(|| self.tree.permissions(inode)))
        };
        let file_at = |path| self.tree.find(path).ok().filter(|inode| self.tree.has_file(*inode));
        Some(match request {
            Request::SyncDir { .. } => JournalAction::Commit,
            Request::Sync { file, is_data_only, .. } => {
                JournalAction::Sync { inode: self.inode_of(*file), is_data_only: *is_data_only }
            }
            Request::Allocate { file, .. } => resize(self.inode_of(*file), u64::MAX),
            Request::SetLen { file, length } => resize(self.inode_of(*file), *length),
            Request::Open { path, options } if options.creation() == Creation::Empty => {
                resize(file_at(path)?, 0)
            }
            Request::SetFileAttributes { file, attributes: new } => attributes(self.inode_of(*file), new),
            Request::SetAttributes { path, attributes: new } => attributes(self.tree.find(path).ok()?, new),
            Request::Rename { from, to } if file_at(from)? != file_at(to)? => {
                JournalAction::Replace(file_at(from)?)
            }
            _ => return None,
        })
    }

    /// Records the effects of an operation in the journal, if the disk has one.
    pub(super) fn journal_after(&mut self, now: SimTime, request: &Request, action: Option<JournalAction>) {
        let Some(journal) = &mut self.journal else { return };
        match action {
            Some(JournalAction::Commit) => self.commit_metadata(),
            Some(JournalAction::Sync { inode, is_data_only }) => {
                let is_complete =
                    journal.transaction.as_mut().is_some_and(|it| it.sync(&self.tree, inode, is_data_only));
                is_complete.then(|| self.commit_metadata());
            }
            None => {}
            Some(JournalAction::Resize(inode, before)) => {
                let contents = &mut self.tree.file_mut(inode).contents;
                if contents.len() == 0 {
                    journal.emptied.insert(inode);
                }
                if contents.end_resize(&before) {
                    journal.push_file(now, inode, contents, before);
                    journal.set_deadline(inode, now.after(DIRTY_AGE_MAX));
                }
                journal.open(now).touch(inode);
            }
            Some(JournalAction::Attributes(inode, before)) => {
                if let Some(before) = before {
                    journal.open(now).push(Change::Permissions(inode, before));
                }
                journal.open(now).touch(inode);
            }
            Some(JournalAction::Replace(inode)) => self.start_writeback(now, inode),
        }
        self.record_entries(now, request);
    }

    /// The change of a modification time that a request would make, if a power cut can undo it.
    pub(super) fn time_before(&self, request: &Request) -> Option<TimeChange> {
        self.journal.as_ref()?;
        let (inode, is_explicit) = match request {
            Request::SetAttributes { path, attributes } if attributes.modified.is_some() => {
                (self.tree.peek(path)?, true)
            }
            Request::SetFileAttributes { file, attributes } if attributes.modified.is_some() => {
                (self.inode_of(*file), true)
            }
            Request::Open { path, options } if options.creation() == Creation::Empty => {
                (self.tree.peek(path)?, false)
            }
            _ if request.changes_file() => (self.inode_of(request.file()?), false),
            _ => return None,
        };
        let before = self.tree.modified(inode);
        (is_explicit || before.is_set).then_some(TimeChange { inode, before, is_explicit, record_count: 0 })
    }

    /// Records that change after its request has succeeded.
    pub(super) fn journal_time(&mut self, now: SimTime, change: TimeChange) {
        if let Some(transaction) = self.journal.as_mut().map(|journal| journal.open(now)) {
            transaction.times.push(TimeChange { record_count: transaction.records.len(), ..change });
        }
    }

    /// Whether the program has set a time since the last record, and has not synced it.
    pub(super) fn has_unsynced_time(&self) -> bool {
        self.journal.as_ref().and_then(|it| it.transaction.as_ref()).is_some_and(|it| {
            it.times
                .iter()
                .rev()
                .take_while(|time| time.record_count == it.records.len())
                .any(|time| time.is_explicit)
        })
    }

    /// Records a write before it changes the file, if the disk has a journal.
    pub(super) fn journal_write(&mut self, now: SimTime, inode: InodeId, range: &Range<u64>, number: u64) {
        let Some(journal) = &mut self.journal else { return };
        let contents = &mut self.tree.file_mut(inode).contents;
        journal.set_deadline(inode, now.after(DIRTY_AGE_MAX));
        if let Some(record) = contents.begin_write(range, number) {
            journal.push_file(now, inode, contents, record);
        }
        journal.open(now).touch(inode);
    }

    /// Starts the writeback of a file that is closed after a truncation to zero.
    pub(super) fn journal_close<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
    ) {
        if self.journal.as_mut().is_some_and(|journal| journal.emptied.remove(&inode)) {
            self.catch_up(kernel, corruption);
            if self.tree.has_file(inode) {
                self.start_writeback(kernel.now, inode);
            }
        }
    }

    /// Performs the writebacks and commits that have become due since the last operation.
    pub(super) fn catch_up<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap) {
        while let Some((time, inode)) = self.journal.as_mut().and_then(|journal| journal.pop_due(kernel.now))
        {
            self.commit_if_due(time);
            if self.tree.has_file(inode) {
                self.write_back(kernel, corruption, inode, &Covered::ALL, time);
            }
        }
        self.commit_if_due(kernel.now);
    }

    /// Applies a power cut to the metadata. Returns the paths that differ from those that the program saw.
    pub(super) fn crash_journal<E>(&mut self, kernel: &mut Kernel<E>, kind: CrashKind) -> Vec<PathBuf> {
        let transaction = self.journal.as_mut().and_then(|journal| journal.transaction.take());
        let (mut records, synced_count, times) =
            transaction.map_or_default(|it| (it.records, it.synced_count, it.times));
        let site = ChoiceSite::CrashNames.of(self.node);
        let mut pick = |bound| kernel.choices.pick(ChoiceFamily::Disk, site, bound);
        let planned =
            kind.plan().map(|plan| records.len().saturating_sub(plan.lost_records).max(synced_count));
        let kept_count = planned.unwrap_or_else(|| match (records.len() - synced_count) as u64 {
            count if count == 0 || kind == CrashKind::LosesAll => synced_count,
            _ if pick(3) == 0 => records.len(),
            count => records.len() - 1 - usize::try_from(pick(count)).expect("at most all records"),
        });
        // The journal loses only a suffix, so a record that must survive also keeps those before it.
        let must_survive = |record: &Record| match record.change {
            Change::File(..) => !kernel.allows(FaultFamily::TornWrite),
            Change::Entries | Change::Permissions(..) => !kernel.allows(FaultFamily::LostName),
            Change::Durable => false,
        };
        let kept_count = kept_count.max(records.iter().rposition(must_survive).map_or(0, |index| index + 1));
        undo_times(&mut self.tree, &times, kept_count + 1);
        let mut changed: BTreeMap<InodeId, RangeSet> = BTreeMap::new();
        for record in records.split_off(kept_count).into_iter().rev() {
            match record.change {
                Change::File(inode, record) if self.tree.has_file(inode) => {
                    let stays_zeroed =
                        || kind.is_drawn() && kernel.choices.pick(ChoiceFamily::Disk, site, 4) == 1;
                    self.tree.file_mut(inode).contents.undo(
                        record,
                        changed.entry(inode).or_default(),
                        stays_zeroed,
                    );
                }
                Change::Permissions(inode, before) => self.undo_permissions(kernel, inode, before),
                Change::File(..) | Change::Entries | Change::Durable => {}
            }
        }
        for (inode, ranges) in changed {
            ranges.iter().for_each(|range| self.log_lost_bytes(kernel, inode, &range));
        }
        let mut kept = 0..records.last().map_or(0, |record| record.entry_count);
        self.tree.crash(|| kept.next().is_some())
    }

    /// Number of changes of metadata that a power cut can lose.
    pub(super) fn unsynced_record_count(&self) -> usize {
        match &self.journal {
            Some(journal) => journal.transaction.as_ref().map_or(0, |it| it.records.len() - it.synced_count),
            None => self.tree.change_count(),
        }
    }

    /// A copy of the tree without the metadata that a plan loses, and the files whose contents differ in it.
    pub(super) fn rolled_back(&self, plan: Plan) -> (Tree, BTreeSet<InodeId>) {
        let lost_count = plan.lost_records;
        let (mut tree, mut changed) = (self.tree.clone(), BTreeSet::new());
        let mut entry_count = tree.change_count().saturating_sub(lost_count);
        if let Some(Transaction { records, times, .. }) =
            self.journal.as_ref().and_then(|it| it.transaction.as_ref())
        {
            let (kept, lost) = records.split_at(records.len() - lost_count);
            entry_count = kept.last().map_or(0, |record| record.entry_count);
            undo_times(&mut tree, times, kept.len() + usize::from(!plan.loses_times));
            for record in lost.iter().rev() {
                match &record.change {
                    Change::File(inode, undo) if tree.has_file(*inode) => {
                        tree.file_mut(*inode).contents.undo(undo.clone(), &mut RangeSet::default(), || false);
                        changed.insert(*inode);
                    }
                    Change::Permissions(inode, before) => _ = tree.restore_permissions(*inode, *before),
                    Change::File(..) | Change::Entries | Change::Durable => {}
                }
            }
        }
        if let Some(directory) = plan.lost_directory {
            tree.lose_entries_of(directory);
        } else if entry_count == tree.change_count() {
            tree.commit();
            tree.release_all();
        } else {
            let mut kept = 0..entry_count;
            tree.crash(|| kept.next().is_some());
        }
        (tree, changed)
    }

    fn undo_permissions<E>(&mut self, kernel: &mut Kernel<E>, inode: InodeId, before: Permissions) {
        if self.tree.restore_permissions(inode, before) {
            kernel.fault(FaultFamily::LostName, Some(self.node), || {
                format!("mode of {}", self.tree.path_of(inode).display())
            });
            kernel.incident(Some(self.node), || Happened::Undone(self.tree.path_of(inode), Undone::OldMode));
            self.note_loss(kernel, inode, || "it has an earlier mode or owner".to_owned());
        }
    }

    /// Starts a writeback without waiting for it, if the file has delayed blocks.
    fn start_writeback(&mut self, now: SimTime, inode: InodeId) {
        let contents = &mut self.tree.file_mut(inode).contents;
        if let Some(journal) = &mut self.journal
            && let Some(record) = contents.allocate_blocks()
        {
            journal.push_file(now, inode, contents, record);
            journal.set_deadline(inode, now.after(WRITEBACK_TIME_MAX));
        }
    }

    /// Adds the changes of directory entries that `request` made.
    fn record_entries(&mut self, now: SimTime, request: &Request) {
        let (Some(journal), count @ 1..) = (&mut self.journal, self.tree.change_count()) else { return };
        let transaction = journal.open(now);
        let is_atomic = !matches!(request, Request::CreateDirAll { .. });
        for entry_count in transaction.entry_count() + 1..=count {
            if !is_atomic || entry_count == count {
                transaction.records.push(Record { entry_count, change: Change::Entries });
            }
        }
    }

    fn commit_if_due(&mut self, now: SimTime) {
        let transaction = self.journal.as_ref().and_then(|journal| journal.transaction.as_ref());
        if transaction.is_some_and(|transaction| transaction.opened.after(COMMIT_INTERVAL) <= now) {
            self.commit_metadata();
        }
    }

    /// Makes all metadata durable, also on a disk without a journal.
    pub(super) fn commit_metadata(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.transaction = None;
        }
        self.tree.commit();
    }

    /// Empties the journal after a crash, if the disk has one.
    pub(super) fn reset_journal(&mut self) {
        self.journal = self.journal.take().map(|_| Journal::default());
    }

    /// Makes the lengths and extents durable that writebacks of some files have recorded.
    pub(super) fn keep_writebacks(&mut self, is_kept: impl Fn(InodeId) -> bool) {
        if let Some(transaction) = self.journal.as_mut().and_then(|journal| journal.transaction.as_mut()) {
            transaction.keep_writebacks(is_kept);
        }
    }
}

impl Journal {
    /// The files that will be written back when they are closed.
    pub(super) fn emptied(&self) -> impl Iterator<Item = InodeId> {
        self.emptied.iter().copied()
    }

    /// Takes the `covered` sectors of a file, and records its new length and extents.
    pub(super) fn write_back(
        &mut self,
        time: SimTime,
        inode: InodeId,
        contents: &mut Contents,
        covered: &Covered,
        flushed: &mut Vec<Flushed>,
    ) {
        for record in contents.flush_pages(covered, flushed) {
            self.push_file(time, inode, contents, record);
        }
        if !contents.is_dirty()
            && let Some(deadline) = self.deadlines.remove(&inode)
        {
            self.due.remove(&(deadline, inode));
        }
    }

    /// An earlier deadline stays.
    fn set_deadline(&mut self, inode: InodeId, deadline: SimTime) {
        if self.deadlines.get(&inode).is_none_or(|earlier| deadline < *earlier) {
            if let Some(later) = self.deadlines.insert(inode, deadline) {
                self.due.remove(&(later, inode));
            }
            self.due.insert((deadline, inode));
        }
    }

    fn pop_due(&mut self, now: SimTime) -> Option<(SimTime, InodeId)> {
        let (_, inode) = self.due.first().filter(|(deadline, _)| *deadline <= now)?;
        self.deadlines.remove(inode);
        self.due.pop_first()
    }

    fn push_file(&mut self, now: SimTime, inode: InodeId, contents: &Contents, record: Undo) {
        let transaction = self.open(now);
        if contents.needs_commit(&record) {
            transaction.resized.insert(inode);
        }
        transaction.push(Change::File(inode, record));
    }

    fn open(&mut self, now: SimTime) -> &mut Transaction {
        self.transaction.get_or_insert_with(|| Transaction {
            opened: now,
            records: Vec::new(),
            resized: BTreeSet::new(),
            touched: BTreeMap::new(),
            synced_count: 0,
            times: Vec::new(),
        })
    }
}

impl Transaction {
    /// Makes the changes of a file durable, with all earlier ones. Returns whether no other change is left.
    fn sync(&mut self, tree: &Tree, inode: InodeId, is_data_only: bool) -> bool {
        let entry_count = if is_data_only {
            tree.change_count_until_creation(inode)
        } else {
            tree.change_count_until_entry(inode)
        };
        if entry_count > 0 {
            let last = self.records.partition_point(|record| record.entry_count < entry_count);
            self.synced_count = self.synced_count.max(last + 1);
        }
        if self.resized.remove(&inode) || !is_data_only {
            self.synced_count = self.synced_count.max(self.touched.remove(&inode).unwrap_or(0));
            // The last change of the file may follow any of these.
            self.times.retain(|time| time.record_count > self.synced_count);
        }
        // The later records of this file are those of its writebacks.
        self.keep_writebacks(|other| other == inode);
        self.records[self.synced_count..].iter().all(|record| matches!(record.change, Change::Durable))
    }

    fn keep_writebacks(&mut self, is_kept: impl Fn(InodeId) -> bool) {
        for record in &mut self.records[self.synced_count..] {
            if matches!(record.change, Change::File(inode, Undo::Length(_) | Undo::Extents(_)) if is_kept(inode))
            {
                record.change = Change::Durable;
            }
        }
    }

    fn touch(&mut self, inode: InodeId) {
        self.touched.insert(inode, self.records.len());
    }

    fn push(&mut self, change: Change) {
        self.records.push(Record { entry_count: self.entry_count(), change });
    }

    fn entry_count(&self) -> usize {
        self.records.last().map_or(0, |record| record.entry_count)
    }
}

/// Undoes the changes that follow at least `record_count` records.
fn undo_times(tree: &mut Tree, times: &[TimeChange], record_count: usize) {
    for change in times.iter().rev().take_while(|change| change.record_count >= record_count) {
        tree.restore_modified(change.inode, change.before);
    }
}

const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// `vm.dirty_expire_centisecs` and `vm.dirty_writeback_centisecs`, added.
const DIRTY_AGE_MAX: Duration = Duration::from_secs(35);
/// The time that a busy disk takes for a writeback.
const WRITEBACK_TIME_MAX: Duration = Duration::from_millis(100);
