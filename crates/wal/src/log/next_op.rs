//! The order of operations: chooses the next one, and applies its outcome to the log.
//!
//! Pending operations come first. They free space, remove a half-made segment, rewrite the data that recovery accepted,
//! write zeros over the traces of a failed write, and write `wal.meta`. Then come the open group, its sync and a rotation. Optional
//! work comes between two groups, and last.

use std::io;
use std::ops::Range;

use samestep_replay_traits::Index;

use crate::error::Failure;
use crate::format::{BLOCK_END, to_usize};
use crate::id::Lsn;
use crate::log::Log;
use crate::op::{DiskError, FileName, Op};

/// The operation in flight, and the values to apply when it completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InFlight {
    WriteGroup {
        end: u64,
        next: Index,
        chain: u32,
        /// The write includes its sync.
        is_durable: bool,
    },
    SyncGroup {
        end: u64,
        next: Index,
    },
    Rewrite,
    ScrubWrite,
    ScrubSync,
    DiscardRemove,
    DiscardSync,
    MetaCreate,
    MetaWrite {
        durable: Lsn,
    },
    MetaSync,
    MetaSyncDir,
    Remove,
    RemoveSync,
    /// Renames a pruned segment to a free file. After a failure, the file is removed instead.
    Recycle,
    Rotate,
    /// Preallocates the next segment. A failure does not concern the log.
    Spare,
    /// Secures the reserve. A failure does not concern the log.
    Reserve,
    /// Its outcome does not matter.
    Optional,
}

impl Log {
    /// Returns the next operation, if any. Returns `None` while an operation is in flight, and always after a failure
    /// that poisoned the log.
    #[must_use]
    pub fn poll_op(&mut self) -> Option<Op> {
        if self.in_flight.is_some() || !self.health.is_usable() {
            return None;
        }
        let (in_flight, op) = if self.pending_ops.is_stalled() {
            // Written bytes can still be made durable, and a caller may wait for that.
            self.next_sync()?
        } else if self.pending_ops.are_pending() {
            let meta = self.meta();
            self.pending_ops.next_op(&meta, self.active.id)
        } else {
            self.next_work()?
        };
        self.in_flight = Some(in_flight);
        self.check_invariants();
        Some(op)
    }

    /// Completes the operation in flight. Pass back the `op` that [`Self::poll_op`] returned, and its result as
    /// `outcome`. The log reuses the buffer in `op`.
    ///
    /// # Errors
    ///
    /// [`Failure::NoSpace`] if the disk is full, and [`Failure::Refused`] if the system refused the operation, for
    /// example because too many files are open. In both cases, continue to perform operations: these clean up after the
    /// failure. If the operation was a write of records, all unwritten changes are rolled back. The driver must pass
    /// the error on to each caller that made one.
    ///
    /// [`Failure::Poisoned`] if the disk failed. The log then returns no more operations.
    ///
    /// # Panics
    ///
    /// If no operation is in flight.
    pub fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), Failure> {
        let completed = self.handle_completion_keeping(op, outcome);
        // A failed write is rolled back at once, so a poisoned log has none either.
        if self.has_failed_write && self.health.is_usable() {
            self.roll_back();
        }
        completed
    }

    /// Like [`Self::handle_completion`], but a failed write rolls nothing back. Its frames stay in the buffer, and the
    /// next request writes them again. A call that returns the error must [withdraw](Self::withdraw) its own frames.
    pub(crate) fn handle_completion_keeping(
        &mut self,
        op: Op,
        outcome: io::Result<u64>,
    ) -> Result<(), Failure> {
        let in_flight = self.in_flight.take().expect("`handle_completion` needs an operation in flight");
        self.metrics.operations += 1;
        if in_flight == InFlight::Spare {
            self.handle_spare_completion(&outcome);
            return Ok(());
        }
        if in_flight == InFlight::Reserve {
            self.pending_ops.reserve.complete(outcome.is_ok());
            return Ok(());
        }
        if in_flight == InFlight::Recycle {
            let useful = self.useful_free_bytes();
            self.pending_ops.removals.handle_recycled(&outcome, useful);
            return Ok(());
        }
        let completed = match outcome {
            Ok(number) => {
                self.complete(in_flight, op, number);
                Ok(())
            }
            Err(error) if is_harmless(in_flight, &error) => {
                self.complete(in_flight, op, 0);
                Ok(())
            }
            Err(_) if in_flight == InFlight::Rotate && self.give_up_free_file() => Ok(()),
            Err(error) => self.fail(in_flight, op, error),
        };
        self.check_invariants();
        completed
    }

    /// Reports that the operation in flight, if any, will never complete. Its outcome stays unknown, so this call
    /// poisons the log: all later calls fail, until the log is opened again.
    ///
    /// # Errors
    ///
    /// [`Failure::Poisoned`] if an operation was in flight, or if the log was poisoned already.
    pub fn abandon_op(&mut self) -> Result<(), Failure> {
        if self.in_flight.take().is_some() {
            let source = io::Error::other("the operation was abandoned, so its outcome is unknown").into();
            self.poison_with(DiskError { op: DiskError::ABANDONED_OP, file: None, source });
        }
        self.check_poison()
    }

    /// Poisons the log, unless it is poisoned already, because the task that performs its operations has ended.
    pub(crate) fn poison_by_ended_task(&mut self) {
        let source = io::Error::other("the task was cancelled or has panicked").into();
        self.in_flight = None;
        self.poison_with(DiskError { op: DiskError::TASK_OP, file: None, source });
    }

    /// Decides whether the log opens although the first operations failed. On a full disk, the log can still be read
    /// and pruned, provided that everything it shows is durable.
    pub(crate) fn finish_open(&self, result: Result<(), Failure>) -> Result<(), Failure> {
        let has_segment = self.active.id.get() > 0 && !self.rotator.is_busy();
        match result {
            Err(Failure::NoSpace(_)) if has_segment && !self.pending_ops.has_rewrites() => Ok(()),
            result => result,
        }
    }

    /// Whether nothing is left to do, so that [`Self::poll_op`] would return `None`.
    pub(crate) fn is_done(&mut self) -> bool {
        self.commits.retire_flush(&self.active);
        self.commits.retire_sync(&self.active);
        !self.wants_work() && self.pending_ops.are_done()
    }

    /// Whether an operation is in flight, or the log needs more operations. Optional ones, such as writing a cache
    /// file, do not count.
    pub fn wants_work(&self) -> bool {
        let wants = if self.pending_ops.is_stalled() {
            self.commits.wants_sync(&self.active)
        } else {
            !self.commits.is_empty() || self.rotator.is_busy() || self.pending_ops.are_pending()
        };
        self.health.is_usable() && (self.in_flight.is_some() || wants)
    }

    /// Whether the operation in flight writes or syncs records.
    pub fn is_committing(&self) -> bool {
        matches!(self.in_flight, Some(InFlight::WriteGroup { .. } | InFlight::SyncGroup { .. }))
    }

    /// Whether the operation in flight removes pruned files. Its failure concerns no record.
    pub(crate) fn is_removing(&self) -> bool {
        matches!(self.in_flight, Some(InFlight::Remove | InFlight::RemoveSync))
    }

    /// Whether the log still has to clean up after a failed operation.
    pub(crate) fn is_cleaning_up(&self) -> bool {
        self.pending_ops.is_stalled() || self.pending_ops.has_cleanup() || self.has_failed_write
    }

    /// Poisons the log, unless it is poisoned already, because the driver failed and the state of the files is
    /// unknown.
    pub(crate) fn poison_by_driver(&mut self, reason: &'static str) {
        let source = io::Error::other(reason).into();
        self.in_flight = None;
        self.poison_with(DiskError { op: "continue", file: None, source });
    }

    /// Optional work that must not wait until the log is idle, because a log under load never is.
    fn next_maintenance(&mut self) -> Option<(InFlight, Op)> {
        let push_optional = self.pending_ops.next_optional();
        push_optional.or_else(|| Some((InFlight::Spare, self.next_inline_spare_op()?)))
    }

    fn next_work(&mut self) -> Option<(InFlight, Op)> {
        if self.rotator.is_requested() {
            self.commits.request_sync(self.active.end);
        }
        if self.commits.wants_write(&self.active) {
            if let Some(maintenance) = self.next_maintenance() {
                return Some(maintenance);
            }
            return Some(self.next_write());
        }
        // A due sync comes before a write that was requested in the meantime, and does not replace that write.
        self.commits.retire_flush(&self.active);
        if let Some(sync) = self.next_sync() {
            return Some(sync);
        }
        self.commits.cancel_sync();
        if self.rotator.is_requested()
            && let Some(maintenance) = self.next_maintenance()
        {
            return Some(maintenance);
        }
        if self.awaits_removals()
            && let Some(removal) = self.pending_ops.next_removal()
        {
            return Some(removal);
        }
        if let Some(op) = self.next_rotation_op() {
            return Some((InFlight::Rotate, op));
        }
        if let Some(removal) = self.pending_ops.next_removal() {
            return Some(removal);
        }
        self.pending_ops.next_optional()
    }

    /// The write of the open group. If its sync would follow, that is one direct write.
    fn next_write(&mut self) -> (InFlight, Op) {
        let (file, offset, end) = (FileName::Segment(self.active.id), self.active.written, self.active.end);
        let is_durable =
            self.commits.wants_durable_write(&self.active) && self.buffer.has_blocks(&self.active);
        let op = if is_durable {
            let (buf, start) = self.buffer.take_blocks(&self.active);
            Op::WriteBlocks { file, offset: offset - offset % BLOCK_END, buf, start }
        } else {
            Op::WriteAt { file, offset, buf: self.buffer.take(&self.active) }
        };
        self.undo.start_write();
        self.group_bytes_mean = (3 * self.group_bytes_mean + end - offset) / 4;
        (InFlight::WriteGroup { end, next: self.next_index(), chain: self.active.chain, is_durable }, op)
    }

    /// The buffer of the group's write `op`, and the positions of its frames, which end at the offset `end`.
    fn frames_of(&self, op: Op, end: u64) -> (Vec<u8>, Range<usize>) {
        let (buf, first) = match op {
            Op::WriteAt { buf, .. } => (buf, 0),
            Op::WriteBlocks { buf, start, offset, .. } => {
                (buf, start + to_usize(self.active.written - offset))
            }
            _ => panic!("`handle_completion` needs the operation that `poll_op` returned"),
        };
        (buf, first..first + to_usize(end - self.active.written))
    }

    /// The sync for the written bytes, if one is requested.
    fn next_sync(&mut self) -> Option<(InFlight, Op)> {
        if !self.commits.wants_sync(&self.active) {
            return None;
        }
        let in_flight = InFlight::SyncGroup { end: self.active.written, next: self.active.written_next };
        Some((in_flight, Op::SyncData { file: FileName::Segment(self.active.id) }))
    }

    fn complete(&mut self, in_flight: InFlight, op: Op, number: u64) {
        match in_flight {
            InFlight::WriteGroup { end, next, chain, is_durable } => {
                self.retire_buffer(op, end);
                self.has_failed_write = false;
                self.active.written = end;
                self.active.written_next = next;
                self.active.written_chain = chain;
                self.commits.handle_written(&self.active);
                let keep_until = self.options.commit.is_durable_on_return().then_some(end);
                self.undo.finish_write(keep_until, &mut self.truncations);
                if is_durable {
                    self.complete_sync(end, next);
                }
            }
            InFlight::SyncGroup { end, next } => self.complete_sync(end, next),
            InFlight::Rotate => self.complete_rotation_op(number),
            InFlight::Spare => {}
            _ => self.pending_ops.complete(in_flight, &op),
        }
    }

    fn complete_sync(&mut self, end: u64, next: Index) {
        self.commits.handle_synced();
        self.active.durable = end;
        self.active.durable_next = next.min(self.next_index());
        self.undo.finish_sync(end, &mut self.truncations);
    }

    /// Offers a group that was written directly to readers, and reuses a free buffer.
    fn retire_buffer(&mut self, op: Op, end: u64) {
        let free = match (op, &self.tail) {
            (op @ Op::WriteBlocks { .. }, Some(tail)) => {
                let (buf, frames) = self.frames_of(op, end);
                tail.push((self.active.id, self.active.written), buf, frames)
            }
            (Op::WriteAt { buf, .. }, _) => Some(buf),
            _ => None,
        };
        if let Some(free) = free {
            self.buffer.recycle(free);
        }
    }

    /// Applies a failure to the log. Returns `Ok` if the log continues as if nothing had happened.
    fn fail(&mut self, in_flight: InFlight, op: Op, error: io::Error) -> Result<(), Failure> {
        let cause = DiskError::new(&op, error);
        let is_retryable = match in_flight {
            InFlight::SyncGroup { .. } => false,
            _ if cause.is_out_of_descriptors() => true,
            _ if matches!(op, Op::SyncData { .. } | Op::SyncDir) => false,
            _ => cause.is_no_space() || cause.is_refusal(),
        };
        if !is_retryable {
            self.poison_with(cause.clone());
            return Err(Failure::Poisoned(cause));
        }
        let failure = if cause.is_no_space() { Failure::NoSpace } else { Failure::Refused };
        if cause.is_no_space() {
            let may_retry = self.pending_ops.free_space_for(in_flight, self.reserve_bytes());
            self.pending_ops.removals.handle_no_space();
            if may_retry {
                return Ok(());
            }
        }
        if matches!(in_flight, InFlight::Remove | InFlight::RemoveSync) {
            self.pending_ops.removals.is_stalled = true;
            return Err(failure(cause));
        }
        self.commits.cancel_unwritten(&self.active);
        match in_flight {
            InFlight::WriteGroup { end, .. } => {
                let (buf, frames) = self.frames_of(op, end);
                self.pending_ops.scrub(self.active.written..self.active.stamped(end));
                self.buffer.restore(&buf[frames]);
                self.undo.cancel_write();
                self.has_failed_write = true;
                self.rotator.cancel_request();
            }
            InFlight::Rotate => {
                if self.abandon_rotation(cause.is_no_space()) {
                    return Ok(());
                }
            }
            _ => {
                self.pending_ops.stall();
                self.cancel_retry();
            }
        }
        Err(failure(cause))
    }
}

/// Whether a failure has no effect: a file to be removed is already gone, or optional work failed, which only costs
/// speed.
fn is_harmless(in_flight: InFlight, error: &io::Error) -> bool {
    match in_flight {
        InFlight::Optional => true,
        InFlight::Remove | InFlight::DiscardRemove => error.kind() == io::ErrorKind::NotFound,
        _ => false,
    }
}
