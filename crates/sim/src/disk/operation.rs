//! Disk operations: the requests, and the state of those in flight.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::task::Waker;

use samestep_provider_traits::{Attributes, DirEntry, Metadata, NewEntry, OpenOptions, Space};

use super::tree::InodeId;
use super::{FileId, LockId, UserId};
use crate::kernel::event_queue::EventId;
use crate::kernel::trace::{DiskOperation, NO_FILE, TaskId};
use crate::kernel::{NodeId, Wait};

/// An operation that a program requests from its disk. Paths were checked to be relative.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Open { path: PathBuf, options: OpenOptions },
    OpenUnnamed { path: PathBuf, options: OpenOptions },
    CreateDirAll { path: PathBuf },
    Rename { from: PathBuf, to: PathBuf },
    Exchange { a: PathBuf, b: PathBuf },
    CreateEntry { path: PathBuf, entry: NewEntry },
    ReadLink { path: PathBuf },
    SetAttributes { path: PathBuf, attributes: Attributes },
    Remove { path: PathBuf },
    RemoveDir { path: PathBuf },
    List { path: PathBuf },
    Metadata { path: PathBuf },
    SyncDir { path: PathBuf },
    Lock { path: PathBuf },
    Space,
    Read { file: FileId, offset: u64, bytes: usize },
    Write { file: FileId, offset: u64 },
    Sync { file: FileId, is_data_only: bool, range: Option<Range<u64>> },
    Allocate { file: FileId, length: u64, keeps_len: bool },
    SetLen { file: FileId, length: u64 },
    FileMetadata { file: FileId },
    SetFileAttributes { file: FileId, attributes: Attributes },
    Close { file: FileId },
}

/// The result of a successful operation.
#[derive(Clone, Debug)]
pub(crate) enum Response {
    Done,
    Count(usize),
    File(FileId),
    Lock(LockId),
    List(Vec<DirEntry>),
    Metadata(Metadata),
    Path(PathBuf),
    Space(Space),
}

/// A completed operation. The buffer contains the bytes of a read.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) outcome: io::Result<Response>,
    pub(crate) buffer: Vec<u8>,
}

/// Identifies an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OperationId {
    slot: u32,
    generation: u32,
}

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) node: NodeId,
    pub(super) task: Option<TaskId>,
    pub(super) request: Request,
    pub(super) user: Option<UserId>,
    /// The open file that the operation uses, if any.
    pub(super) inode: Option<InodeId>,
    /// The bytes to write, or the bytes that were read.
    pub(super) buffer: Vec<u8>,
    /// For a change of a file: its number among the changes. For a sync: the number of the last change before it.
    pub(super) write_number: u64,
    pub(super) state: State,
    pub(super) waker: Option<Waker>,
    pub(super) is_abandoned: bool,
    /// Whether a crash has come before its end.
    pub(super) is_interrupted: bool,
    /// The position among all operations, in the order in which they started.
    order: u64,
}

#[derive(Debug)]
pub(super) enum State {
    New,
    InFlight { due: EventId },
    Over(io::Result<Response>),
}

/// All operations that are in flight, or complete but not polled yet, and buffers for reuse.
#[derive(Debug, Default)]
pub(super) struct Operations {
    slots: Vec<Slot>,
    free: Vec<u32>,
    buffers: Vec<Vec<u8>>,
    begun: u64,
}

#[derive(Debug, Default)]
struct Slot {
    generation: u32,
    operation: Option<Operation>,
}

impl Request {
    /// The open file that the request uses, if any.
    pub(super) fn file(&self) -> Option<FileId> {
        match self {
            Self::Read { file, .. }
            | Self::Write { file, .. }
            | Self::Sync { file, .. }
            | Self::Allocate { file, .. }
            | Self::SetLen { file, .. }
            | Self::FileMetadata { file }
            | Self::SetFileAttributes { file, .. }
            | Self::Close { file } => Some(*file),
            _ => None,
        }
    }

    /// The paths in the request. A rename has two.
    pub(super) fn paths(&self) -> [Option<&Path>; 2] {
        match self {
            Self::Rename { from, to } | Self::Exchange { a: from, b: to } => [Some(from), Some(to)],
            Self::Open { path, .. }
            | Self::OpenUnnamed { path, .. }
            | Self::SyncDir { path }
            | Self::Remove { path }
            | Self::RemoveDir { path }
            | Self::CreateDirAll { path }
            | Self::CreateEntry { path, .. }
            | Self::ReadLink { path }
            | Self::SetAttributes { path, .. }
            | Self::List { path }
            | Self::Metadata { path }
            | Self::Lock { path } => [Some(path), None],
            _ => [None; 2],
        }
    }

    /// The kind that traces record.
    pub(super) fn kind(&self) -> DiskOperation {
        match self {
            Self::Open { .. } | Self::OpenUnnamed { .. } => DiskOperation::Open,
            Self::Read { .. } => DiskOperation::Read,
            Self::Write { .. } => DiskOperation::Write,
            Self::Sync { .. } => DiskOperation::Sync,
            Self::SyncDir { .. } => DiskOperation::SyncDir,
            Self::Rename { .. } | Self::Exchange { .. } => DiskOperation::Rename,
            Self::Remove { .. } | Self::RemoveDir { .. } => DiskOperation::Remove,
            Self::Allocate { .. } | Self::SetLen { .. } => DiskOperation::Resize,
            _ => DiskOperation::Other,
        }
    }

    /// Whether the request changes the bytes or the length of an open file.
    pub(super) fn changes_file(&self) -> bool {
        matches!(self, Self::Write { .. } | Self::Allocate { .. } | Self::SetLen { .. })
    }

    /// Whether the request changes names. A file that `Open` creates is not included.
    pub(super) fn changes_names(&self) -> bool {
        matches!(
            self,
            Self::CreateDirAll { .. }
                | Self::CreateEntry { .. }
                | Self::Exchange { .. }
                | Self::Rename { .. }
                | Self::Remove { .. }
                | Self::RemoveDir { .. }
        )
    }
}

impl Operation {
    pub(super) fn new(node: NodeId, task: Option<TaskId>, request: Request, buffer: Vec<u8>) -> Self {
        let state = State::New;
        Self {
            node,
            task,
            request,
            user: None,
            inode: None,
            buffer,
            write_number: 0,
            state,
            waker: None,
            is_abandoned: false,
            is_interrupted: false,
            order: 0,
        }
    }

    /// Describes the operation for the task that waits for it.
    pub(super) fn wait(&self) -> Wait {
        Wait::Disk { operation: self.request.kind(), file: self.inode.map_or(NO_FILE, u64::from) }
    }
}

impl Operations {
    /// The id that [`Self::add`] will return next.
    pub(super) fn next_id(&mut self) -> OperationId {
        let slot = self.free.last().copied().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            let slot = u32::try_from(self.slots.len() - 1)
                .expect("a world must have fewer than 2^32 disk operations");
            self.free.push(slot);
            slot
        });
        OperationId { slot, generation: self.slots[slot as usize].generation }
    }

    pub(super) fn add(&mut self, mut operation: Operation) -> OperationId {
        let id = self.next_id();
        self.free.pop();
        operation.order = self.begun;
        self.begun += 1;
        self.slots[id.slot as usize].operation = Some(operation);
        id
    }

    pub(super) fn get_mut(&mut self, id: OperationId) -> Option<&mut Operation> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        slot.operation.as_mut().filter(|_| slot.generation == id.generation)
    }

    /// Removes the operation to perform it. The caller must then call [`Self::put_back`] or [`Self::forget`].
    pub(super) fn take(&mut self, id: OperationId) -> Option<Operation> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        if slot.generation == id.generation { slot.operation.take() } else { None }
    }

    pub(super) fn put_back(&mut self, id: OperationId, operation: Operation) {
        self.slots[id.slot as usize].operation = Some(operation);
    }

    pub(super) fn forget(&mut self, id: OperationId) {
        let slot = &mut self.slots[id.slot as usize];
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(id.slot);
    }

    /// The operations of `node` that are in flight.
    pub(super) fn in_flight(&self, node: NodeId) -> impl Iterator<Item = &Operation> {
        let all = self.slots.iter().filter_map(|slot| slot.operation.as_ref());
        all.filter(move |it| it.node == node && matches!(it.state, State::InFlight { .. }))
    }

    /// Removes an operation that exists.
    pub(super) fn remove(&mut self, id: OperationId) -> Operation {
        let operation = self.take(id).expect("only an operation that exists can be removed");
        self.forget(id);
        operation
    }

    /// Removes all operations of `node`, in the order in which they started.
    pub(super) fn take_all_of(&mut self, node: NodeId) -> Vec<Operation> {
        let mut taken = Vec::new();
        for (slot, number) in self.slots.iter_mut().zip(0..) {
            if slot.operation.as_ref().is_some_and(|operation| operation.node == node) {
                taken.extend(slot.operation.take());
                slot.generation = slot.generation.wrapping_add(1);
                self.free.push(number);
            }
        }
        taken.sort_by_key(|operation| operation.order);
        taken
    }

    /// Returns a buffer that contains `bytes`.
    pub(super) fn take_buffer(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buffer = self.buffers.pop().unwrap_or_default();
        buffer.extend_from_slice(bytes);
        buffer
    }

    pub(super) fn give_buffer(&mut self, mut buffer: Vec<u8>) {
        if buffer.capacity() > 0 && self.buffers.len() < BUFFERS_MAX {
            buffer.clear();
            self.buffers.push(buffer);
        }
    }
}

/// Maximum number of buffers that are kept for reuse.
const BUFFERS_MAX: usize = 64;
