//! Posts completions, and continues or fails the rest of a chain.

use super::abi::{cqe, setup, sqe};
use super::{Ending, Opcode, Operation, OperationId, Progress, Rings, Stage, opcode};
use crate::kernel::files::Completion;
use crate::kernel::{FileId, ThreadId, Wait, ready};
use crate::wire::Errno;

impl Rings<'_> {
    /// `EEXIST` unless this thread may wait for the completions of a ring.
    pub fn check_waiter(&mut self, ring: FileId, thread: ThreadId) -> Result<(), Errno> {
        let ring = self.ring(ring);
        if ring.has(setup::DEFER_TASKRUN) && ring.issuer != Some(thread) { Err(libc::EEXIST) } else { Ok(()) }
    }

    /// Moves overflowed completions into the queue, and returns its state.
    pub fn progress(&mut self, id: FileId) -> Progress {
        if self.queues(id).flush() {
            self.wake_waiters(id);
            self.signal_eventfd(id, false);
        }
        let completions = self.queues(id).completion_count();
        let is_full = completions == self.queues(id).completions.entries;
        let ring = self.ring(id);
        let has_nothing_to_poll = ring.has(setup::IOPOLL) && ring.in_flight.is_empty();
        Progress {
            completions,
            is_exhausted: is_full || has_nothing_to_poll,
            ended_timeouts: ring.ended_timeouts,
        }
    }

    pub(super) fn complete(&mut self, id: OperationId, ending: Ending) {
        let &mut Operation { ring, entry, .. } = self.operation(id);
        let timeout = self.linked_timeout(id);
        let skips = entry.has(sqe::SKIP_SUCCESS);
        let mut next = self.retire(id, ending.result, skips && !ending.is_failure);
        if let Some(timeout) = timeout {
            let is_silent = self.operation(timeout).entry.has(sqe::SKIP_SUCCESS);
            next = self.retire(timeout, -libc::ECANCELED, is_silent);
        }
        if ending.is_failure && !entry.has(sqe::HARDLINK) {
            while let Some(id) = next {
                next = self.retire(id, -libc::ECANCELED, skips);
            }
        } else if let Some(next) = next {
            self.schedule(next, Stage::Released);
        }
        self.release_drained(ring);
        self.free_if_unused(ring);
    }

    /// Removes one operation with its last completion. Returns the next one of its chain.
    fn retire(&mut self, id: OperationId, result: i32, is_silent: bool) -> Option<OperationId> {
        self.stop_timer(id);
        self.remove_from_index(id);
        let &mut Operation { ring, opcode, entry, file, next, stage, moved, .. } = self.operation(id);
        let result = match stage {
            Stage::Invalid(errno) => -errno,
            _ if moved > 0 => moved.saturating_add(result.max(0)),
            _ => result,
        };
        if is_silent {
            self.trace(id, Some(result));
        } else if opcode.has(opcode::ZERO_COPY) {
            self.post_result(id, result, cqe::MORE);
            self.post(ring, Completion { user_data: entry.user_data, result: 0, flags: cqe::NOTIF }, false);
        } else {
            self.post_result(id, result, 0);
        }
        self.state.operations.remove(&id);
        self.ring(ring).in_flight.remove(&id);
        if let Some(file) = file {
            self.files.release(file);
        }
        next
    }

    pub(super) fn post_result(&mut self, id: OperationId, result: i32, mut flags: u32) {
        self.trace(id, Some(result));
        let &mut Operation { ring, opcode, entry, file, has_worker, .. } = self.operation(id);
        if let Some(buffer) = self.operation(id).buffer.take() {
            flags |= cqe::BUFFER | u32::from(buffer.id) << 16;
        }
        if opcode.is_receive() && result > 0 && file.is_some_and(|file| self.has_unread_bytes(file)) {
            flags |= cqe::SOCK_NONEMPTY;
        }
        let completion = Completion { user_data: entry.user_data, result, flags };
        if opcode == Opcode::Timeout {
            self.ring(ring).ended_timeouts += u64::from(result != -libc::ECANCELED);
            self.push(ring, completion, has_worker);
        } else {
            self.post(ring, completion, has_worker);
        }
    }

    /// The end of a stream counts, so that the program reads once more.
    fn has_unread_bytes(&self, file: FileId) -> bool {
        self.is_stream(file) && self.files.readiness(file) & ready::IN != 0
    }

    /// Posts a completion that timeouts count.
    pub(super) fn post(&mut self, ring: FileId, completion: Completion, is_from_worker: bool) {
        self.push(ring, completion, is_from_worker);
        self.count_completion(ring);
    }

    fn push(&mut self, ring: FileId, completion: Completion, is_from_worker: bool) {
        if let Some(queues) = self.files.queues(ring) {
            queues.push(completion);
            self.wake_waiters(ring);
            self.signal_eventfd(ring, is_from_worker);
        }
    }

    /// Wakes the threads that wait for a ring, or for its descriptor.
    pub(super) fn wake_waiters(&mut self, ring: FileId) {
        self.threads.wake_all(|wait| *wait == Wait::Ring(ring));
        self.files.touch(ring);
    }

    pub(super) fn signal_eventfd(&mut self, ring: FileId, is_from_worker: bool) {
        if let Some((eventfd, is_for_workers)) = self.ring(ring).eventfd
            && (is_from_worker || !is_for_workers)
            && self.queues(ring).is_eventfd_enabled()
        {
            let _unless_saturated = self.files.write(eventfd, &1_u64.to_ne_bytes());
        }
    }
}
