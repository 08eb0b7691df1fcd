//! The file of an io_uring: its two queues, in memory that the program maps.
//!
//! The program can overwrite any of that memory. So the kernel keeps its own sizes and positions, and bounds each
//! number that it reads.

use std::collections::{BTreeSet, VecDeque};
use std::mem::take;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::{FileId, Files, Kind, ready};
use crate::kernel::MemoryFile;
use crate::wire::Errno;

#[derive(Debug)]
pub(in crate::kernel) struct Queues {
    memory: Arc<MemoryFile>,
    pub(in crate::kernel) submissions: Shape,
    pub(in crate::kernel) completions: Shape,
    submission_head: u32,
    completion_tail: u32,
    flags: u32,
    /// The completions that have found the queue full.
    pub(in crate::kernel) overflow: VecDeque<Completion>,
    /// Whether work waits for the next io_uring_enter(2).
    pub(in crate::kernel) has_deferred_work: bool,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::kernel) struct Shape {
    /// A power of two.
    pub(in crate::kernel) entries: u32,
    pub(in crate::kernel) entry_bytes: u32,
}

/// `struct io_uring_cqe`.
#[derive(Clone, Copy, Debug)]
pub(in crate::kernel) struct Completion {
    pub(in crate::kernel) user_data: u64,
    pub(in crate::kernel) result: i32,
    pub(in crate::kernel) flags: u32,
}

/// The changes of files that rings have not handled yet.
#[derive(Debug, Default)]
pub(in crate::kernel) struct RingEvents {
    /// The [polled](Files::poll_for_ring) files that may have become ready.
    pub(in crate::kernel) touched: BTreeSet<FileId>,
    pub(in crate::kernel) closed: Vec<FileId>,
}

impl Files {
    pub(in crate::kernel) fn open_ring(&mut self, queues: Queues) -> FileId {
        self.add(Kind::Ring(Box::new(queues)))
    }

    /// `None` if the file is closed, or is no ring.
    pub(in crate::kernel) fn queues(&mut self, id: FileId) -> Option<&mut Queues> {
        if let Kind::Ring(queues) = &mut self.open.get_mut(&id)?.kind { Some(queues) } else { None }
    }

    /// The memory and its offset for an mmap(2) of a file, if that is a ring.
    pub fn ring_memory(
        &mut self,
        id: FileId,
        offset: u64,
        length: u64,
    ) -> Result<Option<(Arc<MemoryFile>, u64)>, Errno> {
        let Some(queues) = self.queues(id) else { return Ok(None) };
        let (start, end) = match offset {
            MAP_SUBMISSIONS | MAP_COMPLETIONS => (0, queues.entries_start()),
            MAP_ENTRIES => (queues.entries_start(), queues.end()),
            _ => return Err(libc::EINVAL),
        };
        if length > (end - start).into() {
            Err(libc::EINVAL)
        } else {
            Ok(Some((queues.memory.clone(), start.into())))
        }
    }

    /// Reports the changes of this file in [`RingEvents`] from now on.
    pub(in crate::kernel) fn poll_for_ring(&mut self, id: FileId) {
        self.file(id).is_polled_by_ring = true;
    }

    pub(in crate::kernel) fn is_eventfd(&self, id: FileId) -> bool {
        matches!(self.open[&id].kind, Kind::Event(_))
    }
}

impl Queues {
    pub(in crate::kernel) const NEEDS_WAKEUP: u32 = 1;
    const HAS_OVERFLOW: u32 = 2;
    pub(in crate::kernel) const HAS_TASK_WORK: u32 = 4;

    pub(in crate::kernel) fn new(
        memory: Arc<MemoryFile>,
        submissions: Shape,
        completions: Shape,
    ) -> Result<Self, Errno> {
        let queues = Self {
            memory,
            submissions,
            completions,
            submission_head: 0,
            completion_tail: 0,
            flags: 0,
            overflow: VecDeque::new(),
            has_deferred_work: false,
        };
        queues.memory.file.set_len(queues.end().into()).map_err(|_| libc::ENOMEM)?;
        queues.set(SQ_MASK, submissions.entries - 1);
        queues.set(CQ_MASK, completions.entries - 1);
        queues.set(SQ_ENTRIES, submissions.entries);
        queues.set(CQ_ENTRIES, completions.entries);
        Ok(queues)
    }

    /// `struct io_sqring_offsets` and `struct io_cqring_offsets`.
    pub(in crate::kernel) fn offsets(&self) -> [[u32; 10]; 2] {
        [
            [SQ_HEAD, SQ_TAIL, SQ_MASK, SQ_ENTRIES, SQ_FLAGS, SQ_DROPPED, self.array_start(), 0, 0, 0],
            [CQ_HEAD, CQ_TAIL, CQ_MASK, CQ_ENTRIES, CQ_DROPPED, CQ_START, CQ_FLAGS, 0, 0, 0],
        ]
    }

    pub(in crate::kernel) fn submission_count(&self) -> u32 {
        self.get(SQ_TAIL).wrapping_sub(self.submission_head).min(self.submissions.entries)
    }

    pub(in crate::kernel) fn completion_count(&self) -> u32 {
        self.completion_tail.wrapping_sub(self.get(CQ_HEAD)).min(self.completions.entries)
    }

    /// Takes the next submission, if there is one. One with an invalid index is dropped.
    pub(in crate::kernel) fn pop(&mut self) -> Option<[u8; 64]> {
        if self.submission_count() == 0 {
            return None;
        }
        let index = self.get(self.array_start() + self.submission_head % self.submissions.entries * 4);
        self.submission_head = self.submission_head.wrapping_add(1);
        self.set(SQ_HEAD, self.submission_head);
        if index >= self.submissions.entries {
            self.set(SQ_DROPPED, self.get(SQ_DROPPED).wrapping_add(1));
            return None;
        }
        Some(self.read(self.entries_start() + index * self.submissions.entry_bytes))
    }

    pub(in crate::kernel) fn has_space(&self) -> bool {
        self.overflow.is_empty() && self.completion_count() < self.completions.entries
    }

    pub(in crate::kernel) fn push(&mut self, completion: Completion) {
        if self.has_space() {
            self.append(completion);
        } else {
            self.overflow.push_back(completion);
            self.set_flag(Self::HAS_OVERFLOW, true);
        }
    }

    /// Moves completions from the overflow list into the queue. Returns whether it has moved any.
    pub(in crate::kernel) fn flush(&mut self) -> bool {
        if self.overflow.is_empty() {
            return false;
        }
        let mut overflow = take(&mut self.overflow);
        let count = overflow.len().min((self.completions.entries - self.completion_count()) as usize);
        overflow.drain(..count).for_each(|completion| self.append(completion));
        self.set_flag(Self::HAS_OVERFLOW, !overflow.is_empty());
        self.overflow = overflow;
        count > 0
    }

    pub(in crate::kernel) fn set_flag(&mut self, flag: u32, is_on: bool) {
        if is_on != (self.flags & flag != 0) {
            self.flags ^= flag;
            self.set(SQ_FLAGS, self.flags);
        }
    }

    pub(in crate::kernel) fn is_eventfd_enabled(&self) -> bool {
        self.get(CQ_FLAGS) & 1 == 0
    }

    pub(super) fn readiness(&self) -> u32 {
        ready::when(
            self.has_deferred_work || !self.overflow.is_empty() || self.completion_count() > 0,
            ready::IN,
        ) | ready::when(self.submission_count() < self.submissions.entries, ready::OUT)
    }

    fn append(&mut self, Completion { user_data, result, flags }: Completion) {
        let Shape { entries, entry_bytes } = self.completions;
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&user_data.to_ne_bytes());
        bytes[8..12].copy_from_slice(&result.to_ne_bytes());
        bytes[12..16].copy_from_slice(&flags.to_ne_bytes());
        self.write(CQ_START + self.completion_tail % entries * entry_bytes, &bytes[..entry_bytes as usize]);
        self.completion_tail = self.completion_tail.wrapping_add(1);
        self.set(CQ_TAIL, self.completion_tail);
    }

    fn array_start(&self) -> u32 {
        (CQ_START + self.completions.entries * self.completions.entry_bytes).next_multiple_of(64)
    }

    fn entries_start(&self) -> u32 {
        (self.array_start() + self.submissions.entries * 4).next_power_of_two().max(PAGE_BYTES)
    }

    fn end(&self) -> u32 {
        self.entries_start() + (self.submissions.entries * self.submissions.entry_bytes).max(PAGE_BYTES)
    }

    fn get(&self, offset: u32) -> u32 {
        u32::from_ne_bytes(self.read(offset))
    }

    fn set(&self, offset: u32, value: u32) {
        self.write(offset, &value.to_ne_bytes());
    }

    fn read<const N: usize>(&self, offset: u32) -> [u8; N] {
        let mut bytes = [0; N];
        self.memory.file.read_exact_at(&mut bytes, offset.into()).expect("no program can truncate a ring");
        bytes
    }

    fn write(&self, offset: u32, bytes: &[u8]) {
        self.memory.file.write_all_at(bytes, offset.into()).expect("the machine must have memory for a ring");
    }
}

// The offsets of the shared words. Programs get them from io_uring_setup(2).
const SQ_HEAD: u32 = 0;
const SQ_TAIL: u32 = 4;
const CQ_HEAD: u32 = 8;
const CQ_TAIL: u32 = 12;
const SQ_MASK: u32 = 16;
const CQ_MASK: u32 = 20;
const SQ_ENTRIES: u32 = 24;
const CQ_ENTRIES: u32 = 28;
const SQ_DROPPED: u32 = 32;
const SQ_FLAGS: u32 = 36;
const CQ_FLAGS: u32 = 40;
const CQ_DROPPED: u32 = 44;
const CQ_START: u32 = 64;

// The offsets of mmap(2).
const MAP_SUBMISSIONS: u64 = 0;
const MAP_COMPLETIONS: u64 = 0x800_0000;
const MAP_ENTRIES: u64 = 0x1000_0000;
const PAGE_BYTES: u32 = 4096;
