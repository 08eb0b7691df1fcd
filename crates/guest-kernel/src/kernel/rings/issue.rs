//! Starts an operation, and decides on its next step after each attempt.

use super::abi::{Entry, UserMemory, cqe, net, poll, require, setup, sqe};
use super::opcode::{self, Opcode, Way};
use super::{Copies, Ending, Operation, OperationId, Rings, Stage};
use crate::kernel::files::Completion;
use crate::kernel::{Caller, Contents, Family, FileId, ready};
use crate::wire::Errno;

/// A system call to make for an operation. It must not wait for the readiness of its file.
#[derive(Debug)]
pub struct Call {
    pub id: OperationId,
    pub opcode: Opcode,
    pub entry: Entry,
    pub copies: Copies,
    /// The file that the operation holds.
    pub file: Option<FileId>,
    pub is_retry: bool,
    pub caller: Caller,
    has_worker: bool,
}

impl Call {
    /// Whether Linux tries this `OPENAT` with `O_NONBLOCK`, so that it does not wait for the other end of a FIFO.
    pub fn opens_without_waiting(&self) -> bool {
        !self.entry.has(sqe::ASYNC) && !self.entry.has_option(libc::O_CREAT | libc::O_TRUNC)
    }

    /// Whether other threads may run before [`Rings::handle_result`] gets this result. They must not if the operation is
    /// about to wait for its file, to return a buffer, or to move a descriptor into a slot.
    pub fn may_complete_late(&self, result: Result<i32, Errno>) -> bool {
        self.has_worker && result != Err(libc::EAGAIN) && !self.opcode.is_receive() && self.entry.slot == 0
    }
}

impl Rings<'_> {
    pub(super) fn start(&mut self, id: OperationId, memory: &dyn UserMemory) -> Option<Call> {
        self.add_to_index(id);
        if let Some(timeout) = self.linked_timeout(id) {
            self.add_to_index(timeout);
            self.start_timer(timeout);
        }
        if let Err(errno) = self.acquire(id) {
            self.complete(id, Ending::of(Err(errno)));
            return None;
        }
        if self.queue_for_worker(id) { None } else { self.attempt(id, memory) }
    }

    /// Finds the file and the registered buffer. An earlier operation of the chain may have opened that file.
    fn acquire(&mut self, id: OperationId) -> Result<(), Errno> {
        let &mut Operation { ring, opcode, entry, .. } = self.operation(id);
        if !opcode.has(opcode::FILE) {
            return Ok(());
        }
        let file = self.file_of(ring, entry.fd, entry.has(sqe::FIXED_FILE))?;
        self.files.retain(file);
        self.operation(id).file = Some(file);
        self.state.by_file.insert((file, id));
        if matches!(opcode, Opcode::ReadFixed | Opcode::WriteFixed)
            || opcode == Opcode::SendZc && entry.priority & net::FIXED_BUFFER != 0
        {
            self.ring(ring).buffers.check_registered(&entry)?;
        }
        match opcode.way() {
            Way::Transfer(direction) => self.check_transfer(id, file, direction == ready::OUT),
            _ if opcode.has(opcode::ZERO_COPY) && self.files.socket_kind(file)?.0 == Family::Unix => {
                Err(libc::EOPNOTSUPP)
            }
            _ => Ok(()),
        }
    }

    /// The checks in which a ring differs from preadv2(2) and pwritev2(2), in the order of Linux.
    fn check_transfer(&mut self, id: OperationId, file: FileId, is_write: bool) -> Result<(), Errno> {
        let &mut Operation { ring, entry, .. } = self.operation(id);
        let status = self.files.status_flags(file);
        let is_buffered = status & libc::O_DIRECT == 0;
        let is_polled = self.ring(ring).has(setup::IOPOLL);
        if status & libc::O_ACCMODE == if is_write { libc::O_RDONLY } else { libc::O_WRONLY } {
            return Err(libc::EBADF);
        }
        if is_polled && is_buffered {
            return Err(libc::EOPNOTSUPP);
        }
        require(is_polled || !entry.has_option(libc::RWF_HIPRI))?;
        // ext4 has no buffered write that never waits.
        if is_write && is_buffered && entry.has_option(libc::RWF_NOWAIT) && self.files.named(file).is_ok() {
            return Err(libc::EAGAIN);
        }
        if matches!(entry.offset, 0 | u64::MAX) {
            return Ok(());
        }
        require(i64::try_from(entry.offset.saturating_add(self.operation(id).copies.length())).is_ok())?;
        if self.files.socket_kind(file).is_ok() { Err(libc::ESPIPE) } else { Ok(()) }
    }

    /// Performs an operation of the ring itself, or returns the system call of another one.
    pub(super) fn attempt(&mut self, id: OperationId, memory: &dyn UserMemory) -> Option<Call> {
        self.operation(id).stage = Stage::Running;
        let &mut Operation { ring, thread, opcode, entry, file, is_retry, has_worker, .. } =
            self.operation(id);
        let caller = if has_worker || self.ring(ring).has(setup::SQPOLL) {
            Caller::Worker
        } else {
            Caller::Submitter(thread)
        };
        let result = match (opcode, file) {
            (Opcode::Nop, _) => Ok(0),
            (Opcode::Timeout, _) => {
                self.release_serial(id);
                self.start_timer(id);
                return None;
            }
            (Opcode::TimeoutRemove, _) => self.change_timeout(id),
            (Opcode::PollAdd, Some(file)) => self.poll_file(id, file),
            (Opcode::PollRemove, _) => self.change_poll(ring, &entry),
            (Opcode::AsyncCancel, _) => self.cancel_matching(ring, &entry, Some(id)),
            (Opcode::ProvideBuffers, _) => self.ring(ring).buffers.provide(&entry),
            (Opcode::RemoveBuffers, _) => self.ring(ring).buffers.remove(&entry),
            (Opcode::FilesUpdate, _) => {
                self.update_slots(ring, entry.offset as u32, entry.address, entry.length, memory)
            }
            (Opcode::MsgRing, Some(target)) => self.send_message(target, &entry),
            (Opcode::Close, _) if entry.slot != 0 => self.close_slot(ring, entry.slot - 1),
            (Opcode::Close, _) if self.find(entry.fd).is_ok() => Err(libc::EBADF),
            _ => match self.select_buffer(id, memory) {
                Ok(copies) => {
                    return Some(Call { id, opcode, entry, copies, file, is_retry, caller, has_worker });
                }
                Err(errno) => Err(errno),
            },
        };
        self.handle_result(id, result, memory)
    }

    /// Takes the result of a [`Call`]. Returns the next call of the same operation, if that is due at once.
    pub fn handle_result(
        &mut self,
        id: OperationId,
        mut result: Result<i32, Errno>,
        memory: &dyn UserMemory,
    ) -> Option<Call> {
        let &mut Operation { ring, opcode, entry, .. } = self.operation(id);
        self.release_serial(id);
        if result == Err(libc::EAGAIN) || opcode.is_receive() && !matches!(result, Ok(1..)) {
            self.recycle_buffer(id);
        }
        if opcode.has(opcode::OPENS) && entry.slot != 0 {
            result = result.and_then(|descriptor| self.move_to_slot(ring, descriptor, entry.slot));
        }
        match result {
            Err(libc::EAGAIN) if self.operation(id).may_wait() => self.arm(id),
            Err(libc::EINPROGRESS) if opcode == Opcode::Connect => {
                self.operation(id).is_retry = true;
                return self.attempt(id, memory);
            }
            Ok(count @ 1..) if self.waits_for_rest(id, count) => {
                self.operation(id).moved += count;
                return self.attempt(id, memory);
            }
            Ok(value) if self.repeats(id, value) => {
                self.post_result(id, value, cqe::MORE);
                if opcode != Opcode::PollAdd {
                    return self.attempt(id, memory);
                }
                self.arm(id);
            }
            _ => {
                let operation = self.operation(id);
                let ending = operation.ending(result);
                if operation.has_worker {
                    self.schedule(id, Stage::Ended(ending));
                } else {
                    self.complete(id, ending);
                }
            }
        }
        None
    }

    /// `POLL_ADD`. The conditions of a regular file never change, so its poll neither waits nor repeats.
    fn poll_file(&mut self, id: OperationId, file: FileId) -> Result<i32, Errno> {
        let is_regular =
            self.files.named(file).is_ok_and(|file| !matches!(file.contents, Contents::Synthetic(_)));
        if is_regular {
            self.operation(id).entry.length &= !poll::MULTISHOT;
        }
        match self.conditions(file) & self.operation(id).awaited() {
            0 if is_regular => Err(libc::EINVAL),
            0 => Err(libc::EAGAIN),
            found => Ok(found.cast_signed()),
        }
    }

    fn arm(&mut self, id: OperationId) {
        self.state.waits += 1;
        let wait = self.state.waits;
        let operation = self.operation(id);
        // An accept joins the back of the file's wait queue, and other operations join its front.
        let position = if operation.opcode == Opcode::Accept { wait } else { -wait };
        operation.has_worker = false;
        operation.is_retry = true;
        operation.stage = Stage::Armed { awaited: operation.awaited(), position };
        match operation.file {
            Some(file) if !operation.is_cancelled => self.files.poll_for_ring(file),
            _ => self.schedule(id, Stage::Ended(Ending::CANCELLED)),
        }
    }

    /// The conditions of a file, with the synonyms `POLLRDNORM` and `POLLWRNORM`.
    pub(super) fn conditions(&self, file: FileId) -> u32 {
        let found = self.files.readiness(file);
        found
            | ready::when(found & ready::IN != 0, libc::POLLRDNORM as u32)
            | ready::when(found & ready::OUT != 0, libc::POLLWRNORM as u32)
    }

    fn waits_for_rest(&self, id: OperationId, count: i32) -> bool {
        let operation = &self.state.operations[&id];
        operation.opcode.is_message()
            && operation.is_short(count)
            && operation.file.is_some_and(|file| self.is_stream(file))
    }

    pub(super) fn is_stream(&self, file: FileId) -> bool {
        matches!(self.files.socket_kind(file), Ok((_, true)))
    }

    /// Whether a multishot operation goes on after this result. It ends with its stream, and when the queue is full.
    fn repeats(&mut self, id: OperationId, result: i32) -> bool {
        let Operation { ring, opcode, entry, copies, .. } = &*self.state.operations[&id];
        let is_end = match opcode {
            Opcode::Recv => result == 0,
            Opcode::Recvmsg => u64::try_from(result) == Ok(copies.message_head_bytes()),
            _ => false,
        };
        opcode.is_multishot(entry)
            && !is_end
            && self.files.queues(*ring).is_some_and(|queues| queues.has_space())
    }

    fn send_message(&mut self, target: FileId, entry: &Entry) -> Result<i32, Errno> {
        const SENDS_FILE: u64 = 1;
        if self.state.rings.get(&target).is_none_or(|ring| ring.has(setup::R_DISABLED)) {
            return Err(libc::EBADFD);
        }
        if entry.address == SENDS_FILE {
            return Err(self.refuse("io_uring with IORING_MSG_SEND_FD".to_owned(), true));
        }
        require(entry.address == 0 && entry.options == 0 && entry.slot == 0)?;
        self.post(
            target,
            Completion { user_data: entry.offset, result: entry.length.cast_signed(), flags: 0 },
            false,
        );
        Ok(0)
    }
}

impl Operation {
    fn awaited(&self) -> u32 {
        match self.opcode.way() {
            Way::Socket(condition) | Way::Transfer(condition) => condition | ready::ALWAYS,
            Way::Inline | Way::Worker => self.entry.options | ready::ALWAYS | ready::RDHUP,
        }
    }

    /// `O_NONBLOCK` makes no difference.
    fn may_wait(&self) -> bool {
        match self.opcode.way() {
            Way::Transfer(_) => !self.entry.has_option(libc::RWF_NOWAIT),
            Way::Socket(_) => !self.opcode.is_message() || !self.entry.has_option(libc::MSG_DONTWAIT),
            Way::Inline | Way::Worker => self.opcode == Opcode::PollAdd,
        }
    }

    /// Whether it must move all its bytes, and has not with `count` more.
    fn is_short(&self, count: i32) -> bool {
        // A second attempt would overwrite the control messages of the first.
        let receives_control = self.opcode == Opcode::Recvmsg && self.copies.control.length > 0;
        let needs_all = matches!(self.opcode.way(), Way::Transfer(_))
            || self.opcode.is_message() && self.entry.has_option(libc::MSG_WAITALL) && !receives_control;
        let total = self.moved.checked_add(count);
        needs_all && total.is_some_and(|total| u64::from(total.cast_unsigned()) < self.capacity())
    }

    fn ending(&self, result: Result<i32, Errno>) -> Ending {
        let is_failure = result.map_or(!self.opcode.has(opcode::KEEPS_LINK), |count| self.is_short(count));
        Ending { is_failure, ..Ending::of(result) }
    }
}
