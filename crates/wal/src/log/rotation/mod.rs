//! Starts a new segment. Creation, growth, recovery and some truncations of a log all use this.
//!
//! The head (carried states and relocated entries) becomes durable before the header is written. The segment exists
//! once its header is valid. So a valid header implies a complete head, and a crash before that leaves the log
//! unchanged.
//!
//! | Crash | Left on disk | Recovery |
//! |---|---|---|
//! | before the header is durable | a zero or torn header | removes the file, and recovers the old segment |
//! | before `wal.meta` is durable | an activated segment without acknowledged records | continues it |
//! | before the old file is truncated | an old file as long as its capacity | reads it up to `prev_end` |

use samestep_replay_traits::Index;

use crate::format::frame::{FLAG_CARRIED, FrameHeader, FrameKey, Kind, frame_bytes};
use crate::format::{ALIGN, BLOCK_END, FLAG_PREV_TRUNCATES, FLAG_RECOVERY, SegmentHeader, to_u64};
use crate::id::{Lsn, SegmentId};
use crate::log::buffer::{append_frame, distance};
use crate::log::{Active, Log, MARK_BYTES};
use crate::op::{FileName, Op};
use crate::read::segment_index::SegmentIndex;
use crate::read::sidecar;
use crate::read::span::Sealed;

mod in_place;
mod preallocated;
mod relocated;

pub(crate) use in_place::InPlace;
pub(super) use preallocated::Spare;
pub(crate) use relocated::Relocated;

/// The properties of the new segment.
#[derive(Debug, Default)]
pub(crate) struct RotationRequest {
    /// Its first index, if that is not the log's next index. The new segment then truncates the entries from there
    /// on.
    pub(crate) first_index: Option<Index>,
    /// Number of bytes that must fit after its head, for frames.
    pub(crate) reserve_bytes: u64,
    /// Entries of the old segment that are not proven durable there, and move to the new one.
    pub(crate) relocated: Option<Relocated>,
    /// The new segment prunes everything before it.
    pub(crate) restarts: bool,
    /// A recovery requested the segment.
    pub(crate) is_recovery: bool,
}

/// The rotation that is requested or running, if any.
#[derive(Debug)]
pub(super) struct Rotator {
    requested: Option<RotationRequest>,
    running: Option<Rotation>,
    /// How to continue if there is no space for the segment that recovery starts.
    in_place: Option<InPlace>,
}

impl Rotator {
    pub(super) fn new(requested: Option<RotationRequest>, in_place: Option<InPlace>) -> Self {
        Self { requested, running: None, in_place }
    }

    pub(super) fn request(&mut self, request: RotationRequest) {
        self.requested = Some(request);
    }

    /// Whether a rotation is requested and has not started.
    pub(super) fn is_requested(&self) -> bool {
        self.requested.is_some()
    }

    /// Whether a rotation is requested or running.
    #[inline]
    pub(super) fn is_busy(&self) -> bool {
        self.requested.is_some() || self.running.is_some()
    }

    pub(super) fn cancel_request(&mut self) -> Option<RotationRequest> {
        self.requested.take()
    }

    pub(super) fn take_in_place(&mut self) -> Option<InPlace> {
        self.in_place.take()
    }

    /// Cancels the running rotation after a failed write. Returns the segment whose file must be removed, because even
    /// its header may be on disk.
    pub(super) fn abandon(&mut self) -> SegmentId {
        self.running.take().expect("a rotation must be in progress").header.id
    }

    /// Advances the running rotation after a successful operation. Returns it if that was the last one.
    fn complete_op(&mut self) -> Option<Rotation> {
        let rotation = self.running.as_mut().expect("a rotation must be in progress");
        match rotation.step.next() {
            Some(_) if rotation.step == Step::WriteHead && rotation.relocated.is_some() => {}
            Some(step) => rotation.step = step,
            None => return self.running.take(),
        }
        None
    }
}

/// A segment that is being started.
#[derive(Debug)]
struct Rotation {
    header: SegmentHeader,
    head: Head,
    /// Relocated entries that are not all written yet.
    relocated: Option<Relocated>,
    view: SegmentIndex,
    step: Step,
    is_preallocated: bool,
    /// See [`RotationRequest::restarts`].
    restarts: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Opens a preallocated file.
    Open,
    Create,
    ZeroFill,
    WriteHead,
    SyncHead,
    SyncDir,
    WriteHeader,
    SyncHeader,
}

impl Step {
    fn next(self) -> Option<Self> {
        match self {
            Self::Create => Some(Self::ZeroFill),
            Self::Open | Self::ZeroFill => Some(Self::WriteHead),
            Self::WriteHead => Some(Self::SyncHead),
            Self::SyncHead => Some(Self::SyncDir),
            Self::SyncDir => Some(Self::WriteHeader),
            Self::WriteHeader => Some(Self::SyncHeader),
            Self::SyncHeader => None,
        }
    }
}

impl Log {
    /// Returns the next step of a requested or running rotation. Everything before it must be durable.
    pub(super) fn next_rotation_op(&mut self) -> Option<Op> {
        if self.rotator.running.is_none() {
            if self.awaits_spare() {
                return None;
            }
            let request = self.rotator.requested.take()?;
            assert_eq!(
                self.active.durable, self.active.end,
                "a segment must be durable before the next one is started"
            );
            let mut rotation = self.plan_rotation(request);
            if self.spare.take(rotation.header.id, rotation.header.capacity) {
                rotation.step = Step::Open;
                rotation.is_preallocated = true;
            }
            self.rotator.running = Some(rotation);
        }
        // Writing real zeros only pays if syncs are frequent.
        let may_be_hole = !self.options.commit.is_durable_on_return();
        self.rotator.running.as_mut().map(|rotation| rotation.next_op(may_be_hole))
    }

    pub(super) fn complete_rotation_op(&mut self) {
        if let Some(rotation) = self.rotator.complete_op() {
            self.activate(rotation);
        }
    }

    fn plan_rotation(&self, request: RotationRequest) -> Rotation {
        let id = self.active.id.next();
        let key = FrameKey::new(self.log_id, id);
        let first_index = request.first_index.unwrap_or(self.next_index());
        let mut head = Head { start: BLOCK_END, bytes: Vec::new(), key, chain: self.active.chain };
        for (&slot, state) in &self.carried.states {
            let flags = FLAG_CARRIED;
            let header = frame_header(Kind::State, state.index, state.aux, slot, flags);
            head.push(header, &state.payload, crc32fast::hash(&state.payload));
        }
        let relocated_end = first_index.get() + request.relocated.as_ref().map_or(0, Relocated::len);
        let mark = self.carried.snapshot.as_ref().filter(|mark| mark.index.get() < relocated_end);
        if let Some(mark) = mark {
            let header = frame_header(Kind::Snapshot, mark.index, mark.aux, 0, FLAG_CARRIED);
            head.push(header, &mark.payload, crc32fast::hash(&mark.payload));
        }
        // If the states fill the segment, records get as much space again. Otherwise, each append would start a new
        // segment and copy all states.
        let with_slack = head.end() + (head.end() - BLOCK_END).min(SLACK_BYTES_MAX);
        // Reserve memory for as many entries as in the old segment, to avoid reallocations.
        let mut view = SegmentIndex::with_capacity(first_index, self.active.view.len());
        let mut head_end = head.end();
        for bytes in request.relocated.iter().flat_map(Relocated::frame_lens) {
            view.push(head_end);
            head_end += bytes;
        }
        let needed = head_end + request.reserve_bytes + frame_bytes(0) + MARK_BYTES;
        let recovery = if request.is_recovery { FLAG_RECOVERY } else { 0 };
        let truncates = if self.active.view.truncates() { FLAG_PREV_TRUNCATES } else { 0 };
        let header = SegmentHeader {
            flags: recovery | truncates,
            log_id: self.log_id,
            id,
            base_lsn: Lsn::new(self.active.base_lsn.get() + self.active.end),
            first_index,
            prev_end: self.active.end,
            prev_chain: self.active.chain,
            capacity: self.options.segment_bytes.max(needed.next_multiple_of(ALIGN)).max(with_slack),
            live_first: if request.restarts { first_index } else { self.live_first() },
            head_end,
        };
        let (relocated, restarts) = (request.relocated, request.restarts);
        Rotation { header, head, relocated, view, step: Step::Create, is_preallocated: false, restarts }
    }

    /// Switches to the new segment, whose header is durable. This seals the old segment.
    fn activate(&mut self, rotation: Rotation) {
        let header = rotation.header;
        let new = Active {
            base_lsn: header.base_lsn,
            capacity: header.capacity,
            prev_chain: header.prev_chain,
            ..Active::durable_until(
                header.id,
                self.log_id,
                rotation.view,
                header.head_end,
                rotation.head.chain,
            )
        };
        self.rotator.in_place = None;
        self.metrics.rotations += 1;
        let old = std::mem::replace(&mut self.active, new);
        if header.first_index < old.view.next_index() {
            self.truncations.push(header.first_index);
        }
        // Relocated entries still exist. All others from the new segment's end on are removed.
        self.carried.truncate(self.next_index());
        self.retention.truncate(header.first_index);
        self.pending_ops.set_meta_dirty(true);
        if old.id.get() == 0 {
            return;
        }
        let sealed = Sealed {
            id: old.id,
            first_index: old.view.first_index(),
            live_end: old.view.next_index().min(header.first_index),
            end: old.end,
            end_chain: old.chain,
            start_chain: old.prev_chain,
            truncates: old.view.truncates(),
        };
        if rotation.restarts {
            // The next open finds the restart in this header until `wal.meta` records it.
            let files = self.retention.restart(header.live_first, old.id, header.id);
            self.pending_ops.removals.add(files);
            return;
        }
        let file = FileName::Segment(old.id);
        self.pending_ops.push_optional(Op::SetLen { file, len: old.end.max(old.keep_until) });
        self.pending_ops.push_optional(Op::Close { file });
        let buf = sidecar::encode(self.log_id, &sealed, &old.view);
        let file = FileName::Sidecar(old.id);
        self.pending_ops.push_optional(Op::Create { file });
        self.pending_ops.push_optional(Op::WriteAt { file, offset: 0, buf });
        self.pending_ops.push_optional(Op::Close { file });
        if sealed.truncates && sealed.is_large() {
            self.retention.views().insert(&sealed, old.view.clone().into());
        }
        self.retention.push(sealed);
    }
}

impl Rotation {
    fn next_op(&mut self, may_be_hole: bool) -> Op {
        if self.step == Step::WriteHead {
            self.fill_head();
        }
        if self.step == Step::WriteHead && self.head.bytes.is_empty() {
            // A preallocated file is durable already.
            self.step = if self.is_preallocated { Step::SyncDir } else { Step::SyncHead };
        }
        let file = FileName::Segment(self.header.id);
        match self.step {
            Step::Open => Op::Open { file },
            Step::Create => Op::Create { file },
            Step::ZeroFill => Op::WriteZeros { file, len: self.header.capacity, may_be_hole },
            Step::WriteHead => self.head.take(file),
            Step::SyncHead | Step::SyncHeader => Op::SyncData { file },
            Step::SyncDir => Op::SyncDir,
            Step::WriteHeader => Op::WriteAt { file, offset: 0, buf: self.header.encode() },
        }
    }

    /// Encodes the next part of the relocated entries. All of them together may be as large as the old segment.
    fn fill_head(&mut self) {
        let Some(relocated) = &mut self.relocated else { return };
        while self.head.bytes.len() < HEAD_WRITE_BYTES
            && let Some((old, payload)) = relocated.next()
        {
            let header = frame_header(Kind::Entry, Index::new(old.index), old.aux, old.slot, 0);
            self.head.push(header, payload, old.payload_crc);
        }
        self.relocated.take_if(|relocated| relocated.is_done());
    }
}

/// Frames that are durable before their segment's header is written.
#[derive(Debug)]
struct Head {
    /// Offset of the first byte that no write has taken yet.
    start: u64,
    bytes: Vec<u8>,
    key: FrameKey,
    chain: u32,
}

impl Head {
    /// Adds a frame. In a head, a frame's durable LSN is the start of its segment, because all earlier segments are
    /// durable.
    fn push(&mut self, header: FrameHeader, payload: &[u8], payload_crc: u32) {
        let offset = self.end();
        let header = FrameHeader {
            payload_bytes: u32::try_from(payload.len()).expect("a payload must have at most 1 GiB"),
            payload_crc,
            prev: self.chain,
            durable_distance: distance(offset),
            ..header
        };
        self.chain = append_frame(&mut self.bytes, &self.key, offset, &header, payload);
    }

    fn end(&self) -> u64 {
        self.start + to_u64(self.bytes.len())
    }

    /// Returns a write of the bytes that are encoded so far.
    fn take(&mut self, file: FileName) -> Op {
        let (offset, end) = (self.start, self.end());
        self.start = end;
        Op::WriteAt { file, offset, buf: std::mem::take(&mut self.bytes) }
    }
}

fn frame_header(kind: Kind, index: Index, aux: u64, slot: u16, flags: u8) -> FrameHeader {
    FrameHeader {
        payload_bytes: 0,
        index: index.get(),
        aux,
        payload_crc: 0,
        prev: 0,
        durable_distance: 0,
        kind,
        flags,
        slot,
    }
}

/// Approximate size of one write of a head.
const HEAD_WRITE_BYTES: usize = 1 << 20;
/// Maximum number of bytes by which a segment grows because of large states.
const SLACK_BYTES_MAX: u64 = 1 << 30;
