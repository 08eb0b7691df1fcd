//! Records the calls that change one disk in its first boot. One run then gives the states of all crashes.

pub(crate) mod snapshot;
pub(crate) mod walk;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use samestep_provider_traits::simulator::{Contents, User};
use samestep_provider_traits::{Attributes, Creation, NewEntry};

use crate::disk::operation::{Operation, Request, Response};
use crate::disk::tree::{InodeId, Tree};
use crate::disk::{Disk, Disks, FileId, Plan, Reach, UserId, contents};
use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use snapshot::{Footprint, Snapshot};

/// The calls of one run.
#[derive(Debug)]
pub struct Recording {
    /// The disk before the first step. It has each file that the run has preloaded at any time.
    pub before: Snapshot,
    /// The disk after the last step, with all unsynced changes.
    pub after: Arc<Snapshot>,
    /// The first is [`Action::Start`], and the last is [`Action::End`].
    pub steps: Vec<Step>,
    /// The entries that the run has looked at.
    pub footprint: Footprint,
    /// Whether the run has exceeded [`Self::BYTES_MAX`] or [`Self::CALLS_MAX`]. Later calls are missing, and met a full disk.
    pub is_cut_short: bool,
    events: Vec<(SimTime, Event)>,
    users: Vec<Arc<User>>,
    /// The removed files and the journal. A forked run exits without freeing them, which would copy each of their pages.
    remains: (Vec<contents::Contents>, Option<Box<dyn std::any::Any + Send + Sync>>),
}

/// A moment after which a crash can have another result.
#[derive(Clone, Debug)]
pub struct Step {
    /// The simulated time.
    pub time: Duration,
    /// Its kind.
    pub action: Action,
    /// The path on the disk, or the new one of two. Empty if the action has none.
    pub path: PathBuf,
    /// The inode at that path.
    pub file: Option<u32>,
    /// Number of new blocks that it needs.
    pub blocks: u64,
    /// The length of the open file before the call.
    pub earlier_len: u64,
    /// The lengths of standard output and standard error so far.
    pub output: [usize; 2],
    /// Whether earlier stores to a mapping are still on their way to the disk. Linux has no such moment.
    pub is_amid_stores: bool,
    event_count: usize,
}

/// The kind of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "most are system calls")]
pub enum Action {
    Start,
    Create,
    /// An open with `O_TRUNC`.
    Truncate,
    /// The first pages of the next step's write.
    PartOfWrite {
        count: usize,
    },
    /// `count` is less than `length` on a full disk.
    Write {
        offset: u64,
        length: usize,
        count: usize,
        is_overwrite: bool,
        is_mapped: bool,
    },
    Resize(u64),
    Allocate {
        length: u64,
        has_failed: bool,
    },
    Sync {
        is_data_only: bool,
        range: Option<Range<u64>>,
    },
    SyncDirectory,
    Rename {
        from: PathBuf,
    },
    Exchange {
        from: PathBuf,
    },
    Link {
        from: PathBuf,
    },
    Symlink,
    MakeDirectory,
    Unlink,
    RemoveDirectory,
    SetPermissions,
    /// Sets the modification time.
    SetTime,
    Output,
    End,
}

/// The point at which the disk gets full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fill {
    /// Number of blocks that the program gets until then. Those that it frees go to another writer.
    pub blocks: u64,
    /// The space comes back after this many requests have failed. With `None`, the disk stays full. After a short write,
    /// a node makes one failing request that the program does not see.
    pub failures: Option<u8>,
}

#[derive(Debug)]
enum Event {
    Call(Box<Call>),
    Close(u32),
    StopAppending(FileId),
}

#[derive(Clone, Debug)]
struct Call {
    request: Request,
    bytes: Vec<u8>,
    user: Option<UserId>,
    write_number: u64,
    inode: Option<InodeId>,
    next_inode: InodeId,
    date: SystemTime,
}

#[derive(Debug)]
pub(in crate::disk) struct Recorder {
    recording: Recording,
    /// The last path of each open file, by its handle.
    paths: BTreeMap<u32, PathBuf>,
    fill: Option<Fill>,
    used_blocks: u64,
    /// The number of blocks that the current call needs.
    needed_blocks: u64,
    written_bytes: usize,
    output: [usize; 2],
    is_amid_stores: bool,
}

/// The facts that a call changes.
#[derive(Clone, Copy, Debug)]
pub(in crate::disk) struct Before {
    next_inode: InodeId,
    len: u64,
    /// The offset at which a kill interrupts a write.
    middle: Option<u64>,
}

impl Recording {
    /// Maximum number of bytes of all writes.
    pub const BYTES_MAX: usize = 256 << 20;
    /// Maximum number of changes, opens and closes.
    pub const CALLS_MAX: usize = 200_000;

    /// The changes that power cuts after a step lose alone. Only a last chance to lose a change has a far reach.
    pub fn reach(&self, step: usize, is_far: bool) -> Option<Reach> {
        if is_far {
            if step + 1 == self.steps.len() {
                return Some(Reach::ALL);
            }
            let is_time = |step: &Step| step.action == Action::SetTime;
            let next = self.steps[step + 1..].iter().find(|it| is_time(&self.steps[step]) || !is_time(it))?;
            return matches!(next.action, Action::Sync { .. } | Action::SyncDirectory)
                .then_some(Reach::before_sync(next.file));
        }
        // The journal keeps the order of all other calls. Its rollback would only give the states of earlier steps.
        let can_overtake = matches!(
            self.steps[step].action,
            Action::Write { is_overwrite: true, .. } | Action::Sync { .. } | Action::Output | Action::End
        );
        Some(if can_overtake { Reach::RECENT } else { Reach { records: 0, ..Reach::RECENT } })
    }
}

impl Disks {
    pub(crate) fn begin_recording(&mut self, node: NodeId, start: Option<&Snapshot>) {
        let disk = &mut self.nodes[node.0 as usize];
        assert!(
            disk.journal.is_some() && disk.boot == 0 && disk.handles.is_empty(),
            "a recording needs an unused ext4"
        );
        disk.sector_bytes = SECTOR_BYTES;
        disk.tree = start.map_or_else(|| Tree::new(SECTOR_BYTES, disk.tree.now), |start| start.0.clone());
        Plan::KEEPS_ALL.apply_to_data(&mut disk.tree, true);
        let recording = Recording {
            before: Snapshot(disk.tree.clone()),
            after: Arc::new(Snapshot(Tree::new(SECTOR_BYTES, disk.tree.now))),
            steps: Vec::new(),
            footprint: Footprint::default(),
            is_cut_short: false,
            events: Vec::new(),
            users: Vec::new(),
            remains: (Vec::new(), None),
        };
        let mut recorder = Recorder {
            recording,
            paths: BTreeMap::new(),
            fill: None,
            used_blocks: 0,
            needed_blocks: 0,
            written_bytes: 0,
            output: [0; 2],
            is_amid_stores: false,
        };
        recorder.add_step(SimTime::ZERO, Action::Start, PathBuf::new(), None);
        disk.recorder = Some(Box::new(recorder));
    }

    pub(crate) fn plan_fill(&mut self, node: NodeId, fill: Fill) {
        self.nodes[node.0 as usize].recorder.as_mut().expect("a recording must have begun").fill = Some(fill);
    }

    pub(crate) fn record_output(&mut self, node: NodeId, now: SimTime, stream: usize, count: usize) {
        let Some(recorder) = &mut self.nodes[node.0 as usize].recorder else { return };
        recorder.output[stream] += count;
        // Only time changes the disk between two such steps, so one per second is enough.
        recorder.recording.steps.pop_if(|last| {
            last.action == Action::Output && last.time.as_secs() == now.since_start().as_secs()
        });
        recorder.add_step(now, Action::Output, PathBuf::new(), None);
    }

    /// A node calls this before and after each write of a mapping's pages. `are_in_flight` stays true until the last one ends.
    pub(crate) fn record_mapped_writes(&mut self, file: FileId, now: SimTime, are_in_flight: bool) {
        let disk = &mut self.nodes[file.node.0 as usize];
        if let Some(handle) = disk.handle_mut(file) {
            handle.is_storing = are_in_flight && !handle.is_storing;
        }
        let Some(recorder) = &mut disk.recorder else { return };
        recorder.is_amid_stores = are_in_flight;
        // The output of a turn arrives before the stores that have preceded it.
        if let Some(last) = recorder.recording.steps.last_mut()
            && (!are_in_flight || last.action == Action::Output && last.time == now.since_start())
        {
            last.is_amid_stores = are_in_flight;
        }
    }

    /// Makes the later writes of an open file use their offsets, also in a walk of the recording.
    pub(crate) fn stop_appending(&mut self, file: FileId, now: SimTime) {
        let disk = &mut self.nodes[file.node.0 as usize];
        if disk.handle_mut(file).is_some_and(|handle| std::mem::take(&mut handle.is_append))
            && let Some(recorder) = disk.recorder.as_mut().filter(|it| !it.recording.is_cut_short)
        {
            recorder.recording.events.push((now, Event::StopAppending(file)));
        }
    }

    /// Moves the contents of all files into the recording, so the run must end after this.
    pub(crate) fn end_recording(&mut self, node: NodeId, now: SimTime) -> Recording {
        let disk = &mut self.nodes[node.0 as usize];
        let mut recorder = disk.recorder.take().expect("a recording must have begun");
        recorder.is_amid_stores = false;
        recorder.add_step(now, Action::End, PathBuf::new(), None);
        recorder.recording.before.0.next_inode = disk.tree.next_inode;
        let inodes: Vec<InodeId> = disk.tree.files().map(|(inode, _)| inode).collect();
        let take = |inode| {
            let empty = contents::Contents::new(SECTOR_BYTES);
            (inode, std::mem::replace(&mut disk.tree.file_mut(inode).contents, empty))
        };
        let taken: Vec<_> = inodes.into_iter().map(take).collect();
        let (mut after, _) = disk.rolled_back(Plan::KEEPS_ALL);
        for (inode, contents) in taken {
            if after.has_file(inode) {
                after.file_mut(inode).contents = contents;
            } else {
                recorder.recording.remains.0.push(contents);
            }
        }
        recorder.recording.remains.1 = Some(Box::new(disk.journal.as_mut().map(std::mem::take)));
        Recording { after: Arc::new(Snapshot(after)), users: disk.users.clone(), ..recorder.recording }
    }
}

impl Disk {
    /// `next_inode` is from before the preload, so that the entry gets the same number in the recording.
    pub(in crate::disk) fn record_preload(
        &mut self,
        next_inode: InodeId,
        path: &Path,
        contents: Contents<'_>,
        attributes: Attributes,
    ) -> io::Result<()> {
        let Some(recorder) = self.recorder.as_mut().filter(|_| next_inode < self.tree.next_inode) else {
            return Ok(());
        };
        let tree = &mut recorder.recording.before.0;
        tree.next_inode = next_inode;
        tree.now = self.tree.now;
        tree.preload(path, contents, attributes)
    }

    pub(in crate::disk) fn record_close(&mut self, now: SimTime, handle: u32) {
        if let Some(recorder) = self.recorder.as_mut().filter(|it| !it.recording.is_cut_short) {
            recorder.paths.remove(&handle);
            recorder.recording.events.push((now, Event::Close(handle)));
        }
    }

    pub(in crate::disk) fn before_call(&self, operation: &Operation) -> Before {
        let contents = operation.inode.map(|it| &self.tree.file(it).contents);
        let middle = match (&operation.request, contents) {
            (Request::Write { offset, .. }, Some(contents)) => {
                contents.middle_of_changes(*offset, &operation.buffer)
            }
            _ => None,
        };
        Before { next_inode: self.tree.next_inode, len: contents.map_or(0, contents::Contents::len), middle }
    }

    pub(in crate::disk) fn record_call(
        &mut self,
        now: SimTime,
        operation: &Operation,
        before: Before,
        outcome: &io::Result<Response>,
    ) {
        let Some(recorder) = &mut self.recorder else { return };
        let request = &operation.request;
        let open_path = request.file().and_then(|file| recorder.paths.get(&file.handle));
        recorder.recording.footprint.add(request, open_path.map(PathBuf::as_path));
        if recorder.recording.is_cut_short
            || outcome.as_ref().is_err_and(|error| error.kind() != ErrorKind::StorageFull)
        {
            return;
        }
        if outcome.is_err()
            && let Some(Fill { failures: Some(left), .. }) = &mut recorder.fill
        {
            *left = left.saturating_sub(1);
        }
        let action = recorder.action_of(operation, before, before.next_inode < self.tree.next_inode, outcome);
        if action.is_none()
            && !matches!(
                request,
                Request::Open { .. }
                    | Request::OpenUnnamed { .. }
                    | Request::SetAttributes { .. }
                    | Request::SetFileAttributes { .. }
            )
        {
            return;
        }
        let path = recorder.track_path(request, outcome);
        let inode = operation.inode.or_else(|| self.tree.peek(&path));
        if let Ok(response) = outcome {
            let count = if let Response::Count(count) = response { *count } else { 0 };
            let call = Call {
                request: request.clone(),
                bytes: operation.buffer[..count].to_vec(),
                user: operation.user,
                write_number: operation.write_number,
                inode,
                next_inode: before.next_inode,
                date: self.tree.now,
            };
            recorder.add_call(now, call, &path, before.middle);
        }
        if let Some(action) = action {
            let blocks = std::mem::take(&mut recorder.needed_blocks);
            let step = recorder.add_step(now, action, path, inode);
            step.blocks = blocks;
            step.earlier_len = before.len;
        }
        let Recording { events, steps, .. } = &recorder.recording;
        if recorder.written_bytes > Recording::BYTES_MAX
            || events.len().max(steps.len()) > Recording::CALLS_MAX
        {
            recorder.recording.is_cut_short = true;
            recorder.fill = Some(Fill { blocks: 0, failures: None });
        }
    }
}

impl Recorder {
    /// Takes blocks for a call, and returns their number.
    pub(in crate::disk) fn allocate(&mut self, needed: u64) -> u64 {
        self.needed_blocks = needed;
        let fill = self.fill.filter(|fill| fill.failures != Some(0));
        let granted = fill.map_or(needed, |fill| needed.min(fill.blocks.saturating_sub(self.used_blocks)));
        self.used_blocks += granted;
        granted
    }

    fn add_step(&mut self, now: SimTime, action: Action, path: PathBuf, file: Option<InodeId>) -> &mut Step {
        let Recording { steps, events, .. } = &mut self.recording;
        let (output, is_amid_stores) = (self.output, self.is_amid_stores);
        steps.push(Step {
            time: now.since_start(),
            action,
            path,
            file,
            blocks: 0,
            earlier_len: 0,
            output,
            is_amid_stores,
            event_count: events.len(),
        });
        steps.last_mut().expect("it was just added")
    }

    /// Linux copies a write page by page, and a kill can come between two. So a long write gets a step in its middle.
    fn add_call(&mut self, now: SimTime, mut call: Call, path: &Path, middle: Option<u64>) {
        self.written_bytes += call.bytes.len();
        if let Request::Write { file, offset } = call.request
            && let Some(middle) = middle
            && middle < offset + call.bytes.len() as u64
            && !self.is_amid_stores
        {
            let count = usize::try_from(middle - offset).expect("at most a buffer");
            let bytes = call.bytes.split_off(count);
            self.recording.events.push((now, Event::Call(Box::new(call.clone()))));
            self.add_step(now, Action::PartOfWrite { count }, path.to_owned(), call.inode);
            call = Call { request: Request::Write { file, offset: middle }, bytes, ..call };
        }
        self.recording.events.push((now, Event::Call(Box::new(call))));
    }

    /// Returns the path of a call, and keeps those of the open files current.
    fn track_path(&mut self, request: &Request, outcome: &io::Result<Response>) -> PathBuf {
        match (request, outcome) {
            (Request::Open { path, .. } | Request::OpenUnnamed { path, .. }, Ok(Response::File(file))) => {
                _ = self.paths.insert(file.handle, path.clone());
            }
            (Request::Rename { from, to }, _) => {
                for open in self.paths.values_mut() {
                    if let Ok(rest) = open.strip_prefix(from) {
                        *open = to.iter().chain(rest).collect();
                    }
                }
            }
            _ => {}
        }
        let named = request.paths().into_iter().flatten().next_back().map(Path::to_owned);
        named.or_else(|| self.paths.get(&request.file()?.handle).cloned()).unwrap_or_default()
    }

    fn action_of(
        &self,
        operation: &Operation,
        before: Before,
        has_created: bool,
        outcome: &io::Result<Response>,
    ) -> Option<Action> {
        Some(match &operation.request {
            Request::Open { .. } if has_created => Action::Create,
            Request::Open { options, .. } if options.creation() == Creation::Empty => Action::Truncate,
            Request::Write { offset, .. } => Action::Write {
                offset: *offset,
                length: operation.buffer.len(),
                count: if let Ok(Response::Count(count)) = outcome { *count } else { 0 },
                is_overwrite: *offset < before.len,
                is_mapped: self.is_amid_stores,
            },
            Request::SetLen { length, .. } => Action::Resize(*length),
            Request::Allocate { length, .. } => {
                Action::Allocate { length: *length, has_failed: outcome.is_err() }
            }
            Request::Sync { is_data_only, range, .. } => {
                Action::Sync { is_data_only: *is_data_only, range: range.clone() }
            }
            Request::SyncDir { .. } => Action::SyncDirectory,
            Request::Rename { from, .. } => Action::Rename { from: from.clone() },
            Request::Exchange { a, .. } => Action::Exchange { from: a.clone() },
            Request::CreateEntry { entry: NewEntry::HardLink { original }, .. } => {
                Action::Link { from: original.clone() }
            }
            Request::CreateEntry { path, entry: NewEntry::OpenFile { .. } } => {
                Action::Link { from: path.with_file_name("#unnamed") }
            }
            Request::CreateEntry { entry: NewEntry::Symlink { .. }, .. } => Action::Symlink,
            Request::CreateEntry { entry: NewEntry::Directory { .. }, .. } | Request::CreateDirAll { .. } => {
                Action::MakeDirectory
            }
            Request::CreateEntry { .. } => Action::Create,
            Request::Remove { .. } => Action::Unlink,
            Request::RemoveDir { .. } => Action::RemoveDirectory,
            Request::SetAttributes { attributes, .. } | Request::SetFileAttributes { attributes, .. }
                if attributes.mode.is_some() || attributes.owner.is_some() =>
            {
                Action::SetPermissions
            }
            Request::SetAttributes { attributes, .. } | Request::SetFileAttributes { attributes, .. } => {
                attributes.modified.map(|_| Action::SetTime)?
            }
            _ => return None,
        })
    }
}

/// A sector is a page, so no page is torn.
const SECTOR_BYTES: usize = 4096;
