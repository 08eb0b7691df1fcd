//! Opens a log, without I/O: requests reads and syncs, takes all decisions, and returns a core that is ready for
//! use.
//!
//! Nothing in the log is written before all decisions are taken. The resulting writes are the core's first
//! operations. `cases` has the tables that distinguish the trace of a crash from corruption.
//!
//! After a failed sync, the page cache shows data that is on no medium. Recovery relies only on the following:
//!
//! | Data | Why the medium has it |
//! |---|---|
//! | directory entries | the directory is synced before it is listed; a failed sync leaves its changes pending |
//! | sealed segments up to `prev_end` | they were synced before the next header was written |
//! | the head of the newest segment | it was synced before its header was written |
//! | frames up to the highest durable LSN | that LSN is written after the sync that it describes |
//! | later frames | they are relocated to a new segment |
//! | the newest header | `wal.meta` names a segment only after its header is synced; otherwise it is rewritten |
//! | the last slot of `wal.meta` | it is rewritten; the other slot was synced before it |
//!
//! Both rewrites come before a pruned segment is removed, a segment is started, or the other slot is written. They keep the same
//! bytes, so a torn rewrite leaves a state that the failed write could have left, in which nothing was acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use samestep_replay_traits::Index;

use crate::error::{Damage, DamageKind, OpenError};
use crate::format::{
    BLOCK_BYTES, BLOCK_END, HeaderRead, Meta, MetaRead, SegmentHeader, nonzero_len, to_u64, to_usize,
};
use crate::id::SegmentId;
use crate::log::{Active, Log, Start};
use crate::op::{DiskError, FileName, Op};
use crate::options::Options;
use crate::recovery::closed::ClosedWalk;
use crate::recovery::end_search::EndSearch;
use crate::recovery::report::RecoveryReport;
use crate::recovery::tail::Recovered;

mod cases;
mod closed;
mod decide;
mod end_search;
pub(crate) mod report;
pub(crate) mod tail;
mod witnesses;

/// Opens a log, without I/O. Perform the operations that [`Self::poll_op`] returns, and pass them to
/// [`Self::handle_completion`]. After the last one, call [`Self::finish`].
#[derive(Debug)]
pub struct Opening {
    options: Options,
    phase: Phase,
    has_meta_file: bool,
    meta_bytes: u64,
    meta: MetaRead,
    /// The valid slot of `wal.meta` with the newest value, as it was read. Empty if there is none.
    meta_block: Vec<u8>,
    found: BTreeMap<SegmentId, SegmentFile>,
    /// The free files of a log that was not closed.
    free: Vec<FileName>,
    has_reserve: bool,
    /// Segments whose headers are not read yet.
    unread: VecDeque<SegmentId>,
    /// The newest segment.
    newest: Option<(SegmentId, Newest)>,
    /// The content of a file after the newest segment that has no valid header.
    leftover: Option<(SegmentId, SegmentBytes)>,
    /// The file that is being read as a whole.
    reading: SegmentBytes,
    read: u64,
    /// Reads that file without keeping it, if it is long and seems to have been closed.
    walk: Option<ClosedWalk>,
    /// The buffer for these reads, reused.
    buf: Vec<u8>,
    /// The search for the last frame of a sealed segment, while it runs.
    end: Option<EndSearch>,
}

/// The content of the newest segment.
#[derive(Debug)]
enum Newest {
    /// The log was closed: the segment's frames end at the position in `wal.meta`, and only zeros follow.
    Closed(Box<Recovered>),
    /// The segment must be examined in memory.
    SegmentBytes(SegmentBytes),
}

/// A file in memory.
///
/// Most of a newest segment consists of zeros. The memory is allocated as zeros, and only other bytes are written to
/// it. So the zeros need neither physical memory nor time.
#[derive(Debug, Default)]
struct SegmentBytes {
    bytes: Vec<u8>,
    /// All bytes from this position on are zero.
    nonzero_end: usize,
}

impl SegmentBytes {
    fn zeros(bytes: u64) -> Self {
        Self { bytes: vec![0; to_usize(bytes)], nonzero_end: 0 }
    }

    /// Stores the bytes that were read at `offset`.
    fn put(&mut self, offset: u64, bytes: &[u8]) {
        let used = nonzero_len(bytes);
        if used > 0 {
            let start = to_usize(offset);
            self.bytes[start..start + used].copy_from_slice(&bytes[..used]);
            self.nonzero_end = start + used;
        }
    }
}

/// A segment's file as recovery found it.
#[derive(Debug)]
struct SegmentFile {
    bytes: u64,
    header: HeaderRead,
    /// The header's block, as it was read. Only the two newest files keep it: the newest segment, and a leftover.
    block: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    CreateDir,
    Lock,
    SyncParent,
    SyncDir,
    List,
    OpenMeta,
    ReadMeta,
    OpenSegment(SegmentId),
    ReadHeader(SegmentId),
    ReadEnd(SegmentId),
    CloseSegment(SegmentId),
    OpenWhole(SegmentId),
    SyncWhole(SegmentId),
    ReadWhole(SegmentId),
    Done,
}

impl Opening {
    /// Starts to open a log. The options name no directory: the log is in the directory in which the caller performs
    /// the operations.
    ///
    /// # Errors
    ///
    /// [`OpenError::Options`] if an option is out of range.
    pub fn new(options: Options) -> Result<Self, OpenError> {
        options.validate()?;
        let phase = if options.creates() { Phase::CreateDir } else { Phase::Lock };
        Ok(Self {
            options,
            phase,
            has_meta_file: false,
            meta_bytes: 0,
            meta: MetaRead::default(),
            meta_block: Vec::new(),
            found: BTreeMap::new(),
            free: Vec::new(),
            has_reserve: false,
            unread: VecDeque::new(),
            newest: None,
            leftover: None,
            reading: SegmentBytes::default(),
            read: 0,
            walk: None,
            buf: Vec::new(),
            end: None,
        })
    }

    /// Returns the next operation, or `None` when it is time to call [`Self::finish`].
    #[must_use]
    pub fn poll_op(&mut self) -> Option<Op> {
        let meta = FileName::Meta;
        Some(match self.phase {
            Phase::CreateDir => Op::CreateDir,
            Phase::Lock => Op::Lock,
            Phase::SyncParent => Op::SyncParent,
            Phase::SyncDir => Op::SyncDir,
            Phase::List => Op::List { names: Vec::new() },
            Phase::OpenMeta => Op::Open { file: meta },
            Phase::ReadMeta => Op::ReadAt { file: meta, offset: 0, buf: vec![0; 2 * BLOCK_BYTES] },
            Phase::OpenSegment(id) | Phase::OpenWhole(id) => Op::Open { file: FileName::Segment(id) },
            Phase::ReadHeader(id) => {
                Op::ReadAt { file: FileName::Segment(id), offset: 0, buf: vec![0; BLOCK_BYTES] }
            }
            Phase::ReadEnd(id) => {
                self.end.as_ref().expect("the search for the segment's end must be in progress").read(id)
            }
            Phase::CloseSegment(id) => Op::Close { file: FileName::Segment(id) },
            Phase::SyncWhole(id) => Op::SyncData { file: FileName::Segment(id) },
            Phase::ReadWhole(id) => {
                let rest = self.found[&id].bytes - self.read;
                let mut buf = std::mem::take(&mut self.buf);
                buf.resize(to_usize(rest.min(READ_BYTES)), 0);
                Op::ReadAt { file: FileName::Segment(id), offset: self.read, buf }
            }
            Phase::Done => return None,
        })
    }

    /// Completes the operation in flight. Pass back the `op` that [`Self::poll_op`] returned, and its result as
    /// `outcome`. The bytes that were read must be in the buffer of `op`.
    pub fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), OpenError> {
        let number = match outcome {
            Ok(number) => number,
            Err(error) => return Err(self.explain(&op, error)),
        };
        self.phase = match self.phase {
            Phase::CreateDir => Phase::Lock,
            Phase::Lock => Phase::SyncParent,
            // Names are made durable before any decision relies on them. Otherwise a power cut could undo a name
            // after the decision.
            Phase::SyncParent => Phase::SyncDir,
            Phase::SyncDir => Phase::List,
            Phase::List => self.take_names(op),
            Phase::OpenMeta => {
                self.meta_bytes = number;
                Phase::ReadMeta
            }
            Phase::ReadMeta => {
                let file = buffer_of(op, number);
                self.meta = Meta::decode_best(&file);
                self.meta_block = self
                    .meta
                    .best
                    .map_or(Vec::new(), |best| file[to_usize(best.slot_offset())..][..BLOCK_BYTES].to_vec());
                self.next_segment()
            }
            Phase::OpenSegment(id) => {
                let header = HeaderRead::Zero;
                self.found.insert(id, SegmentFile { bytes: number, header, block: Vec::new() });
                Phase::ReadHeader(id)
            }
            Phase::ReadHeader(id) => {
                let (block, keeps_block) = (buffer_of(op, number), self.found.len() <= 2);
                let found = self.found.get_mut(&id).expect("the segment must be open");
                found.header = SegmentHeader::decode(&block);
                found.block = if keeps_block { block } else { Vec::new() };
                self.end = self.end_to_verify(id);
                if self.end.is_some() { Phase::ReadEnd(id) } else { Phase::CloseSegment(id) }
            }
            Phase::ReadEnd(id) => {
                let end = self.end.as_mut().expect("the search for the segment's end must be in progress");
                match end.take_in(&buffer_of(op, number)) {
                    Some(true) => Phase::CloseSegment(id),
                    Some(false) => {
                        return Err(Damage { offset: end.at, ..Damage::new(id, DamageKind::End) }.into());
                    }
                    None => Phase::ReadEnd(id),
                }
            }
            Phase::CloseSegment(_) => self.next_segment(),
            Phase::OpenWhole(id) => Phase::SyncWhole(id),
            Phase::SyncWhole(id) => {
                self.walk = self.closed_walk(id);
                self.start_reading(id);
                Phase::ReadWhole(id)
            }
            Phase::ReadWhole(id) => {
                let Op::ReadAt { offset, buf, .. } = op else {
                    panic!("`handle_completion` needs the operation that `poll_op` returned")
                };
                let bytes = &buf[..to_usize(number)];
                let is_as_closed = self.walk.as_mut().map(|walk| walk.take(bytes));
                if is_as_closed.is_none() {
                    self.reading.put(offset, bytes);
                }
                self.read = offset + number;
                let is_short = number < to_u64(buf.len());
                self.buf = buf;
                let is_over = self.read >= self.found[&id].bytes || is_short;
                if !is_over && is_as_closed != Some(false) {
                    return Ok(());
                }
                if let Some(walk) = self.walk.take() {
                    if let Some(recovered) = walk.finish() {
                        self.newest = Some((id, Newest::Closed(Box::new(recovered))));
                        self.phase = Phase::Done;
                    } else {
                        self.start_reading(id);
                    }
                    return Ok(());
                }
                let mut bytes = std::mem::take(&mut self.reading);
                bytes.bytes.truncate(to_usize(self.read));
                if self.is_stale(id, &bytes.bytes) {
                    self.found.get_mut(&id).expect("the segment must be open").header = HeaderRead::Bad;
                }
                if matches!(self.found[&id].header, HeaderRead::Valid(_)) {
                    self.newest = Some((id, Newest::SegmentBytes(bytes)));
                    Phase::Done
                } else {
                    self.leftover = Some((id, bytes));
                    self.next_whole()?
                }
            }
            Phase::Done => panic!("`handle_completion` needs an operation in flight"),
        };
        Ok(())
    }

    /// Returns the open log, and a report of the state in which it was found. The log's first operations repair the
    /// traces of a crash: perform all operations of [`Log::poll_op`] before you use the log.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. After an error, the log's files are unchanged.
    ///
    /// # Panics
    ///
    /// If [`Self::poll_op`] still returns operations.
    pub fn finish(self) -> Result<(Log, RecoveryReport), OpenError> {
        assert_eq!(self.phase, Phase::Done, "`finish` needs the outcome of every operation of `poll_op`");
        decide::decide(self)
    }

    fn take_names(&mut self, op: Op) -> Phase {
        let Op::List { names } = op else {
            panic!("`handle_completion` needs the operation that `poll_op` returned")
        };
        let mut ids = Vec::new();
        for name in names {
            match FileName::parse(&name) {
                Some(FileName::Meta) => self.has_meta_file = true,
                Some(FileName::Segment(id)) => ids.push(id),
                Some(file @ FileName::Free(_)) => self.free.push(file),
                Some(FileName::Reserve) => self.has_reserve = true,
                Some(FileName::Lock | FileName::Sidecar(_)) | None => {}
            }
        }
        // Newest first, because each header records where the previous segment ends.
        ids.sort_unstable();
        self.free.sort_unstable();
        self.unread = ids.into_iter().rev().collect();
        if self.has_meta_file { Phase::OpenMeta } else { self.next_segment() }
    }

    fn next_segment(&mut self) -> Phase {
        match self.unread.pop_front() {
            Some(id) => Phase::OpenSegment(id),
            None => self.found.keys().next_back().map_or(Phase::Done, |&id| Phase::OpenWhole(id)),
        }
    }

    fn start_reading(&mut self, id: SegmentId) {
        self.reading = if self.walk.is_some() {
            SegmentBytes::default()
        } else {
            SegmentBytes::zeros(self.found[&id].bytes)
        };
        self.read = 0;
    }

    /// Returns a walk for a long segment that seems to have been closed, to avoid holding it in memory. A short one
    /// takes only one read.
    fn closed_walk(&self, id: SegmentId) -> Option<ClosedWalk> {
        let SegmentFile { bytes, header: HeaderRead::Valid(header), .. } = &self.found[&id] else {
            return None;
        };
        let meta = self.meta.best.as_ref()?;
        let is_named = (meta.highest, meta.log_id) == (id, header.log_id) && header.id == id;
        if !is_named || *bytes <= READ_BYTES { None } else { ClosedWalk::new(header, meta.durable) }
    }

    /// Returns a search for the last frame of a sealed segment if the file's length does not show that it was sealed.
    /// Either it was never trimmed, perhaps because of a crash, or it is an old copy from when it was the newest,
    /// restored over a log that had continued.
    fn end_to_verify(&self, id: SegmentId) -> Option<EndSearch> {
        let SegmentFile { bytes, header: HeaderRead::Valid(header), .. } = &self.found[&id] else {
            return None;
        };
        let HeaderRead::Valid(next) = &self.found.get(&id.next())?.header else { return None };
        let are_neighbours = (header.id, next.id, header.log_id) == (id, id.next(), next.log_id);
        let are_neighbours = are_neighbours && next.follows(header);
        let is_doubtful = *bytes > next.prev_end || *bytes == header.capacity;
        let is_pruned = self.meta.best.as_ref().is_some_and(|meta| id < meta.lowest);
        // A shorter file is refused later because of its length.
        (!is_pruned && are_neighbours && is_doubtful && *bytes >= next.prev_end)
            .then(|| EndSearch::new(header, next))
    }

    /// Whether the newest file was still being created, and its first block is stale data of a deleted file. After a
    /// crash, newly allocated space may hold such data. A complete segment of another log is not stale: a user has
    /// put it there.
    fn is_stale(&self, id: SegmentId, bytes: &[u8]) -> bool {
        let (HeaderRead::Valid(header), Some(meta)) = (&self.found[&id].header, &self.meta.best) else {
            return false;
        };
        let is_pruned = header.log_id == meta.log_id && header.id < meta.lowest;
        let has_frames = || {
            let first = bytes.get(BLOCK_BYTES..).unwrap_or_default();
            header.key().decode(BLOCK_END, first).is_some()
        };
        let is_foreign = header.log_id != meta.log_id && !has_frames();
        self.meta.intact && meta.highest < id && (is_pruned || is_foreign)
    }

    /// Chooses the next file to read after a leftover: the segment before it is the newest. There may be none.
    fn next_whole(&self) -> Result<Phase, OpenError> {
        let mut newest_first = self.found.iter().rev().skip(1);
        match newest_first.next() {
            None => Ok(Phase::Done),
            Some((&id, SegmentFile { header: HeaderRead::Valid(_), .. })) => Ok(Phase::OpenWhole(id)),
            Some((&id, _)) => Err(Damage::new(id, DamageKind::SegmentHeader).into()),
        }
    }

    fn explain(&self, op: &Op, error: io::Error) -> OpenError {
        match (self.phase, error.kind()) {
            (Phase::Lock, io::ErrorKind::WouldBlock) => OpenError::Locked,
            (Phase::Lock, io::ErrorKind::TimedOut) if error.raw_os_error().is_none() => {
                OpenError::LockTimeout
            }
            (Phase::Lock | Phase::List, io::ErrorKind::NotFound) => OpenError::NotFound,
            _ => {
                let error = DiskError::new(op, error);
                if error.is_no_space() { OpenError::NoSpace(error) } else { OpenError::Disk(error) }
            }
        }
    }
}

/// The bytes that a read returned.
fn buffer_of(op: Op, number: u64) -> Vec<u8> {
    let Op::ReadAt { mut buf, .. } = op else {
        panic!("`handle_completion` needs the operation that `poll_op` returned")
    };
    buf.truncate(to_usize(number));
    buf
}

/// Creates the core of a log that does not exist yet.
fn fresh(options: Options, log_id: crate::LogId, discard: Option<SegmentId>, meta_exists: bool) -> Log {
    let first: Index = options.first_index;
    Log::new(
        options,
        Start {
            log_id,
            sealed: VecDeque::new(),
            active: Active::before_first(log_id, first),
            states: BTreeMap::new(),
            snapshot: None,
            live_first: first,
            rewrites: VecDeque::new(),
            requested: Some(crate::log::RotationRequest::default()),
            in_place: None,
            discard,
            removals: Vec::new(),
            free: Vec::new(),
            has_reserve: false,
            trims: Vec::new(),
            untrimmed: Vec::new(),
            meta_next_sequence: 0,
            meta_file_exists: meta_exists,
            meta_is_stale: false,
            meta_durable: None,
        },
    )
}

/// How much of a newest segment is read at a time: little enough to stay in the processor's cache.
///
/// The extra bytes move the reads off the page boundaries. glibc puts a large buffer 16 bytes into a page, and AMD's
/// Zen 3 copies five times slower from the start of a page to that address.
const READ_BYTES: u64 = (256 << 10) + 64;
