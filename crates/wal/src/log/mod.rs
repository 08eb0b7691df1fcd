//! The core of an open log: it tracks appended and durable records, and decides which disk operation comes next.
//!
//! [`Log`] owns no file and does no I/O. Calls change its state and leave work. [`Log::poll_op`] returns the work,
//! one operation at a time, and [`Log::handle_completion`] takes the outcome. A driver repeats the two until there is
//! no work.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use samestep_replay_traits::Index;

use crate::error::{Failure, RestartError};
use crate::format::frame::FRAME_HEADER_BYTES;
use crate::format::{ALIGN, BLOCK_END, Meta, NUMBER_LIMIT, SEGMENT_BYTES_MIN, to_u64, to_usize};
use crate::id::{LogId, Lsn, SegmentId};
use crate::op::{DiskError, FileName, Op};
use crate::options::{CommitPolicy, Options};
use crate::read::segment_index::{SnapshotMark, StateRecord};
use crate::read::span::Sealed;
use crate::read::tail_cache::TailCache;
use crate::read::truncations::Truncations;

mod active;
mod buffer;
mod carried;
pub(crate) mod commit;
pub(crate) mod follow;
mod health;
mod invariants;
mod next_op;
mod pending;
pub(crate) mod range;
mod removals;
mod reserve;
mod retention;
mod rotation;
mod stage;
mod undo;

pub use crate::error::StageError;
pub(crate) use active::Active;
#[cfg(feature = "cli")]
pub(crate) use buffer::append_frame;
use buffer::{AdviseHugePages, WriteBuffer};
use carried::CarriedRecords;
use commit::metrics::Metrics;
use commit::requests::CommitRequests;
use health::Health;
use next_op::InFlight;
use pending::{MetaFile, PendingOps, Rewrite};
use reserve::Reserve;
use retention::Retention;
pub(crate) use rotation::{InPlace, Relocated, RotationRequest};
use rotation::{Rotator, Spare};
use undo::Undo;

/// The state of an open log, without I/O. It buffers records, returns the disk operations to perform, and tracks which
/// records are durable.
///
/// Calls that *stage* something only add it to the buffer. After such a call, or one that requests something, perform
/// operations until [`Self::poll_op`] returns `None`. At most one operation is in flight at a time. If a call returns
/// [`StageError::Full`], it staged nothing: perform the pending operations, then repeat the call.
#[derive(Debug)]
#[expect(clippy::struct_field_names, reason = "`log_id` has the same name in all types")]
pub struct Log {
    options: Options,
    log_id: LogId,
    active: Active,
    retention: Retention,
    carried: CarriedRecords,
    truncations: Truncations,
    buffer: WriteBuffer,
    undo: Undo,
    /// The buffer holds frames whose write failed. Nothing is staged until they are written or withdrawn.
    has_failed_write: bool,
    commits: CommitRequests,
    rotator: Rotator,
    /// [`Options::segment_bytes`], or less on a small disk.
    segment_bytes_max: u64,
    /// See [`Start::untrimmed`].
    untrimmed: Vec<(SegmentId, u64)>,
    spare: Spare,
    /// Number of further segments that may be recycled files. It depends only on the calls, and not on the disk or on
    /// readers, so that equal calls leave equal bytes.
    recycled_left: usize,
    /// Set if the driver has block operations, and the policy is durable on return.
    tail: Option<TailCache>,
    /// The size of recent groups, smoothed.
    group_bytes_mean: u64,
    pending_ops: PendingOps,
    in_flight: Option<InFlight>,
    health: Health,
    metrics: Box<Metrics>,
}

impl Log {
    /// Takes over the state that recovery found. `start.requested` is the segment to start before anything else.
    pub(crate) fn new(options: Options, start: Start) -> Self {
        let meta = MetaFile::new(start.meta_next_sequence, start.meta_file_exists, start.meta_durable);
        let mut pending_ops = PendingOps::new(meta);
        pending_ops.remove_first(start.free);
        pending_ops.reserve = Reserve::new(start.has_reserve);
        pending_ops.rewrite(start.rewrites);
        pending_ops.discard(start.discard);
        pending_ops.removals.add(start.removals);
        pending_ops.set_meta_dirty(start.meta_is_stale);
        pending_ops.trim(start.trims);
        let recoveries = start.requested.as_ref().is_some_and(|request| request.is_recovery).into();
        Self {
            buffer: WriteBuffer::new(options.group_bytes_max()),
            segment_bytes_max: options.segment_bytes,
            untrimmed: start.untrimmed,
            options,
            log_id: start.log_id,
            active: start.active,
            retention: Retention::new(start.sealed, start.live_first),
            carried: CarriedRecords { states: start.states, snapshot: start.snapshot },
            truncations: Truncations::default(),
            undo: Undo::default(),
            has_failed_write: false,
            commits: CommitRequests::default(),
            rotator: Rotator::new(start.requested, start.in_place),
            spare: Spare::default(),
            recycled_left: 0,
            tail: None,
            group_bytes_mean: 0,
            pending_ops,
            in_flight: None,
            health: Health::Usable,
            metrics: Box::new(Metrics { recoveries, ..Metrics::default() }),
        }
    }

    /// Lets the log write directly and recycle files, for a driver that has the block operations. The relaxed policies
    /// do neither. Call this before the first operation.
    pub fn use_block_ops(&mut self, advise: AdviseHugePages) {
        if self.options.commit.is_durable_on_return() {
            self.buffer.align(advise);
            self.tail = Some(TailCache::default());
        }
    }

    /// Limits new segments to an eighth of a disk of `total_bytes`, because one live entry keeps its whole segment. A
    /// file system without a limit reports 0. Call this before the first operation.
    pub(crate) fn fit_disk(&mut self, total_bytes: Option<u64>) {
        if let Some(total @ 1..) = total_bytes {
            let eighth = total / 8 / BLOCK_END * BLOCK_END;
            self.segment_bytes_max = self.options.segment_bytes.min(eighth.max(SEGMENT_BYTES_MIN));
        }
    }

    fn has_block_ops(&self) -> bool {
        self.tail.is_some()
    }

    /// Removes the entries up to and including `index`, but only durable ones. To remove all of them, first call
    /// [`Self::request_sync`] and perform the operations.
    ///
    /// After this call, [`Self::poll_op`] returns the operations that delete the files of segments without remaining
    /// entries. The newest segment always stays.
    pub fn prune_through(&mut self, index: Index) -> Result<(), Failure> {
        self.check_poison()?;
        self.pending_ops.unstall();
        let first = index.next().map_or(self.durable_next(), |next| next.min(self.durable_next()));
        if first <= self.live_first() {
            return Ok(());
        }
        let removals = self.retention.prune(first, self.active.id);
        let free_max = removals::free_files_max(removals.len() / 2, self.segment_bytes_max);
        if !removals.is_empty() && self.options.commit.is_durable_on_return() {
            // The next segment may be a file that is being filled with zeros.
            self.recycled_left = self.recycled_left.max(free_max + 1);
        }
        let free_max = if self.has_block_ops() { free_max } else { 0 };
        self.pending_ops.removals.add_pruned(removals, free_max);
        self.pending_ops.set_meta_dirty(true);
        Ok(())
    }

    /// Whether a prune must come before all other work. That is so after a write found the disk full and left files
    /// to clean up.
    fn must_prune_first(&self) -> bool {
        self.pending_ops.are_pending()
    }

    /// Requests that everything staged is written to the file, but not synced.
    pub fn request_flush(&mut self) -> Result<(), Failure> {
        self.check_poison()?;
        self.pending_ops.unstall();
        if self.has_unwritten() {
            self.commits.request_flush(self.active.end);
        }
        Ok(())
    }

    /// Requests that everything staged becomes durable.
    pub fn request_sync(&mut self) -> Result<(), Failure> {
        self.check_poison()?;
        self.pending_ops.unstall();
        if self.has_unsynced() {
            self.commits.request_sync(self.active.end);
        }
        Ok(())
    }

    /// Under [`CommitPolicy::Interval`], requests a sync once staged bytes have waited for the interval.
    ///
    /// `now` is the time since any fixed moment, from a clock that never goes back. The interval starts at the first
    /// call that sees unsynced bytes. Returns the time on that clock at which to call this again, or `None` if no byte
    /// waits or this call requested the sync.
    pub fn handle_tick(&mut self, now: Duration) -> Result<Option<Duration>, Failure> {
        let CommitPolicy::Interval(interval) = self.options.commit else { return Ok(None) };
        self.check_poison()?;
        if !self.has_unsynced() {
            self.commits.stop_interval();
            return Ok(None);
        }
        let deadline = self.commits.start_interval(now, interval);
        if now < deadline {
            return Ok(Some(deadline));
        }
        self.commits.stop_interval();
        self.request_sync()?;
        Ok(None)
    }

    /// Requests that everything staged becomes durable, and then a new segment, unless the newest is empty.
    pub fn request_rotate(&mut self) -> Result<(), Failure> {
        // An empty segment may still hold a truncation.
        self.request_sync()?;
        if self.active.appends > 0 || self.active.view.len() > 0 {
            self.rotator.request(RotationRequest::default());
        }
        Ok(())
    }

    /// Requests that the log drops all entries and continues at index `first`, in a new segment. Before this call, make
    /// everything staged durable: call [`Self::request_sync`] and perform the operations.
    pub fn request_restart(&mut self, first: Index) -> Result<(), RestartError> {
        self.check_restart(first)?;
        Ok(self.request_checked_restart(first)?)
    }

    fn check_restart(&self, first: Index) -> Result<(), RestartError> {
        self.check_poison()?;
        if first < self.live_first() {
            return Err(RestartError::Pruned { first: self.live_first() });
        }
        if first.get() > NUMBER_LIMIT {
            return Err(RestartError::OutOfRange { max: Index::new(NUMBER_LIMIT) });
        }
        Ok(())
    }

    fn request_checked_restart(&mut self, first: Index) -> Result<(), Failure> {
        self.check_poison()?;
        if (first, first) != (self.live_first(), self.next_index()) {
            let first_index = Some(first);
            self.rotator.request(RotationRequest {
                first_index,
                restarts: true,
                ..RotationRequest::default()
            });
        }
        Ok(())
    }

    /// Last step to close the log: requests to store the durable position in `wal.meta`, to erase the bytes of pruned
    /// records, and to remove unused files. Perform these operations, then close the files.
    pub fn finish_close(&mut self) -> Result<(), Failure> {
        self.check_poison()?;
        let durable = self.active.lsn_of(self.active.durable);
        let is_stale = self.pending_ops.meta_durable() != Some(durable);
        self.pending_ops.set_meta_dirty(is_stale);
        let spare = self.spare.give_up(self.active.id);
        self.pending_ops.removals.add(spare.into_iter().collect());
        self.pending_ops.removals.remove_free();
        let (file, stale) =
            (FileName::Segment(self.active.id), self.active.end..std::mem::take(&mut self.active.stale_end));
        if !stale.is_empty() {
            let has_block_ops = self.has_block_ops();
            for offset in stale.clone().step_by(to_usize(ERASE_BYTES)) {
                let len = ERASE_BYTES.min(stale.end - offset);
                self.pending_ops.push_rewrite(Rewrite::Zeros { file, offset, len, has_block_ops });
            }
            self.pending_ops.push_rewrite(Rewrite::Op(Op::SyncData { file }));
        }
        Ok(())
    }

    /// Index that the next entry gets.
    pub fn next_index(&self) -> Index {
        self.active.view.next_index()
    }

    /// First index that is not pruned. Equals [`Self::next_index`] if there is no entry.
    pub fn live_first(&self) -> Index {
        self.retention.live_first()
    }

    /// Index of the oldest entry, or `None` if the log has no entries.
    pub fn first_index(&self) -> Option<Index> {
        Some(self.live_first()).filter(|&first| first < self.next_index())
    }

    /// Index of the newest entry, or `None` if the log has no entries.
    pub fn last_index(&self) -> Option<Index> {
        self.next_index().previous().filter(|&last| last >= self.live_first())
    }

    /// Index of the newest entry that survives a crash, or `None` if there is no such entry.
    pub fn durable_index(&self) -> Option<Index> {
        self.durable_next().previous().filter(|&last| last >= self.live_first())
    }

    /// Index after the newest durable entry. All entries before this index survive a crash.
    pub fn durable_next(&self) -> Index {
        self.active.durable_next
    }

    /// Every byte of the log before this position survives a crash. Never moves back.
    pub fn durable_watermark(&self) -> Lsn {
        self.active.lsn_of(self.active.durable)
    }

    /// Position after everything staged. Moves back if staged records cannot be written, and are therefore removed.
    pub fn end_watermark(&self) -> Lsn {
        self.active.lsn_of(self.active.end)
    }

    /// Position of the first staged byte in the buffer. All bytes before it are written or in flight.
    pub fn group_start(&self) -> Lsn {
        Lsn::new(self.end_watermark().get() - to_u64(self.buffer.len()))
    }

    /// Position up to which staged bytes are written to their files, durable or not.
    pub fn written_watermark(&self) -> Lsn {
        self.active.lsn_of(self.active.written)
    }

    /// Number of staged bytes in the buffer. Bytes in flight do not count.
    pub fn group_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Index after the newest entry that is written to its file. Entries before this index can be read from the file.
    pub fn written_next(&self) -> Index {
        self.active.written_next
    }

    /// The last state record of each slot, even if it is not written yet.
    pub fn states(&self) -> &BTreeMap<u16, StateRecord> {
        &self.carried.states
    }

    /// The last snapshot mark, even if it is not written yet.
    pub fn snapshot(&self) -> Option<&SnapshotMark> {
        self.carried.snapshot.as_ref()
    }

    /// Identity of the log.
    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    /// The options with which the log was opened.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Number of the newest segment, to which records are written.
    pub fn active_segment(&self) -> SegmentId {
        self.active.id
    }

    /// Number of segments, including the newest.
    pub fn segment_count(&self) -> usize {
        self.retention.sealed_count() + 1
    }

    /// The total length of the log's files, without the bytes that a recovery has kept for diagnosis.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let unused = self.spare.bytes() + self.pending_ops.removals.free_bytes();
        let fixed = self.pending_ops.reserve.bytes(self.reserve_bytes()) + 2 * BLOCK_END;
        self.retention.sealed_bytes() + self.active.capacity + unused + fixed
    }

    /// Whether any staged byte is not yet written to the file.
    pub fn has_unwritten(&self) -> bool {
        self.active.written < self.active.end
    }

    /// Whether operations must be performed before anything else can be staged.
    pub fn is_blocked(&self) -> bool {
        let rotates = self.rotator.is_busy();
        rotates || self.pending_ops.are_pending() || self.has_failed_write || self.is_buffer_full()
    }

    /// Whether the buffer exceeds its size limit, which [`Options::buffer_bytes`] or [`CommitPolicy::Group`] sets.
    #[inline]
    pub fn is_buffer_full(&self) -> bool {
        self.buffer.is_full()
    }

    /// Whether the buffer holds frames whose write failed.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.has_failed_write
    }

    /// Whether any staged byte is not yet durable.
    pub fn has_unsynced(&self) -> bool {
        self.active.durable < self.active.end
    }

    /// The disk failure after which the log accepts no more calls, if any.
    pub fn poison(&self) -> Option<&DiskError> {
        self.health.error()
    }

    #[inline]
    pub(crate) fn check_poison(&self) -> Result<(), Failure> {
        self.health.check()
    }

    /// The files to close after [`Self::finish_close`], in order. The last one releases the lock.
    pub(crate) fn open_files(&self) -> [FileName; 3] {
        [FileName::Segment(self.active.id), FileName::Meta, FileName::Lock]
    }

    /// The current content for `wal.meta`.
    fn meta(&self) -> Meta {
        Meta {
            log_id: self.log_id,
            sequence: self.pending_ops.meta_sequence(),
            lowest: self.retention.lowest(self.active.id),
            highest: self.active.id,
            live_first: self.live_first(),
            durable: self.active.lsn_of(self.active.durable),
        }
    }
}

/// The state that recovery hands over to the open log.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) log_id: LogId,
    pub(crate) sealed: VecDeque<Sealed>,
    pub(crate) active: Active,
    pub(crate) states: BTreeMap<u16, StateRecord>,
    pub(crate) snapshot: Option<SnapshotMark>,
    pub(crate) live_first: Index,
    /// Writes and syncs that come before all other work. They make durable what recovery accepted.
    pub(crate) rewrites: VecDeque<Op>,
    pub(crate) requested: Option<RotationRequest>,
    pub(crate) in_place: Option<InPlace>,
    /// A segment file that was created but never activated.
    pub(crate) discard: Option<SegmentId>,
    pub(crate) removals: Vec<FileName>,
    /// The free files of a log that was not closed.
    pub(crate) free: Vec<FileName>,
    pub(crate) has_reserve: bool,
    /// Sealed segments that still have stale bytes, with their right lengths.
    pub(crate) trims: Vec<(SegmentId, u64)>,
    /// The same for the other sealed segments that are longer than their records. They may have dropped bytes, so they
    /// are truncated only on a full disk.
    pub(crate) untrimmed: Vec<(SegmentId, u64)>,
    pub(crate) meta_next_sequence: u64,
    pub(crate) meta_file_exists: bool,
    pub(crate) meta_is_stale: bool,
    /// The durable position that `wal.meta` records.
    pub(crate) meta_durable: Option<Lsn>,
}

/// Maximum size of one operation that erases stale bytes.
const ERASE_BYTES: u64 = 16 << 20;
/// Size in bytes of the mark that closing writes.
const MARK_BYTES: u64 = FRAME_HEADER_BYTES as u64;

const _: () = assert!(MARK_BYTES.is_multiple_of(ALIGN) && BLOCK_END.is_multiple_of(ALIGN));
