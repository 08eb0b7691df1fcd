//! Remembers the calls on each file since its last sync, so that an export can show that a loss is legal.
//!
//! Only a run that keeps its faults does this. It changes no event and makes no decision.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use samestep_provider_traits::{Attributes, Creation, NewEntry};

use crate::disk::contents::RangeSet;
use crate::disk::operation::{Operation, Request, Response};
use crate::disk::tree::InodeId;
use crate::disk::{Disk, Loss};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::time::SimTime;

#[derive(Debug, Default)]
pub(in crate::disk) struct CallLog {
    calls: BTreeMap<Subject, Calls>,
    /// The last time at which the whole disk was durable, with the reason.
    baseline: Option<Call>,
    /// The changes by the current power cut.
    changes: BTreeMap<Subject, Changes>,
    pub(in crate::disk) losses: Vec<Loss>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// Its bytes, length and attributes.
    Inode(InodeId),
    /// Its entries.
    Directory(PathBuf),
}

#[derive(Debug, Default)]
struct Calls {
    last_sync: Option<Call>,
    later: VecDeque<Call>,
    omitted_count: usize,
}

#[derive(Clone, Debug)]
struct Call {
    time: SimTime,
    text: String,
    /// See [`Operation::write_number`].
    write_number: u64,
    /// Empty unless it is a write.
    written: Range<u64>,
}

#[derive(Debug, Default)]
struct Changes {
    path: PathBuf,
    ranges: RangeSet,
    others: Vec<String>,
}

impl CallLog {
    /// Records that the whole disk is durable.
    pub(in crate::disk) fn reset(&mut self, time: SimTime, reason: &str) {
        self.calls.clear();
        self.baseline = Some(Call { time, text: format!("-- {reason} --"), write_number: 0, written: 0..0 });
    }

    /// Records that some files of a volume are durable, and perhaps its directories.
    pub(super) fn forget(&mut self, files: &BTreeSet<InodeId>, has_directories: bool) {
        self.calls.retain(|subject, _| match subject {
            Subject::Inode(inode) => !files.contains(inode),
            Subject::Directory(_) => !has_directories,
        });
    }

    fn add(&mut self, subject: Subject, call: Call) {
        let calls = self.calls.entry(subject).or_default();
        if calls.later.len() == CALLS_MAX {
            calls.later.pop_front();
            calls.omitted_count += 1;
        }
        calls.later.push_back(call);
    }

    /// A sync does not cover the writes that began after it.
    fn add_sync(&mut self, subject: Subject, sync: Call) {
        let calls = self.calls.entry(subject).or_default();
        calls.later.retain(|call| call.write_number > sync.write_number);
        calls.omitted_count = 0;
        calls.last_sync = Some(sync);
    }

    /// Such a sync is one more call, unless it covers all earlier writes.
    fn add_range_sync(&mut self, subject: Subject, sync: Call, range: &Range<u64>) {
        let is_covered = |Call { written, .. }: &Call| {
            written.is_empty() || range.start <= written.start && written.end <= range.end
        };
        if self
            .calls
            .get(&subject)
            .is_none_or(|calls| calls.omitted_count == 0 && calls.later.iter().all(is_covered))
        {
            self.add_sync(subject, sync);
        } else {
            self.add(subject, sync);
        }
    }
}

impl Disk {
    /// Whether the operation would create a file.
    pub(in crate::disk) fn creates(&self, request: &Request) -> bool {
        matches!(request, Request::Open { path, options } if options.creation() != Creation::Never && self.tree.find(path).is_err())
    }

    /// `outcome` is `None` if a crash has interrupted the operation. `creates` is from before the operation.
    pub(in crate::disk) fn log_call(
        &mut self,
        time: SimTime,
        operation: &Operation,
        creates: bool,
        outcome: Option<&io::Result<Response>>,
    ) {
        let request = &operation.request;
        let Some(text) = describe(operation, creates) else { return };
        let text = match outcome {
            None => format!("{text} is interrupted by a crash"),
            Some(Ok(Response::Count(count))) if *count < operation.buffer.len() => {
                format!("{text} = {count}")
            }
            Some(Ok(_)) => text,
            Some(Err(error)) if operation.inode.is_some() => format!("{text} fails: {error}"),
            Some(Err(_)) => return,
        };
        let written = match request {
            Request::Write { offset, .. } => *offset..offset.saturating_add(operation.buffer.len() as u64),
            _ => 0..0,
        };
        let call = Call { time, text, write_number: operation.write_number, written };
        let paths = request.paths().into_iter().flatten();
        let inode = match outcome {
            Some(Ok(Response::File(file))) => Some(self.inode_of(*file)),
            _ => operation.inode.or_else(|| paths.clone().find_map(|path| self.tree.find(path).ok())),
        };
        let has_succeeded = matches!(outcome, Some(Ok(_)));
        let subject = match request {
            Request::SyncDir { path } => Some(Subject::Directory(path.clone())),
            _ => inode.map(Subject::Inode),
        };
        match (subject, request) {
            (Some(subject), Request::Sync { range: Some(range), .. }) if has_succeeded => {
                self.call_log.add_range_sync(subject, call.clone(), range);
            }
            (Some(subject), Request::Sync { .. } | Request::SyncDir { .. }) if has_succeeded => {
                self.call_log.add_sync(subject, call.clone());
            }
            (Some(subject), _) => self.call_log.add(subject, call.clone()),
            (None, _) => {}
        }
        if creates || request.changes_names() {
            for parent in paths.filter_map(Path::parent).collect::<BTreeSet<_>>() {
                self.call_log.add(Subject::Directory(parent.to_owned()), call.clone());
            }
        }
    }

    /// Logs a fault with which a power cut has changed bytes of a file.
    pub(in crate::disk) fn log_lost_bytes<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        inode: InodeId,
        range: &Range<u64>,
    ) {
        // Without torn writes, a power cut loses only the bytes that a failed sync has left in the cache.
        let is_torn = kernel.allows(FaultFamily::TornWrite);
        self.log_fault(
            kernel,
            if is_torn { FaultFamily::TornWrite } else { FaultFamily::SyncFailure },
            inode,
            range,
        );
        if kernel.faults.is_keeping() {
            self.changes_of(inode).ranges.insert(range.clone());
        }
    }

    /// Notes another change of an inode by a power cut.
    pub(in crate::disk) fn note_loss<E>(
        &mut self,
        kernel: &Kernel<E>,
        inode: InodeId,
        text: impl FnOnce() -> String,
    ) {
        if kernel.faults.is_keeping() {
            self.changes_of(inode).others.push(text());
        }
    }

    pub(super) fn note_lost_entry(&mut self, path: &Path, is_missing: bool) {
        let parent = path.parent().unwrap_or(path);
        let changes = self.call_log.changes.entry(Subject::Directory(parent.to_owned())).or_default();
        parent.clone_into(&mut changes.path);
        let effect =
            if is_missing { "is missing" } else { "is the one from before its removal or replacement" };
        changes.others.push(format!("the entry {} {effect}", name(path)));
    }

    /// Turns the changes by a power cut into losses.
    pub(super) fn collect_losses(&mut self, time: SimTime) {
        for (subject, Changes { path, ranges, others }) in std::mem::take(&mut self.call_log.changes) {
            let calls = self.call_log.calls.remove(&subject).unwrap_or_default();
            let mut effects = match subject {
                Subject::Inode(inode) => self.describe_bytes(inode, &ranges, &calls),
                Subject::Directory(_) => Vec::new(),
            };
            effects.extend(others);
            let first = calls.last_sync.or_else(|| self.call_log.baseline.clone());
            self.call_log.losses.push(Loss {
                time: time.since_start(),
                node: self.node.0 as usize,
                path,
                effects,
                calls: first
                    .into_iter()
                    .chain(calls.later)
                    .map(|it| (it.time.since_start(), it.text))
                    .collect(),
                omitted_count: calls.omitted_count,
            });
        }
    }

    /// `changed` has whole sectors, whose other bytes may have been synced. So only the written parts are described.
    fn describe_bytes(&self, inode: InodeId, changed: &RangeSet, calls: &Calls) -> Vec<String> {
        if !self.tree.has_file(inode) {
            return vec!["the file with these calls is gone; an older one may have its name".to_owned()];
        }
        let contents = &self.tree.file(inode).contents;
        let mut written = RangeSet::default();
        calls.later.iter().for_each(|call| written.insert(call.written.clone()));
        if calls.omitted_count > 0 {
            written.insert(0..u64::MAX);
        }
        let overlaps = changed.iter().flat_map(|one| {
            written
                .iter()
                .map(move |other| one.start.max(other.start)..one.end.min(other.end).min(contents.len()))
        });
        let describe = |range: Range<u64>| {
            let has_zeros = contents.data(&range).all(|(_, bytes)| bytes.iter().all(|byte| *byte == 0));
            let state = if has_zeros { "are zeros" } else { "lack some unsynced changes" };
            format!("the {} bytes from offset {} {state}", range.end - range.start, range.start)
        };
        let length = changed.iter().next().map(|_| format!("its length is {} afterwards", contents.len()));
        length.into_iter().chain(overlaps.filter(|range| !range.is_empty()).map(describe)).collect()
    }

    fn changes_of(&mut self, inode: InodeId) -> &mut Changes {
        let new = || Changes { path: self.tree.path_of(inode), ..Changes::default() };
        self.call_log.changes.entry(Subject::Inode(inode)).or_insert_with(new)
    }
}

/// The operation as a system call. `None` if a crash cannot undo it, and it is no sync.
fn describe(operation: &Operation, creates: bool) -> Option<String> {
    let both = |one: &Path, other: &Path| {
        if one.parent() == other.parent() {
            format!("{}, {}", name(one), name(other))
        } else {
            format!("{:?}, {:?}", one.to_string_lossy(), other.to_string_lossy())
        }
    };
    Some(match &operation.request {
        Request::Open { path, .. } if creates => format!("open({}, O_CREAT)", name(path)),
        Request::Open { path, options } if options.creation() == Creation::Empty => {
            format!("open({}, O_TRUNC)", name(path))
        }
        Request::Write { offset, .. } => {
            format!("write({} bytes at offset {offset})", operation.buffer.len())
        }
        Request::Sync { range: Some(range), .. } => {
            format!("sync({} bytes at offset {})", range.end - range.start, range.start)
        }
        Request::Sync { is_data_only: true, .. } => "fdatasync()".to_owned(),
        Request::Sync { .. } | Request::SyncDir { .. } => "fsync()".to_owned(),
        Request::SetLen { length, .. } => format!("ftruncate({length})"),
        Request::Allocate { length, .. } => format!("fallocate({length})"),
        Request::Rename { from, to } => format!("rename({})", both(from, to)),
        Request::Exchange { a, b } => format!("renameat2({}, RENAME_EXCHANGE)", both(a, b)),
        Request::Remove { path } => format!("unlink({})", name(path)),
        Request::RemoveDir { path } => format!("rmdir({})", name(path)),
        Request::CreateDirAll { path } | Request::CreateEntry { path, entry: NewEntry::Directory { .. } } => {
            format!("mkdir({})", name(path))
        }
        Request::CreateEntry { path, entry: NewEntry::HardLink { original } } => {
            format!("link({})", both(original, path))
        }
        Request::CreateEntry { path, entry: NewEntry::Symlink { .. } } => format!("symlink({})", name(path)),
        Request::CreateEntry { path, entry: NewEntry::OpenFile { .. } } => format!("linkat({})", name(path)),
        Request::CreateEntry { path, .. } => format!("mknod({})", name(path)),
        Request::SetAttributes { attributes, .. } | Request::SetFileAttributes { attributes, .. } => {
            match attributes {
                Attributes { owner: Some(owner), .. } => format!("chown({}, {})", owner.user, owner.group),
                Attributes { mode: Some(mode), .. } => format!("chmod(0{mode:o})"),
                _ => return None,
            }
        }
        _ => return None,
    })
}

/// The last component, in quotes.
fn name(path: &Path) -> String {
    format!("{:?}", path.file_name().unwrap_or_default().to_string_lossy())
}

/// The limit for one file. The latest calls are kept.
const CALLS_MAX: usize = 10_000;
