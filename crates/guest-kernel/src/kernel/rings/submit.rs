//! Takes entries from the submission queue, and forms their chains.

use std::mem::replace;

use super::abi::{Entry, UserMemory, require, setup, sqe};
use super::prepare::{Copies, prepare};
use super::{Call, Ending, Opcode, Operation, OperationId, Rings, Stage, opcode};
use crate::kernel::{FileId, ThreadId};
use crate::wire::Errno;

/// The submitting part of one io_uring_enter(2).
#[derive(Debug)]
pub struct Submission {
    ring: FileId,
    thread: ThreadId,
    left: u32,
    /// The result of the system call.
    pub count: u32,
    /// Whether the operations make [notes](super::Note) for a trace.
    pub is_traced: bool,
}

impl Rings<'_> {
    /// The ring of a descriptor.
    pub fn find(&self, descriptor: i32) -> Result<FileId, Errno> {
        let file = self.process.descriptors.get(descriptor)?.file;
        if self.state.rings.contains_key(&file) { Ok(file) } else { Err(libc::EOPNOTSUPP) }
    }

    /// Begins to submit up to `count` entries.
    pub fn begin_submission(
        &mut self,
        id: FileId,
        thread: ThreadId,
        count: u32,
    ) -> Result<Submission, Errno> {
        let queues = self.queues(id);
        let (entries, overflow) = (queues.submissions.entries, queues.overflow.len());
        let ring = self.ring(id);
        let mut submission =
            Submission { ring: id, thread, left: count.min(entries), count: 0, is_traced: false };
        if ring.has(setup::R_DISABLED) {
            return Err(libc::EBADFD);
        } else if count > 0 && ring.in_flight.len() + overflow >= PENDING_MAX {
            return Err(libc::EAGAIN);
        } else if ring.has(setup::SQPOLL) {
            submission = Submission { left: entries, count, ..submission };
        } else if count > 0 && ring.issuer.is_some_and(|issuer| issuer != thread) {
            return Err(libc::EEXIST);
        }
        if submission.left > 0 {
            let is_deferred = ring.has(setup::DEFER_TASKRUN);
            self.state.submitters.entry(thread).or_default();
            self.state.pools.entry(self.process.id).or_default().needs_spare |= !is_deferred;
        }
        Ok(submission)
    }

    /// Submits entries until one needs a system call. `None` is the end of the submission.
    pub fn poll_submission(&mut self, submission: &mut Submission, memory: &dyn UserMemory) -> Option<Call> {
        loop {
            let chain = self.take_chain(submission, memory);
            let head = *chain.first()?;
            if chain.iter().any(|id| self.stage(*id) != Some(Stage::Held)) {
                self.operation(head).entry.flags &= !sqe::HARDLINK;
                self.complete(head, Ending::CANCELLED);
            } else if !self.hold_for_drain(submission.ring, &chain)
                && !self.queue_for_polling(head)
                && let Some(call) = self.start(head, memory)
            {
                return Some(call);
            }
        }
    }

    fn take_chain(&mut self, submission: &mut Submission, memory: &dyn UserMemory) -> Vec<OperationId> {
        let mut chain = Vec::new();
        let flags = self.ring(submission.ring).flags;
        while submission.left > 0 {
            let Some(entry) = self.queues(submission.ring).pop().map(Entry::decode) else {
                submission.left = 0;
                break;
            };
            submission.left -= 1;
            submission.count += u32::from(flags & setup::SQPOLL == 0);
            let prepared = self.check(submission.ring, &entry, chain.last().copied(), memory);
            let stops = prepared.is_err() && flags & (setup::SUBMIT_ALL | setup::SQPOLL) == 0;
            let id = self.add(submission, entry, prepared);
            if let Some(last) = chain.last() {
                self.operation(*last).next = Some(id);
            }
            chain.push(id);
            if !entry.has(sqe::LINK | sqe::HARDLINK) {
                if stops {
                    submission.left = 0;
                }
                break;
            }
        }
        chain
    }

    fn check(
        &mut self,
        ring: FileId,
        entry: &Entry,
        previous: Option<OperationId>,
        memory: &dyn UserMemory,
    ) -> Result<(Opcode, Copies), Errno> {
        let Some(opcode) = Opcode::from_code(entry.code) else {
            return Err(
                self.refuse(format!("io_uring with the opcode {}", entry.code), entry.code < Opcode::COUNT)
            );
        };
        if opcode == Opcode::LinkTimeout {
            require(previous.is_some_and(|previous| self.operation(previous).opcode != opcode))?;
        }
        let ring = self.ring(ring);
        ring.has_skipped |= entry.has(sqe::SKIP_SUCCESS);
        if ring.has_skipped && entry.has(sqe::DRAIN) {
            return Err(libc::EOPNOTSUPP);
        }
        require(!ring.has(setup::IOPOLL) || opcode.has(opcode::IOPOLL))?;
        Ok((opcode, prepare(opcode, entry, memory)?))
    }

    fn add(
        &mut self,
        submission: &Submission,
        entry: Entry,
        prepared: Result<(Opcode, Copies), Errno>,
    ) -> OperationId {
        let &Submission { ring, thread, is_traced, .. } = submission;
        let (stage, (opcode, copies)) = match prepared {
            Ok(prepared) => (Stage::Held, prepared),
            Err(errno) => (Stage::Invalid(errno), (Opcode::Nop, Copies::default())),
        };
        let operation = Operation {
            ring,
            thread,
            process: self.process.id,
            opcode,
            entry,
            copies,
            stage,
            next: None,
            file: None,
            buffer: None,
            moved: 0,
            serial_key: None,
            is_on_device: false,
            has_worker: false,
            is_retry: false,
            is_cancelled: false,
            has_lost_memory: false,
            is_traced,
        };
        self.state.submitted += 1;
        let id = OperationId(self.state.submitted);
        self.state.operations.insert(id, Box::new(operation));
        self.ring(ring).in_flight.insert(id);
        self.trace(id, None);
        id
    }

    /// A chain with `IOSQE_IO_DRAIN` waits for all earlier operations, and all later ones wait for that chain.
    fn hold_for_drain(&mut self, ring: FileId, chain: &[OperationId]) -> bool {
        let drains = chain.iter().any(|id| self.operation(*id).entry.has(sqe::DRAIN));
        let ring = self.ring(ring);
        let waits = replace(&mut ring.was_last_chain_drained, drains) || drains;
        let is_held = !ring.draining.is_empty() || waits && ring.in_flight.first() != chain.first();
        if is_held {
            ring.draining.push_back((chain[0], waits));
        }
        is_held
    }

    pub(super) fn release_drained(&mut self, ring: FileId) {
        while let Some(&(head, waits)) = self.ring(ring).draining.front()
            && (!waits || self.ring(ring).in_flight.first() == Some(&head))
        {
            self.ring(ring).draining.pop_front();
            self.schedule(head, Stage::Released);
        }
    }
}

/// The operations and overflowed completions of one ring at which a submission fails, as on Linux without memory.
const PENDING_MAX: usize = 1 << 18;
