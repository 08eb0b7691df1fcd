//! Checks all files of a log without opening it.
//!
//! Opening a log stops at the first corruption. [`Verify`] continues after it, and reports every problem with its
//! location, the loss and the remedy. It never writes, syncs or locks. If another process may write to the log at the
//! same time, call [`Verify::while_in_use`].
//!
//! [`Verify`] does no I/O: the caller performs the operations that [`Verify::poll_op`] returns. It holds one segment in
//! memory at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use samestep_replay_traits::Index;

use crate::format::{BLOCK_BYTES, HeaderRead, Meta, MetaRead, SegmentHeader, to_u64, to_usize};
use crate::id::{LogId, Lsn, SegmentId};
use crate::op::{DiskError, FileName, Op};
use crate::options::TailModel;
use crate::read::segment_index::SegmentIndex;
use crate::read::sidecar;
use crate::read::span::Sealed;

mod finding;
pub(crate) mod headers;
mod walk;

pub use finding::{Finding, Problem, Severity};
pub use walk::{FrameInfo, FrameKind};

/// The verification of all files of a log.
///
/// Perform each operation that [`Self::poll_op`] returns, and pass it to [`Self::handle_completion`]. In between, take
/// findings with [`Self::poll_finding`] and segments with [`Self::take_segment`]. A segment that is not taken is
/// dropped by the next call of [`Self::poll_op`].
#[derive(Debug)]
pub struct Verify {
    depth: Depth,
    tail: TailModel,
    is_in_use: bool,
    phase: Phase,
    /// The length and header of each segment.
    found: BTreeMap<SegmentId, SegmentFound>,
    sidecars: VecDeque<SegmentId>,
    unread: VecDeque<SegmentId>,
    unwalked: VecDeque<SegmentId>,
    meta: MetaRead,
    has_meta_file: bool,
    /// All headers were read and compared.
    is_judged: bool,
    /// The newest segment in use.
    newest: Option<SegmentId>,
    /// Segments whose headers do not fit the log.
    misfits: BTreeSet<SegmentId>,
    /// Segments that are in the directory, but cannot be opened or read.
    unreadable: BTreeSet<SegmentId>,
    log_id: Option<LogId>,
    /// The contents of sealed segments, kept until their sidecars are checked.
    views: BTreeMap<SegmentId, SegmentIndex>,
    taken: Option<SegmentImage>,
    findings: VecDeque<Finding>,
    summary: Summary,
}

/// How much of a log's files `Verify` reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Depth {
    /// `wal.meta` and the headers of segments. This is fast, even for a long log.
    Headers,
    /// All files completely.
    Frames,
}

/// The contents of `wal.meta` and of the segments' headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The identity of the log, if any file contains it.
    pub log_id: Option<LogId>,
    /// A summary of each segment file, oldest first.
    pub segments: Vec<SegmentSummary>,
    /// The newest valid contents of `wal.meta`. `None` if the file is missing or corrupt.
    pub meta: Option<MetaSummary>,
    /// The total length of all segment files.
    pub bytes: u64,
    /// The number of valid frames (encoded records) read so far.
    pub frames: u64,
}

/// A segment, as its own header and the header of the next segment describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentSummary {
    /// The number of the segment.
    pub id: SegmentId,
    /// The length of the file.
    pub bytes: u64,
    /// Whether the segment's header is valid. If not, `base_lsn`, `first_index` and `live_first` are 0.
    pub has_header: bool,
    /// The position of the segment's first byte in the log.
    pub base_lsn: Lsn,
    /// The index of the segment's first entry.
    pub first_index: Index,
    /// The first index that was not pruned when the segment was started.
    pub live_first: Index,
    /// The offset in the file at which the segment's records end, from the header of the next segment. `None` if there
    /// is no such header, as for the newest segment.
    pub end: Option<u64>,
    /// Whether a recovery started the segment.
    pub is_recovery: bool,
}

/// The contents of `wal.meta`. The file is written only when a segment is started, when entries are pruned, and when
/// the log is closed. So the log may have more segments, entries and durable bytes than the file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetaSummary {
    /// The number of the write that stored these contents. The first write of `wal.meta` has number 0.
    pub sequence: u64,
    /// The oldest segment that is not pruned.
    pub lowest: SegmentId,
    /// The newest segment when `wal.meta` was written.
    pub highest: SegmentId,
    /// The first index that is not pruned.
    pub live_first: Index,
    /// The position up to which the log was durable when `wal.meta` was written.
    pub durable: Lsn,
    /// Whether all of `wal.meta` is intact. The file has two slots, which are written in turn, and one may be corrupt.
    pub is_intact: bool,
}

/// The file of a segment, with the frames that were found in it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SegmentImage {
    /// The number of the segment.
    pub id: SegmentId,
    /// The bytes of the whole file.
    pub bytes: Vec<u8>,
    /// The frames with valid headers, in file order, including those after corrupt parts.
    pub frames: Vec<FrameInfo>,
    /// The offset in the file at which the segment's records end. Frames after it are not part of the log.
    pub end: u64,
    /// The offset up to which the segment is proven durable. It is greater than `end` only if the segment is corrupt.
    pub proven: u64,
    /// Whether the header is valid and fits the headers of the neighbouring segments.
    pub is_valid: bool,
}

impl SegmentImage {
    /// The payload of `frame`, which must belong to this segment.
    pub fn payload(&self, frame: &FrameInfo) -> &[u8] {
        let start = to_usize(frame.offset) + crate::format::frame::FRAME_HEADER_BYTES;
        self.bytes.get(start..).and_then(|rest| rest.get(..frame.payload_bytes as usize)).unwrap_or_default()
    }
}

#[derive(Debug)]
struct SegmentFound {
    bytes: u64,
    header: HeaderRead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    List,
    OpenMeta,
    ReadMeta { bytes: u64 },
    OpenHeader(SegmentId),
    ReadHeader(SegmentId),
    OpenSegment(SegmentId),
    ReadSegment(SegmentId),
    OpenSidecar(SegmentId),
    ReadSidecar { id: SegmentId, bytes: u64 },
    Close(FileName),
    Done,
}

impl Verify {
    /// Creates a verification. `tail` decides which invalid bytes at the end of the log count as a torn write, like
    /// [`Options::tail`](crate::Options::tail) when a log is opened.
    pub fn new(depth: Depth, tail: TailModel) -> Self {
        Self {
            depth,
            tail,
            is_in_use: false,
            phase: Phase::List,
            found: BTreeMap::new(),
            sidecars: VecDeque::new(),
            unread: VecDeque::new(),
            unwalked: VecDeque::new(),
            meta: MetaRead::default(),
            has_meta_file: false,
            is_judged: false,
            newest: None,
            misfits: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            log_id: None,
            views: BTreeMap::new(),
            taken: None,
            findings: VecDeque::new(),
            summary: Summary::default(),
        }
    }

    /// Prepares the verification for a log that another process may write to at the same time. Segments that are
    /// started or pruned during the verification are then not reported as corruption.
    #[must_use]
    pub fn while_in_use(mut self) -> Self {
        self.is_in_use = true;
        self
    }

    /// Returns the next operation to perform, or `None` at the end. The operations only list, open, read and close
    /// files.
    #[must_use]
    pub fn poll_op(&mut self) -> Option<Op> {
        if matches!(self.phase, Phase::OpenSegment(_)) {
            // Only one segment at a time is in memory.
            self.taken = None;
        }
        let segment = FileName::Segment;
        Some(match self.phase {
            Phase::List => Op::List { names: Vec::new() },
            Phase::OpenMeta => Op::Open { file: FileName::Meta },
            Phase::ReadMeta { bytes } => read(FileName::Meta, bytes.min(2 * to_u64(BLOCK_BYTES))),
            Phase::OpenHeader(id) | Phase::OpenSegment(id) => Op::Open { file: segment(id) },
            Phase::ReadHeader(id) => read(segment(id), self.found[&id].bytes.min(to_u64(BLOCK_BYTES))),
            Phase::ReadSegment(id) => read(segment(id), self.found[&id].bytes),
            Phase::OpenSidecar(id) => Op::Open { file: FileName::Sidecar(id) },
            Phase::ReadSidecar { id, bytes } => read(FileName::Sidecar(id), bytes),
            Phase::Close(file) => Op::Close { file },
            Phase::Done => return None,
        })
    }

    /// Completes the operation in flight. Pass back the `op` that [`Self::poll_op`] returned, and its result as
    /// `outcome`. The bytes that were read must be in the buffer of `op`.
    ///
    /// # Errors
    ///
    /// If the directory cannot be listed. A file that cannot be read is a finding, and the verification continues.
    ///
    /// # Panics
    ///
    /// If `op` is not the operation that [`Self::poll_op`] returned.
    pub fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), DiskError> {
        let number = match outcome {
            Ok(number) => number,
            Err(error) if self.phase == Phase::List => return Err(DiskError::new(&op, error)),
            Err(error) => {
                self.handle_failure(&op, error);
                return Ok(());
            }
        };
        match self.phase {
            Phase::List => {
                let Op::List { names } = op else {
                    panic!("`handle_completion` needs the operation that `poll_op` returned")
                };
                self.take_names(names);
            }
            Phase::OpenMeta => self.phase = Phase::ReadMeta { bytes: number },
            Phase::ReadMeta { bytes } => {
                self.take_meta(&buffer(op, number), bytes);
                self.phase = Phase::Close(FileName::Meta);
            }
            Phase::OpenHeader(id) => {
                self.found.insert(id, SegmentFound { bytes: number, header: HeaderRead::Zero });
                self.phase = Phase::ReadHeader(id);
            }
            Phase::ReadHeader(id) => {
                let header = SegmentHeader::decode(&buffer(op, number));
                self.found.get_mut(&id).expect("the segment must be open").header = header;
                self.phase = Phase::Close(FileName::Segment(id));
            }
            Phase::OpenSegment(id) => {
                // A log in use may have trimmed the file.
                self.found.get_mut(&id).expect("the segment's header must be read first").bytes = number;
                self.phase = Phase::ReadSegment(id);
            }
            Phase::ReadSegment(id) => {
                self.walk_segment(id, buffer(op, number));
                self.phase = Phase::Close(FileName::Segment(id));
            }
            Phase::OpenSidecar(id) => self.phase = Phase::ReadSidecar { id, bytes: number },
            Phase::ReadSidecar { id, .. } => {
                self.check_sidecar(id, &buffer(op, number));
                self.phase = Phase::Close(FileName::Sidecar(id));
            }
            Phase::Close(_) => self.next_file(),
            Phase::Done => panic!("`handle_completion` needs an operation in flight"),
        }
        Ok(())
    }

    /// Returns the next finding, in the order of discovery.
    #[must_use]
    pub fn poll_finding(&mut self) -> Option<Finding> {
        self.findings.pop_front()
    }

    /// Returns the segment that was read last, unless it was already taken.
    #[must_use]
    pub fn take_segment(&mut self) -> Option<SegmentImage> {
        self.taken.take()
    }

    /// The summary so far. `Summary::segments` is complete once all headers were read.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// The number of segments that are still to be read, and the number of all segments.
    pub fn progress(&self) -> (usize, usize) {
        (self.unwalked.len(), self.found.len())
    }

    fn take_names(&mut self, names: Vec<String>) {
        let (mut segments, mut sidecars) = (Vec::new(), Vec::new());
        for name in names {
            match FileName::parse(&name) {
                Some(FileName::Meta) => self.has_meta_file = true,
                Some(FileName::Segment(id)) => segments.push(id),
                Some(FileName::Sidecar(id)) => sidecars.push(id),
                Some(FileName::Lock | FileName::Free(_) | FileName::Reserve) => {}
                None if name == QUARANTINE => {}
                None => self.findings.push_back(Finding::new(None, Problem::ForeignName { name })),
            }
        }
        segments.sort_unstable();
        sidecars.sort_unstable();
        self.unread = segments.into();
        self.sidecars = sidecars.into();
        if self.has_meta_file {
            self.phase = Phase::OpenMeta;
        } else {
            self.next_file();
        }
    }

    fn take_meta(&mut self, bytes: &[u8], file_bytes: u64) {
        self.meta = Meta::decode_best(bytes);
        if file_bytes < 2 * to_u64(BLOCK_BYTES) || !self.meta.intact {
            let is_lost = self.meta.best.is_none();
            self.note(FileName::Meta, Problem::Meta { is_lost });
        }
    }

    /// Moves on to the next file. Headers come first, because the end of a segment is in the header of the next one.
    fn next_file(&mut self) {
        if let Some(id) = self.unread.pop_front() {
            self.phase = Phase::OpenHeader(id);
            return;
        }
        if !self.is_judged {
            self.is_judged = true;
            self.check_headers();
        }
        if self.depth == Depth::Headers {
            self.phase = Phase::Done;
        } else if let Some(id) = self.unwalked.pop_front() {
            self.phase = Phase::OpenSegment(id);
        } else if let Some(id) = self.sidecars.pop_front() {
            self.phase = Phase::OpenSidecar(id);
        } else {
            self.phase = Phase::Done;
        }
    }

    fn handle_failure(&mut self, op: &Op, error: io::Error) {
        let file = op.file().expect("an operation that can fail must have a file");
        let is_gone = error.kind() == io::ErrorKind::NotFound;
        // If the file was there a moment ago, the process that has the log open has pruned it.
        if !is_gone {
            self.note(file, Problem::Unreadable(DiskError::new(op, error)));
            if let FileName::Segment(id) = file {
                self.unreadable.insert(id);
            }
        }
        if let (Phase::OpenHeader(id) | Phase::ReadHeader(id), true) = (self.phase, is_gone) {
            self.found.remove(&id);
        }
        self.next_file();
    }

    fn check_sidecar(&mut self, id: SegmentId, bytes: &[u8]) {
        let Some(view) = self.views.remove(&id) else { return };
        let Some(sealed) = self.sealed(id) else { return };
        let log_id = self.log_id.expect("a segment must be checked before its sidecar");
        let is_right =
            sidecar::decode(bytes, log_id, &sealed).is_some_and(|found| found.offsets() == view.offsets());
        // The sidecar of a segment that was just sealed may not be complete yet.
        if !is_right && !self.is_in_use {
            self.note(FileName::Sidecar(id), Problem::Sidecar);
        }
    }

    /// The segment `id` as the header of the next segment describes it.
    fn sealed(&self, id: SegmentId) -> Option<Sealed> {
        let HeaderRead::Valid(header) = &self.found.get(&id)?.header else { return None };
        let after = SegmentId::new(id.get().checked_add(1)?);
        let HeaderRead::Valid(next) = &self.found.get(&after)?.header else { return None };
        Some(Sealed {
            id,
            key: header.key(),
            first_index: header.first_index,
            live_end: next.first_index,
            end: next.prev_end,
            end_chain: next.prev_chain,
            start_chain: header.prev_chain,
            truncates: next.flags & crate::format::FLAG_PREV_TRUNCATES != 0,
        })
    }

    fn note(&mut self, file: FileName, problem: Problem) {
        self.findings.push_back(Finding::new(Some(file), problem));
    }
}

fn read(file: FileName, bytes: u64) -> Op {
    Op::ReadAt { file, offset: 0, buf: vec![0; to_usize(bytes)] }
}

/// The bytes that were read.
fn buffer(op: Op, number: u64) -> Vec<u8> {
    let Op::ReadAt { mut buf, .. } = op else {
        panic!("`handle_completion` needs the operation that `poll_op` returned")
    };
    buf.truncate(to_usize(number));
    buf
}

/// The directory for the copies of `samestep-wal repair`.
pub(crate) const QUARANTINE: &str = "quarantine";
