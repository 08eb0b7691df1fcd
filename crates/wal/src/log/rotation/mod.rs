//! Starts a new segment. Creation, growth, recovery and some truncations of a log all use this.
//!
//! The head (carried states and relocated entries) becomes durable before the header is written. The segment exists
//! once its header is valid. So a valid header implies a complete head, and a crash before that leaves the log
//! unchanged.
//!
//! A free file gets its head and its header under its old name, and the rename starts the segment. So a file with stale
//! bytes never has a segment's name without a valid header.
//!
//! | Crash | Left on disk | Recovery |
//! |---|---|---|
//! | before the header is durable | a zero or torn header | removes the file, and recovers the old segment |
//! | before `wal.meta` is durable | an activated segment without acknowledged records | continues it |
//! | before the old file is truncated | an old file as long as its capacity | reads it up to `prev_end` |

use std::ops::RangeInclusive;

use samestep_replay_traits::Index;

use crate::format::frame::{FLAG_CARRIED, FrameHeader, FrameKey, Kind, frame_bytes};
use crate::format::{
    ALIGN, BLOCK_END, FLAG_PREV_TRUNCATES, FLAG_RECOVERY, FLAG_RECYCLED, SegmentHeader, to_u64,
};
use crate::id::{Lsn, SegmentId};
use crate::log::buffer::{append_frame, distance};
use crate::log::{Active, Log, MARK_BYTES};
use crate::op::{FileName, Op};
use crate::read::segment_index::SegmentIndex;
use crate::read::sidecar;
use crate::read::span::Sealed;

mod full_disk;
mod in_place;
mod preallocated;
mod relocated;

use full_disk::Shortage;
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
    shortage: Shortage,
}

impl Rotator {
    pub(super) fn new(requested: Option<RotationRequest>, in_place: Option<InPlace>) -> Self {
        Self { requested, running: None, in_place, shortage: Shortage::default() }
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

    /// Advances the running rotation after a successful operation. Returns it if that was the last one.
    fn complete_op(&mut self, number: u64) -> Option<Rotation> {
        let rotation = self.running.as_mut().expect("a rotation must be in progress");
        if rotation.step() == Step::WriteHeader && rotation.unchecked.take().is_some() {
            return None;
        }
        if let (Step::Open, Source::Free(_)) = (rotation.step(), rotation.source) {
            rotation.stale_end = number;
        }
        if rotation.step() != Step::WriteHead || rotation.request.relocated.is_none() {
            rotation.done += 1;
        }
        self.running.take_if(|rotation| rotation.done == rotation.source.steps().len())
    }
}

/// A segment that is being started.
#[derive(Debug)]
struct Rotation {
    header: SegmentHeader,
    head: Head,
    /// Its relocated entries are those that are not all written yet.
    request: RotationRequest,
    /// The least capacity in which the head and the requested bytes fit.
    capacity_min: u64,
    view: SegmentIndex,
    /// The old segment, until one more sync has shown that no other program has removed or cut it. No later sync would.
    unchecked: Option<FileName>,
    source: Source,
    /// Number of the source's steps that are complete.
    done: usize,
    /// The length of a free file before the rotation.
    stale_end: u64,
}

/// The origin of the new segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    New,
    Spare,
    Free(FileName),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Open,
    Create,
    /// Gives the file its capacity.
    Fill,
    WriteHead,
    SyncHead,
    SyncDir,
    WriteHeader,
    SyncHeader,
    Rename,
}

/// How a file is extended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fill {
    /// The space is only reserved, if the driver can. Writing real zeros only pays if syncs are frequent.
    Hole,
    /// Zeros, for a driver without block operations.
    PlainZeros,
    Zeros,
    /// The space is only reserved. For large groups, zeros would cost more than the updates of metadata that they save.
    Allocate,
}

impl Source {
    fn steps(self) -> &'static [Step] {
        use Step::{Create, Fill, Open, Rename, SyncDir, SyncHead, SyncHeader, WriteHead, WriteHeader};
        match self {
            Self::New => &[Create, Fill, WriteHead, SyncHead, SyncDir, WriteHeader, SyncHeader],
            Self::Spare => &[Open, WriteHead, SyncHead, SyncDir, WriteHeader, SyncHeader],
            Self::Free(_) => &[Open, Fill, WriteHead, WriteHeader, SyncHeader, Rename, SyncDir],
        }
    }

    fn free_file(self) -> Option<FileName> {
        if let Self::Free(file) = self { Some(file) } else { None }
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
                rotation.source = Source::Spare;
            } else if rotation.header.is_recycled()
                && let Some(file) = self.pending_ops.removals.take_free()
            {
                rotation.source = Source::Free(file);
            }
            self.rotator.running = Some(rotation);
        }
        let fill = self.fill();
        self.rotator.running.as_mut().map(|rotation| rotation.next_op(fill))
    }

    pub(super) fn complete_rotation_op(&mut self, number: u64) {
        // Another program may have changed the free file.
        let is_too_long =
            self.rotator.running.as_ref().is_some_and(|rotation| number > rotation.header.capacity);
        if is_too_long && self.give_up_free_file() {
            return;
        }
        if let Some(rotation) = self.rotator.complete_op(number) {
            self.activate(rotation);
        }
    }

    /// If the running rotation was opening a free file, makes it use another file instead, and returns true.
    pub(super) fn give_up_free_file(&mut self) -> bool {
        let Some(rotation) = self.rotator.running.as_mut().filter(|rotation| rotation.done == 0) else {
            return false;
        };
        let Some(file) = rotation.source.free_file() else { return false };
        rotation.source = self.pending_ops.removals.take_free().map_or(Source::New, Source::Free);
        self.pending_ops.removals.add(vec![file]);
        true
    }

    /// The lengths of a pruned file that are worth recycling. A short file would be mostly new.
    pub(super) fn useful_free_bytes(&self) -> RangeInclusive<u64> {
        let capacity = self.next_capacity();
        (capacity / 2).min(capacity.saturating_sub(FREE_ZEROS_BYTES_MAX))..=self.segment_bytes_max
    }

    /// The capacity of the next segment, unless its records need more. It grows only with the records, so a small log
    /// stays small, however often it is recovered or rotated.
    fn next_capacity(&self) -> u64 {
        let Active { end, capacity, .. } = self.active;
        let wanted = if end >= capacity / 2 { 4 * capacity.next_power_of_two() } else { capacity };
        wanted
            .max(FIRST_CAPACITY)
            .min(self.rotator.shortage.capacity_max.unwrap_or(u64::MAX))
            .min(self.segment_bytes_max)
    }

    /// Whether the next segment will be a free file, so that none must be preallocated.
    fn expects_free_file(&self) -> bool {
        self.recycled_left > 0 && self.pending_ops.removals.has_free()
    }

    fn fill(&self) -> Fill {
        if !self.options.commit.is_durable_on_return() {
            Fill::Hole
        } else if !self.has_block_ops() {
            Fill::PlainZeros
        } else if self.group_bytes_mean < LARGE_GROUP_BYTES {
            Fill::Zeros
        } else {
            Fill::Allocate
        }
    }

    fn plan_rotation(&self, request: RotationRequest) -> Rotation {
        let id = self.active.id.next();
        let recycled = if self.recycled_left > 0 { FLAG_RECYCLED } else { 0 };
        let key = FrameKey::of_segment(self.log_id, id, recycled, self.active.chain);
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
        let capacity_min = needed.next_multiple_of(ALIGN).max(with_slack);
        let recovery = if request.is_recovery { FLAG_RECOVERY } else { 0 };
        let truncates = if self.active.view.truncates() { FLAG_PREV_TRUNCATES } else { 0 };
        let header = SegmentHeader {
            flags: recovery | truncates | recycled,
            log_id: self.log_id,
            id,
            base_lsn: Lsn::new(self.active.base_lsn.get() + self.active.end),
            first_index,
            prev_end: self.active.end,
            prev_chain: self.active.chain,
            capacity: self.next_capacity().max(capacity_min),
            live_first: if request.restarts { first_index } else { self.live_first() },
            head_end,
        };
        let is_kept = id != SegmentId::FIRST && !request.is_recovery && !request.restarts;
        let unchecked = is_kept.then_some(FileName::Segment(self.active.id));
        Rotation {
            header,
            head,
            request,
            capacity_min,
            view,
            unchecked,
            source: Source::New,
            done: 0,
            stale_end: 0,
        }
    }

    /// Switches to the new segment, whose header is durable. This seals the old segment.
    fn activate(&mut self, rotation: Rotation) {
        let header = rotation.header;
        let new = Active {
            base_lsn: header.base_lsn,
            capacity: header.capacity,
            prev_chain: header.prev_chain,
            is_recycled: header.is_recycled(),
            stale_end: rotation.stale_end,
            ..Active::durable_until(
                header.id,
                header.key(),
                rotation.view,
                header.head_end,
                rotation.head.chain,
            )
        };
        self.rotator.in_place = None;
        self.rotator.shortage = Shortage::default();
        self.metrics.rotations += 1;
        self.recycled_left = self.recycled_left.saturating_sub(1);
        self.pending_ops.removals.handle_rotation();
        self.buffer.forget_lead();
        let old = std::mem::replace(&mut self.active, new);
        if header.first_index < old.view.next_index() {
            self.truncations.push(header.first_index);
        }
        // Relocated entries still exist. All others from the new segment's end on are removed.
        self.carried.truncate(self.next_index());
        self.retention.truncate(header.first_index);
        self.pending_ops.set_meta_dirty(true);
        self.pending_ops.reserve.want(self.reserve_bytes());
        if old.id.get() == 0 {
            return;
        }
        let sealed = Sealed {
            id: old.id,
            key: old.key,
            first_index: old.view.first_index(),
            live_end: old.view.next_index().min(header.first_index),
            end: old.end,
            end_chain: old.chain,
            start_chain: old.prev_chain,
            truncates: old.view.truncates(),
        };
        if rotation.request.restarts {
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
    fn step(&self) -> Step {
        self.source.steps()[self.done]
    }

    fn next_op(&mut self, method: Fill) -> Op {
        let (segment, capacity) = (FileName::Segment(self.header.id), self.header.capacity);
        let file = self.source.free_file().unwrap_or(segment);
        let missing = capacity - self.stale_end;
        loop {
            if self.step() == Step::WriteHead {
                self.fill_head();
            }
            let is_needless = match self.step() {
                Step::Fill => missing == 0,
                Step::WriteHead => self.head.bytes.is_empty(),
                // A spare is durable already.
                Step::SyncHead => self.source == Source::Spare && self.head.end() == BLOCK_END,
                _ => false,
            };
            if !is_needless {
                break;
            }
            self.done += 1;
        }
        match self.step() {
            Step::Open => Op::Open { file },
            Step::Create => Op::Create { file },
            Step::Fill => match method {
                Fill::Hole | Fill::PlainZeros => {
                    Op::WriteZeros { file, len: capacity, may_be_hole: method == Fill::Hole }
                }
                Fill::Zeros if file == segment || missing <= FREE_ZEROS_BYTES_MAX => {
                    Op::FillZeros { file, offset: self.stale_end, len: missing }
                }
                Fill::Zeros | Fill::Allocate => Op::Allocate { file, len: capacity },
            },
            Step::WriteHead => self.head.take(file),
            Step::SyncHead | Step::SyncHeader => Op::SyncData { file },
            Step::SyncDir => Op::SyncDir,
            Step::WriteHeader => match self.unchecked {
                Some(old) => Op::SyncData { file: old },
                None => Op::WriteAt { file, offset: 0, buf: self.header.encode() },
            },
            Step::Rename => Op::Rename { from: file, to: segment },
        }
    }

    /// Encodes the next part of the relocated entries. All of them together may be as large as the old segment.
    fn fill_head(&mut self) {
        let Some(relocated) = &mut self.request.relocated else { return };
        while self.head.bytes.len() < HEAD_WRITE_BYTES
            && let Some((old, payload)) = relocated.next()
        {
            let header = frame_header(Kind::Entry, Index::new(old.index), old.aux, old.slot, 0);
            self.head.push(header, payload, old.payload_crc);
        }
        self.request.relocated.take_if(|relocated| relocated.is_done());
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
        self.chain = append_frame(&mut self.bytes, self.key, offset, &header, payload);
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

/// The capacity of the first segment of a log.
const FIRST_CAPACITY: u64 = 1 << 20;
/// The size of groups from which new files are not filled with zeros.
const LARGE_GROUP_BYTES: u64 = 192 << 10;
/// Maximum number of zeros with which a rotation extends a free file. Appends wait for them.
const FREE_ZEROS_BYTES_MAX: u64 = 1 << 20;
/// Approximate size of one write of a head.
const HEAD_WRITE_BYTES: usize = 1 << 20;
/// Maximum number of bytes by which a segment grows because of large states.
const SLACK_BYTES_MAX: u64 = 1 << 30;
