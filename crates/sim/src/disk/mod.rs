//! Simulated disks. Each node has directories and files, a write-back cache, a device with limited speed, and faults.
//!
//! # Fault model
//!
//! Bytes, lengths and names stay in a cache until they are synced. Synced data survives a crash, unless another fault
//! corrupts it. A crash decides separately for each unsynced directory entry, each length, and each group of sectors
//! that one write changed. A group can survive, be lost, or be mixed. In a mixed group, each sector is new, old, torn
//! at the device's atomic unit, noise, or unreadable. Each fault that acts is logged with file, offset and length.
//! [`StorageConfiguration`] has all faults.
//!
//! An open file stays usable after it is removed or renamed. A failed sync loses the sectors that it should write: no
//! later sync writes them, and all later syncs through the same open file fail. If the program opens the file again,
//! syncs succeed there without reporting the loss, as in real kernels. The failed sync of a Compose file is that of
//! Linux instead: see `faults::failure`.
pub(crate) mod choice_site;
pub(crate) mod config;
mod contents;
pub(crate) mod crash;
mod device;
mod direct;
pub(crate) mod fault_budget;
mod faults;
mod journal;
mod late;
mod operation;
mod perform;
mod read;
mod sync;
#[cfg(test)]
mod tests;
mod tree;
mod write;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Poll, Waker};

use samestep_provider_traits::simulator::User;
use samestep_provider_traits::{Access, Alignment, OpenOptions};

use crate::clock::Clocks;
use crate::kernel::Down;
use crate::kernel::changes::FileClass;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};

use contents::{BufferPool, Covered, Flushed};
use crash::losses::CallLog;
use device::{Device, Load};
use fault_budget::{CorruptionMap, Refused};
use faults::Faults;
use faults::failure::Failure;
use journal::Journal;
use tree::{InodeId, Tree};

pub use config::{CrashConfiguration, DiskFaultRates, StorageConfiguration};
pub(crate) use crash::CrashKind;
pub use crash::plan::{Plan, Reach};
pub use crash::states::{Area, FileState, Scope, State as CrashState};
pub(crate) use direct::UserId;
pub use direct::image::{DiskImage, Loss};
pub use fault_budget::{DamageExtent, FaultBudget};
pub use faults::DiskFault;
pub(crate) use operation::{Completion, OperationId, Request, Response};
use operation::{Operation, Operations, State};
pub use tree::copy::{ImageEntry, ImageKind};
pub(crate) use tree::stored::StoredTree;

/// The disks of all nodes, and the operations in flight.
///
/// [`Self::submit`] starts an operation and schedules an event. [`Self::handle_due`] handles that event and completes
/// the operation. [`Self::poll`] returns the result. If the caller [abandons](Self::abandon) the operation, it still
/// completes.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    configuration: StorageConfiguration,
    nodes: Vec<Disk>,
    operations: Operations,
    corruption: CorruptionMap,
    has_default_budget: bool,
    /// The model of the disks that are added.
    pub(crate) model: DiskModel,
    /// Whether their new files take the inode numbers of removed ones.
    reuses_inodes: bool,
    volumes: BTreeMap<NodeId, crash::shared::Volume>,
    /// Maximum number of further power cuts. A later crash kills only the process.
    pub(crate) power_cuts_left: Option<u32>,
    /// All crashes of one instant are one power cut.
    last_power_cut: Option<SimTime>,
}

/// The states that a power cut can leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DiskModel {
    #[default]
    Posix,
    Ext4,
    /// ext4 on a disk that tears no page.
    Ext4WholePages,
}

/// The event that completes an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskDue(OperationId);

/// An open file, for one boot of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    pub(crate) node: NodeId,
    boot: u32,
    handle: u32,
}

/// A lock, held by one boot of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LockId {
    node: NodeId,
    boot: u32,
    inode: InodeId,
}

/// The disk of one node.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
struct Disk {
    node: NodeId,
    is_up: bool,
    boot: u32,
    tree: Tree,
    device: Device,
    faults: Faults,
    handles: Vec<Option<Handle>>,
    /// When all name changes in flight are complete.
    names_busy_until: SimTime,
    late: late::Late,
    sector_bytes: usize,
    capacity_bytes: u64,
    /// A lower bound of the free space. The exact number needs a look at each file.
    free_bytes_min: u64,
    pool: BufferPool,
    /// Buffer for the sectors that a sync removes from the cache.
    flushed: Vec<Flushed>,
    next_crash: Option<CrashKind>,
    journal: Option<Journal>,
    may_tear_pages: bool,
    has_torn_page: bool,
    /// The files that a new or wiped disk has.
    image: Option<Arc<Tree>>,
    users: Vec<Arc<User>>,
    call_log: CallLog,
    failure: Failure,
    /// Whether [`Self::failure`] has lost pages, which may still be in the cache.
    has_lost_pages: bool,
    recorder: Option<Box<crash::recording::Recorder>>,
}

/// An open file.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these options are independent of each other")]
struct Handle {
    inode: InodeId,
    access: Access,
    is_direct: bool,
    is_append: bool,
    is_closed: bool,
    /// Whether the write in flight has the changed pages of a mapping.
    is_storing: bool,
    /// A sync failed, so a later one cannot report which bytes are durable.
    is_poisoned: bool,
    /// The sync of another open file has failed, and the next sync of this one reports that.
    has_unreported_error: bool,
    class: FileClass,
    /// The error of a write whose caller dropped the future.
    dropped_error: Option<io::Error>,
    /// Number of users: the program's handle, and the operations in flight.
    user_count: u32,
    /// Its path for reports. `None` unless faults are kept.
    path: Option<Arc<str>>,
}

impl Disks {
    /// No disks. Each node that is added gets a disk with this `configuration`.
    pub(crate) fn new(configuration: StorageConfiguration) -> Self {
        Self { configuration, ..Self::default() }
    }

    /// Sets whether new files get the inode numbers of those that are removed from now on.
    pub(crate) fn reuse_inodes(&mut self, are_reused: bool) {
        self.reuses_inodes = are_reused;
        self.nodes.iter_mut().for_each(|disk| disk.tree.numbers.are_reused = are_reused);
    }

    /// Limits the corruption from now on.
    pub(crate) fn set_budget(&mut self, budget: FaultBudget) {
        self.corruption = CorruptionMap::new(budget, self.corruption.refused());
        self.has_default_budget = false;
    }

    /// Like [`Self::set_budget`], for a budget that limits only random faults.
    pub(crate) fn set_default_budget(&mut self, budget: FaultBudget) {
        self.set_budget(budget);
        self.has_default_budget = true;
    }

    /// Returns the share of `node` to the budget.
    pub(crate) fn mark_repaired(&mut self, node: NodeId) {
        self.corruption.restored(node);
    }

    /// The faults that the budget has refused so far.
    pub(crate) const fn refused(&self) -> Refused {
        self.corruption.refused()
    }

    /// Adds the disk of a new node, which is up. Nodes must be added in the order of their ids.
    pub(crate) fn node_added<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) {
        let configuration = &self.configuration;
        assert_eq!(node.0 as usize, self.nodes.len(), "nodes are added in order");
        let sector_bytes = configuration.sector_bytes.clamp(64, 16_384).next_power_of_two();
        let mut tree = Tree::new(sector_bytes, kernel.epoch + kernel.now.since_start());
        tree.numbers.are_reused = self.reuses_inodes;
        self.nodes.push(Disk {
            node,
            is_up: true,
            boot: 0,
            tree,
            device: Device::new(configuration, kernel, node),
            faults: Faults::new(configuration, kernel, node),
            handles: Vec::new(),
            names_busy_until: SimTime::ZERO,
            late: late::Late::default(),
            sector_bytes,
            capacity_bytes: configuration.capacity_bytes,
            free_bytes_min: 0,
            pool: BufferPool::default(),
            flushed: Vec::new(),
            next_crash: None,
            journal: (self.model != DiskModel::Posix).then(Journal::default),
            may_tear_pages: self.model != DiskModel::Ext4WholePages,
            has_torn_page: false,
            image: None,
            users: Vec::new(),
            call_log: CallLog::default(),
            failure: Failure::None,
            has_lost_pages: false,
            recorder: None,
        });
    }

    /// Changes the configuration of a disk. The size of its sectors stays the same.
    pub(crate) fn configure<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: NodeId,
        configuration: &StorageConfiguration,
    ) {
        let disk = &mut self.nodes[node.0 as usize];
        disk.device = Device::new(configuration, kernel, node);
        disk.faults = Faults::new(configuration, kernel, node);
        (disk.capacity_bytes, disk.free_bytes_min) = (configuration.capacity_bytes, 0);
    }

    /// Ends the stalls and throttles of all disks. Operations in flight keep their times.
    pub(crate) fn end_delays(&mut self, now: SimTime) {
        for disk in &mut self.nodes {
            disk.device.end_delays(now);
        }
    }

    /// Records that the node is up again, with boot number `boot`.
    pub(crate) fn node_booted(&mut self, node: NodeId, boot: u32) {
        let disk = &mut self.nodes[node.0 as usize];
        (disk.is_up, disk.boot) = (true, boot);
    }

    /// Closes the node's files and releases its locks when it goes down. A graceful shutdown first completes the
    /// operations in flight. A crash can lose unsynced data. Returns whether the machine has lost power.
    pub(crate) fn node_down<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        clocks: &Clocks,
        node: NodeId,
        down: Down,
    ) -> bool {
        let disk = &mut self.nodes[node.0 as usize];
        disk.tree.now = clocks.file_time(kernel, node);
        disk.is_up = false;
        for mut operation in self.operations.take_all_of(node) {
            if let State::InFlight { due } = operation.state {
                kernel.events.cancel(due);
                match down {
                    Down::Graceful => drop(disk.perform(kernel, &mut self.corruption, &mut operation)),
                    Down::Crash | Down::CrashAndWipe => {
                        let is_kill = self.power_cuts_left == Some(0);
                        disk.crash_during(kernel, &mut self.corruption, &mut operation, is_kill);
                    }
                }
            }
            kernel.discard(operation.waker.take());
            self.operations.give_buffer(operation.buffer);
        }
        disk.handles.clear();
        disk.device.forget_queue(kernel.now);
        disk.names_busy_until = kernel.now;
        match down {
            Down::Graceful => {
                disk.end_operations(kernel, true);
                disk.close_all(kernel, &mut self.corruption);
                false
            }
            Down::Crash => {
                let drawn = disk.next_crash.take().unwrap_or_else(|| disk.crash_kind(kernel));
                let is_power_cut = drawn != CrashKind::Clean
                    && kernel.progress.allows_power_cut(node)
                    && self.admit_power_cut(kernel.now);
                let kind = if is_power_cut { drawn } else { CrashKind::Clean };
                if is_power_cut {
                    kernel.progress.power_cut(node);
                    kernel.faults.note_effect(node, Effect::PowerCut);
                }
                self.nodes[node.0 as usize].end_operations(kernel, !is_power_cut);
                self.nodes[node.0 as usize].crash(kernel, &mut self.corruption, kind);
                self.crash_volumes(kernel, clocks, node, kind);
                is_power_cut
            }
            Down::CrashAndWipe => {
                disk.end_operations(kernel, false);
                disk.wipe();
                disk.call_log.reset(kernel.now, "the disk is wiped");
                self.corruption.wiped(node);
                true
            }
        }
    }

    /// Counts a power cut, unless the run has reached its limit.
    fn admit_power_cut(&mut self, now: SimTime) -> bool {
        match &mut self.power_cuts_left {
            _ if self.last_power_cut == Some(now) => {}
            Some(0) => return false,
            Some(left) => *left -= 1,
            None => {}
        }
        self.last_power_cut = Some(now);
        true
    }

    /// Makes all changes of all disks durable at once.
    pub(crate) fn sync_all<E>(&mut self, kernel: &mut Kernel<E>) {
        for disk in &mut self.nodes {
            disk.sync_all(kernel, &mut self.corruption, "all disks are synced");
        }
    }

    /// Removes all but the trees at `tops` and the directories above them. No file may be open.
    pub(crate) fn keep_only<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, tops: &[PathBuf]) {
        let disk = &mut self.nodes[node.0 as usize];
        disk.sync_all(kernel, &mut self.corruption, "the container is replaced");
        disk.tree.keep_only(tops);
        disk.commit_metadata();
        disk.free_bytes_min = 0;
    }

    /// Delays all further operations of a disk until this time.
    pub(crate) fn hang<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, until: SimTime) {
        self.nodes[node.0 as usize].device.hang(until);
        kernel.fault(FaultFamily::DiskStall, Some(node), || format!("until {until}"));
    }

    /// Lets each sync of a disk take `time` longer, until its delays end.
    pub(crate) fn slow_syncs(&mut self, node: NodeId, time: std::time::Duration) {
        self.nodes[node.0 as usize].device.extra_sync_nanos = time.as_nanos().try_into().unwrap_or(u64::MAX);
    }

    /// Decides the effect of the node's next crash, which is otherwise drawn.
    pub(crate) fn set_next_crash(&mut self, node: NodeId, kind: CrashKind) {
        self.nodes[node.0 as usize].next_crash = Some(kind);
    }

    /// Whether a power cut has torn a page on ext4.
    pub(crate) fn has_torn_page(&self) -> bool {
        self.nodes.iter().any(|disk| disk.has_torn_page)
    }

    /// Whether the budget allows the node to lose its disk. Counts a refusal.
    pub(crate) fn admit_wipe(&mut self, node: NodeId) -> bool {
        self.corruption.admit_wipe(node)
    }

    /// Like [`Self::admit_wipe`], for a wipe that the test asks for by name.
    pub(crate) fn admit_planned_wipe(&mut self, node: NodeId) -> bool {
        self.has_default_budget || self.admit_wipe(node)
    }

    /// Starts an operation for boot number `boot` of `node`. `bytes` is the data of a write.
    pub(crate) fn submit<E: From<DiskDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        home: (NodeId, u32),
        request: Request,
        user: Option<UserId>,
        bytes: &[u8],
    ) -> OperationId {
        let (node, boot) = home;
        let disk = &mut self.nodes[node.0 as usize];
        let buffer = self.operations.take_buffer(bytes);
        let mut operation = Operation::new(node, kernel.task, request, buffer);
        operation.user = user;
        let is_alive = disk.is_up && disk.boot == boot;
        let begun = if is_alive { disk.begin(kernel, &mut operation) } else { Err(is_gone()) };
        match begun {
            Ok(over) => {
                let id = self.operations.next_id();
                let due = kernel.events.put(over, DiskDue(id).into());
                operation.state = State::InFlight { due };
                let caller = self.note_caller(id, &operation, kernel.node);
                if let Request::Write { file, .. } = operation.request {
                    kernel.file_write(caller, self.nodes[node.0 as usize].class_of(file));
                }
                if crash::is_crash_point(&operation.request) {
                    kernel.disk_call(caller, operation.request.kind());
                }
            }
            Err(error) => operation.state = State::Over(Err(error)),
        }
        self.operations.add(operation)
    }

    /// Returns the result of an operation once. Until the operation completes, registers `waker`. The caller must
    /// return the buffer of a read with [`Self::give_buffer`].
    pub(crate) fn poll<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: OperationId,
        waker: Waker,
    ) -> Poll<Completion> {
        let Some(operation) = self.operations.get_mut(id) else {
            kernel.discard(Some(waker));
            return Poll::Ready(Completion { outcome: Err(is_gone()), buffer: Vec::new() });
        };
        if matches!(operation.state, State::InFlight { .. }) {
            kernel.wait(operation.wait());
            kernel.discard(operation.waker.replace(waker));
            return Poll::Pending;
        }
        kernel.discard(Some(waker));
        let operation = self.operations.remove(id);
        kernel.discard(operation.waker);
        let State::Over(outcome) = operation.state else { unreachable!("it is not in flight") };
        Poll::Ready(Completion { outcome, buffer: operation.buffer })
    }

    /// Records that the caller no longer waits for the operation. It still completes.
    pub(crate) fn abandon<E>(&mut self, kernel: &mut Kernel<E>, id: OperationId) {
        let Some(operation) = self.operations.get_mut(id) else { return };
        kernel.discard(operation.waker.take());
        if matches!(operation.state, State::InFlight { .. }) {
            operation.is_abandoned = true;
            return;
        }
        let operation = self.operations.remove(id);
        self.settle_abandoned(kernel, operation);
    }

    /// Completes an operation, and wakes the task that waits for it.
    pub(crate) fn handle_due<E>(&mut self, kernel: &mut Kernel<E>, clocks: &Clocks, due: DiskDue) {
        let Some(mut operation) = self.operations.take(due.0) else { return };
        let caller = self.take_caller(kernel, due.0, &operation);
        let disk = &mut self.nodes[operation.node.0 as usize];
        disk.tree.now = clocks.file_time(kernel, operation.node);
        let before = (kernel.node.replace(operation.node), kernel.task);
        kernel.task = operation.task;
        let outcome = disk.perform(kernel, &mut self.corruption, &mut operation);
        if matches!(operation.request, Request::Sync { .. }) {
            kernel.progress.sync_ended(caller);
        }
        (kernel.node, kernel.task) = before;
        operation.state = State::Over(outcome);
        kernel.wake(operation.waker.take());
        if operation.is_abandoned {
            self.operations.forget(due.0);
            self.settle_abandoned(kernel, operation);
        } else {
            self.operations.put_back(due.0, operation);
        }
    }

    /// Takes back a buffer from [`Self::poll`], for reuse.
    pub(crate) fn give_buffer(&mut self, buffer: Vec<u8>) {
        self.operations.give_buffer(buffer);
    }

    /// Records that the program dropped its last handle to the file. Operations in flight still complete.
    pub(crate) fn drop_file<E>(&mut self, kernel: &mut Kernel<E>, file: FileId) {
        let disk = &mut self.nodes[file.node.0 as usize];
        if disk.is_up && disk.boot == file.boot {
            disk.release(kernel, &mut self.corruption, file.handle);
        }
    }

    /// Releases a lock that the program dropped.
    pub(crate) fn unlock(&mut self, lock: LockId) {
        let disk = &mut self.nodes[lock.node.0 as usize];
        if disk.is_up && disk.boot == lock.boot {
            disk.tree.file_mut(lock.inode).is_locked = false;
            disk.late.release(lock.inode);
            disk.tree.unuse_file(lock.inode);
        }
    }

    /// The alignment that direct I/O needs for buffers, offsets and lengths on this node.
    pub(crate) fn direct_alignment(&self, node: NodeId) -> Alignment {
        let bytes = self.nodes[node.0 as usize].sector_bytes;
        Alignment { memory_bytes: bytes, offset_bytes: bytes as u64 }
    }

    /// Cleans up after an abandoned operation. Closes a file or lock that it opened, and keeps the error of a write for
    /// the next sync.
    fn settle_abandoned<E>(&mut self, kernel: &mut Kernel<E>, operation: Operation) {
        let disk = &mut self.nodes[operation.node.0 as usize];
        let State::Over(outcome) = operation.state else { unreachable!("it is over") };
        match (outcome, operation.request) {
            (Ok(Response::File(file)), _) => disk.release(kernel, &mut self.corruption, file.handle),
            (Ok(Response::Lock(lock)), _) => self.unlock(lock),
            (Err(error), Request::Write { file, .. }) => {
                if let Some(handle) = disk.handle_mut(file) {
                    handle.dropped_error.get_or_insert(error);
                }
            }
            _ => {}
        }
        self.operations.give_buffer(operation.buffer);
    }
}

impl Disk {
    /// Starts an operation, and returns the time when it completes.
    fn begin<E>(&mut self, kernel: &mut Kernel<E>, operation: &mut Operation) -> io::Result<SimTime> {
        let load = match &operation.request {
            Request::Read { bytes, .. } => Load::Read { bytes: *bytes },
            Request::Write { .. } => Load::Write { bytes: operation.buffer.len() },
            Request::Sync { .. } | Request::SyncDir { .. } => Load::Sync,
            Request::Space | Request::FileMetadata { .. } | Request::Close { .. } => {
                return self.begin_without_device(kernel, operation);
            }
            Request::Open { .. }
            | Request::OpenUnnamed { .. }
            | Request::List { .. }
            | Request::Metadata { .. }
            | Request::ReadLink { .. } => Load::Read { bytes: 0 },
            Request::CreateDirAll { .. }
            | Request::CreateEntry { .. }
            | Request::Exchange { .. }
            | Request::SetAttributes { .. }
            | Request::SetFileAttributes { .. }
            | Request::Rename { .. }
            | Request::Remove { .. }
            | Request::RemoveDir { .. }
            | Request::Lock { .. }
            | Request::Allocate { .. }
            | Request::SetLen { .. } => Load::Write { bytes: 0 },
        };
        self.hold(operation)?;
        let over = self.device.finish_time(load, kernel);
        let mut over = self.late.begin(&operation.request, kernel.now, over);
        if let Some(file) = operation.request.file() {
            let inode = self.inode_of(file);
            let file = self.tree.file_mut(inode);
            if matches!(operation.request, Request::Sync { .. }) {
                over = over.max(file.busy_until.after_nanos(1));
                operation.write_number = file.write_count;
            } else if operation.request.changes_file() {
                file.write_count += 1;
                operation.write_number = file.write_count;
            }
            file.busy_until = file.busy_until.max(over);
        } else {
            if matches!(operation.request, Request::SyncDir { .. }) {
                over = over.max(self.names_busy_until.after_nanos(1));
            }
            self.names_busy_until = self.names_busy_until.max(over);
        }
        Ok(over)
    }

    fn begin_without_device<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        operation: &mut Operation,
    ) -> io::Result<SimTime> {
        self.hold(operation)?;
        Ok(match operation.request {
            Request::Close { file } => {
                let inode = self.inode_of(file);
                self.tree.file(inode).busy_until.max(kernel.now).after_nanos(1)
            }
            _ => kernel.now.after_nanos(1),
        })
    }

    /// Checks that the operation's file is open, and keeps it open until [`Self::perform`] has run.
    fn hold(&mut self, operation: &mut Operation) -> io::Result<()> {
        let Some(file) = operation.request.file() else { return Ok(()) };
        let handle = self.handle_mut(file).ok_or_else(is_gone)?;
        if handle.is_closed {
            return Err(io::Error::new(ErrorKind::NotConnected, "the file was closed"));
        }
        handle.user_count += 1;
        operation.inode = Some(handle.inode);
        Ok(())
    }

    fn add_handle(&mut self, inode: InodeId, options: OpenOptions, class: FileClass) -> FileId {
        let handle = Handle {
            inode,
            access: options.access(),
            is_direct: options.is_direct(),
            is_append: options.is_append(),
            is_closed: false,
            is_storing: false,
            is_poisoned: false,
            has_unreported_error: false,
            class,
            dropped_error: None,
            user_count: 1,
            path: None,
        };
        let free = self.handles.iter().position(Option::is_none).unwrap_or_else(|| {
            self.handles.push(None);
            self.handles.len() - 1
        });
        self.handles[free] = Some(handle);
        let handle = u32::try_from(free).expect("a node must have fewer than 2^32 open files");
        FileId { node: self.node, boot: self.boot, handle }
    }

    /// Removes one user of an open file, and closes it after the last one.
    fn release<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap, handle: u32) {
        let entry = &mut self.handles[handle as usize];
        let Some(open) = entry else { unreachable!("a file must stay open while it is in use") };
        open.user_count -= 1;
        if open.user_count == 0 {
            let inode = open.inode;
            *entry = None;
            self.record_close(kernel.now, handle);
            self.journal_close(kernel, corruption, inode);
            self.tree.unuse_file(inode);
        }
    }

    /// Closes the files and releases the locks of a process that has ended.
    fn close_all<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap) {
        for inode in self.journal.iter().flat_map(Journal::emptied).collect::<Vec<_>>() {
            self.journal_close(kernel, corruption, inode);
        }
        self.tree.release_all();
    }

    fn sync_all<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap, cause: &'static str) {
        self.catch_up(kernel, corruption);
        for inode in self.tree.files().map(|(inode, _)| inode).collect::<Vec<_>>() {
            self.write_back(kernel, corruption, inode, &Covered::ALL, kernel.now);
        }
        self.commit_metadata();
        self.call_log.reset(kernel.now, cause);
    }

    /// Removes all files, and restores those of the image.
    fn wipe(&mut self) {
        self.tree.wipe();
        if let Some(image) = &self.image {
            self.tree = image.durable_copy(&self.tree);
        }
        self.journal = self.journal.take().map(|_| Journal::default());
        self.free_bytes_min = 0;
    }

    fn handle_mut(&mut self, file: FileId) -> Option<&mut Handle> {
        let is_of_this_boot = file.boot == self.boot;
        self.handles.get_mut(file.handle as usize).filter(|_| is_of_this_boot)?.as_mut()
    }

    fn class_of(&self, file: FileId) -> FileClass {
        self.handles[file.handle as usize].as_ref().expect("a file must stay open while it is in use").class
    }

    fn inode_of(&self, file: FileId) -> InodeId {
        self.handles[file.handle as usize].as_ref().expect("a file must stay open while it is in use").inode
    }
}

fn is_gone() -> io::Error {
    io::Error::new(ErrorKind::NotConnected, "the node has gone down, and closed its files")
}
