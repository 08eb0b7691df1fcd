//! pipe(7) and fifo(7).

use std::collections::{BTreeSet, VecDeque};

use super::{ANONYMOUS_INODES, FileId, Files, Kind, ready, take_bytes};
use crate::wire::Errno;

#[derive(Debug, Default)]
pub(super) struct Pipe {
    bytes: VecDeque<u8>,
    readers: BTreeSet<FileId>,
    writers: BTreeSet<FileId>,
    /// Ends that were ever opened for reading, and for writing.
    opened: [u64; 2],
    /// `None` is the default.
    capacity: Option<usize>,
}

#[derive(Debug)]
pub(super) struct PipeEnd {
    pub(super) inode: u64,
    /// The access mode of open(2).
    pub(super) access: i32,
    /// If the other side was closed when this end was opened: the number of its ends that were opened until then.
    alone_since: Option<u64>,
}

impl Files {
    /// The reading and the writing end of a new pipe.
    pub fn open_pipe(&mut self) -> [FileId; 2] {
        let inode = FileId(self.opened).inode();
        [libc::O_RDONLY, libc::O_WRONLY].map(|access| self.open_fifo(inode, access))
    }

    /// Opens an end of the FIFO with this inode number.
    pub fn open_fifo(&mut self, inode: u64, access: i32) -> FileId {
        let pipe = self.pipes.entry(inode).or_default();
        let alone_since = match access {
            // Only a FIFO with a name waits for its other side.
            _ if inode & ANONYMOUS_INODES != 0 => None,
            libc::O_RDONLY => pipe.writers.is_empty().then_some(pipe.opened[WRITERS]),
            libc::O_WRONLY => pipe.readers.is_empty().then_some(pipe.opened[READERS]),
            _ => None,
        };
        let id = self.add(Kind::Pipe(PipeEnd { inode, access, alone_since }));
        let pipe = self.pipe(inode);
        if access != libc::O_WRONLY {
            pipe.readers.insert(id);
            pipe.opened[READERS] += 1;
        }
        if access != libc::O_RDONLY {
            pipe.writers.insert(id);
            pipe.opened[WRITERS] += 1;
        }
        self.wake_sleepers();
        id
    }

    /// Whether the other side of a FIFO has been open since this end is.
    pub fn has_met_other_end(&self, id: FileId) -> bool {
        matches!(&self.open[&id].kind, Kind::Pipe(end) if self.pipes[&end.inode].has_met_other_side(end))
    }

    /// The capacity of a pipe, as `F_GETPIPE_SZ` has it.
    pub fn pipe_capacity(&self, id: FileId) -> Result<usize, Errno> {
        let Kind::Pipe(end) = &self.open[&id].kind else { return Err(libc::EBADF) };
        Ok(self.pipes[&end.inode].capacity.unwrap_or(PIPE_BYTES))
    }

    /// Undoes the read of these bytes from a pipe.
    pub fn return_to_pipe(&mut self, id: FileId, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let pipe = self.pipe_of(id);
        bytes.iter().rev().for_each(|byte| pipe.bytes.push_front(*byte));
        // A writer may have used the space meanwhile.
        pipe.capacity = Some(pipe.capacity.unwrap_or(PIPE_BYTES).max(pipe.bytes.len()));
        pipe.readers.clone().into_iter().for_each(|reader| self.touch_for(reader, ready::INPUT));
    }

    /// Returns the new capacity, which is a power of two and at least a page.
    pub fn set_pipe_capacity(&mut self, id: FileId, bytes: usize) -> Result<usize, Errno> {
        self.pipe_capacity(id)?;
        let (capacity, pipe) = (bytes.max(libc::PIPE_BUF).next_power_of_two(), self.pipe_of(id));
        if capacity > PIPE_BYTES_MAX {
            return Err(libc::EPERM);
        }
        if capacity < pipe.bytes.len() {
            return Err(libc::EBUSY);
        }
        pipe.capacity = Some(capacity);
        pipe.writers.clone().into_iter().for_each(|writer| self.touch_for(writer, ready::OUTPUT));
        Ok(capacity)
    }

    pub(super) fn read_pipe(&mut self, id: FileId, buffer: &mut [u8], is_peek: bool) -> Result<usize, Errno> {
        let pipe = self.pipe_of(id);
        if !pipe.readers.contains(&id) {
            return Err(libc::EBADF);
        }
        if pipe.bytes.is_empty() && !pipe.writers.is_empty() && !buffer.is_empty() {
            return Err(libc::EAGAIN);
        }
        // As on Linux, a writer is notified of free space only if it had none.
        let was_full = pipe.free_space() < libc::PIPE_BUF;
        let count = take_bytes(&mut pipe.bytes, buffer, is_peek);
        if was_full {
            pipe.writers.clone().into_iter().for_each(|writer| self.touch_for(writer, ready::OUTPUT));
        }
        Ok(count)
    }

    pub(super) fn write_pipe(&mut self, id: FileId, bytes: &[u8]) -> Result<usize, Errno> {
        let pipe = self.pipe_of(id);
        if !pipe.writers.contains(&id) {
            return Err(libc::EBADF);
        }
        if pipe.readers.is_empty() && !bytes.is_empty() {
            return Err(libc::EPIPE);
        }
        let free_space = pipe.free_space();
        let needed = if bytes.len() <= libc::PIPE_BUF { bytes.len() } else { 1 };
        if free_space < needed {
            return Err(libc::EAGAIN);
        }
        let count = bytes.len().min(free_space);
        pipe.bytes.extend(&bytes[..count]);
        pipe.readers.clone().into_iter().for_each(|reader| self.touch_for(reader, ready::INPUT));
        Ok(count)
    }

    pub(super) fn close_pipe(&mut self, id: FileId, end: &PipeEnd) {
        let pipe = self.pipe(end.inode);
        pipe.readers.remove(&id);
        pipe.writers.remove(&id);
        let others: Vec<FileId> = pipe.readers.union(&pipe.writers).copied().collect();
        if others.is_empty() {
            self.pipes.remove(&end.inode);
        }
        for other in others {
            self.touch(other);
        }
    }

    fn pipe_of(&mut self, id: FileId) -> &mut Pipe {
        let Kind::Pipe(PipeEnd { inode, .. }) = self.file(id).kind else {
            unreachable!("the file must be a pipe")
        };
        self.pipe(inode)
    }

    fn pipe(&mut self, inode: u64) -> &mut Pipe {
        self.pipes.get_mut(&inode).expect("a pipe must exist while it has an end")
    }
}

impl Pipe {
    pub(super) fn available(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn readiness(&self, end: &PipeEnd) -> u32 {
        let has_hung_up = self.writers.is_empty() && self.has_met_other_side(end);
        let reading = ready::when(!self.bytes.is_empty(), ready::IN) | ready::when(has_hung_up, ready::HUP);
        let writing = ready::when(self.free_space() >= libc::PIPE_BUF, ready::OUT)
            | ready::when(self.readers.is_empty(), ready::OUT | ready::ERR);
        ready::when(end.access != libc::O_WRONLY, reading)
            | ready::when(end.access != libc::O_RDONLY, writing)
    }

    fn has_met_other_side(&self, end: &PipeEnd) -> bool {
        end.alone_since != Some(self.opened[if end.access == libc::O_RDONLY { WRITERS } else { READERS }])
    }

    fn free_space(&self) -> usize {
        self.capacity.unwrap_or(PIPE_BYTES) - self.bytes.len()
    }
}

const READERS: usize = 0;
const WRITERS: usize = 1;
/// Capacity of a pipe on Linux.
const PIPE_BYTES: usize = 64 * 1024;
/// The default of `/proc/sys/fs/pipe-max-size`.
const PIPE_BYTES_MAX: usize = 1 << 20;
