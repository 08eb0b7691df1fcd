//! Checks the frames of a segment, and continues after corrupt parts.

use samestep_replay_traits::Index;

use crate::error::{Damage, DamageKind};
use crate::format::frame::{FLAG_CARRIED, FRAME_HEADER_BYTES, FrameKey, Kind};
use crate::format::{BLOCK_END, SegmentHeader, nonzero_len, to_u64, to_usize};
use crate::id::{Lsn, SegmentId};
use crate::op::FileName;
use crate::read::segment_index::SegmentIndex;
use crate::recovery::tail::{Stop, Tail, correct_and_recover, proves_activation, recover};
use crate::verify::headers::valid;
use crate::verify::{Problem, SegmentImage, Verify};

/// A frame, which is one encoded record, with a valid header. Its payload may be corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FrameInfo {
    /// The offset of the frame in its segment's file.
    pub offset: u64,
    /// The kind of the frame.
    pub kind: FrameKind,
    /// For an entry, its index. For a state record, a number that the caller set. For a truncation, the first removed
    /// index. For a snapshot mark, the last index that the snapshot covers. For other kinds, 0.
    pub index: Index,
    /// A number that the caller set and the log does not interpret, for example a term.
    pub aux: u64,
    /// For an entry, a small number that the caller set. For a state record, the slot to which it belongs.
    pub slot: u16,
    /// The length of the payload, in bytes.
    pub payload_bytes: u32,
    /// The CRC-32/IEEE that the payload had when it was written.
    pub payload_crc: u32,
    /// Whether the payload matches `payload_crc`.
    pub is_whole: bool,
    /// Whether the batch continues in the next frame.
    pub has_more: bool,
    /// Whether this is a copy of a state record or snapshot mark from the previous segment.
    pub is_carried: bool,
    /// The position up to which the log was durable when the frame was written, as an offset in this segment's file. It
    /// is negative if that position is in an earlier segment, and `None` if the frame does not record it.
    pub durable: Option<i64>,
}

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FrameKind {
    /// An entry: a record with an index.
    Entry,
    /// A state record: the new value of a slot.
    State,
    /// A truncation, which removes entries that were written before it.
    Truncate,
    /// A snapshot mark: the caller has a snapshot of all entries up to an index.
    Snapshot,
    /// A mark that was written when the log was closed. It proves that everything before it was durable.
    Mark,
    /// Padding without content.
    Pad,
}

impl FrameKind {
    /// The name of the kind, as messages show it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Entry => "entry",
            Self::State => "state",
            Self::Truncate => "truncate",
            Self::Snapshot => "snapshot",
            Self::Mark => "mark",
            Self::Pad => "pad",
        }
    }
}

impl From<Kind> for FrameKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Entry => Self::Entry,
            Kind::State => Self::State,
            Kind::Truncate => Self::Truncate,
            Kind::Snapshot => Self::Snapshot,
            Kind::Mark => Self::Mark,
            Kind::Pad => Self::Pad,
        }
    }
}

impl Verify {
    /// Checks the frames of segment `id`. `bytes` is its whole file.
    pub(super) fn walk_segment(&mut self, id: SegmentId, mut bytes: Vec<u8>) {
        let is_valid = !self.misfits.contains(&id);
        let header = valid(&self.found[&id].header).cloned();
        let Some(header) = header else {
            self.walk_without_header(id, bytes);
            return;
        };
        let sealed = if is_valid { self.sealed(id) } else { None };
        if is_valid && sealed.is_none() && Some(id) == self.newest && header.is_recycled() {
            self.correct_tail(&mut bytes, &header);
        }
        // If the segment does not fit the log, this uses the identity in its own header, so that a dump can show its
        // frames.
        let key = header.key();
        let limit = sealed.as_ref().map_or(to_u64(bytes.len()), |sealed| sealed.end);
        let walked = walk(&bytes, &header, key, limit);
        self.summary.frames += to_u64(walked.frames.len());
        let (mut end, mut proven) = (walked.end, walked.end);
        if let Some(sealed) = &sealed {
            end = sealed.end;
            proven = sealed.end;
            let is_short = to_u64(bytes.len()) < sealed.end;
            for corruption in walked.corruptions.iter().filter(|_| !is_short) {
                self.corruption(corruption.clone());
            }
            if walked.corruptions.is_empty() && walked.end == sealed.end {
                if walked.chain == sealed.end_chain {
                    self.views.insert(id, walked.view);
                } else {
                    self.corruption(Damage { offset: sealed.end, ..Damage::new(id, DamageKind::Chain) });
                }
            }
        } else if is_valid && Some(id) == self.newest {
            (end, proven) = self.check_tail(&bytes, &header, &walked);
        } else if is_valid && let Some(corruption) = walked.corruptions.first() {
            // The next segment is missing, so the end of this one is unknown. Only a corrupt part before valid frames
            // is certainly corruption.
            if walked.frames.iter().any(|frame| frame.offset > corruption.offset) {
                self.corruption(corruption.clone());
            }
        }
        self.taken = Some(SegmentImage { id, bytes, frames: walked.frames, end, proven, is_valid });
    }

    fn walk_without_header(&mut self, id: SegmentId, bytes: Vec<u8>) {
        let is_behind = self.newest.is_none_or(|newest| id > newest);
        // A segment is created only after the one before it has a header. So at most the last file can lack one.
        let is_last = self.is_in_use || self.found.keys().next_back() == Some(&id);
        let is_activated =
            self.log_id.is_some_and(|log_id| proves_activation(&bytes, nonzero_len(&bytes), log_id, id));
        if is_behind && (is_activated || !is_last) {
            self.corruption(Damage::new(id, DamageKind::SegmentHeader));
        } else if is_behind {
            self.note(FileName::Segment(id), Problem::NeverActivated);
        }
        let frames = Vec::new();
        self.taken = Some(SegmentImage { id, bytes, frames, end: 0, proven: 0, is_valid: false });
    }

    /// Corrects the flipped bit in `bytes` that an open would correct, if there is one.
    fn correct_tail(&mut self, bytes: &mut [u8], header: &SegmentHeader) {
        let recovered =
            correct_and_recover(bytes, nonzero_len(bytes), header, self.recorded(header), self.tail.into());
        if let Some(flip) = recovered.ok().and_then(|recovered| recovered.flip) {
            self.note(FileName::Segment(header.id), Problem::FlippedBit { offset: flip.offset });
        }
    }

    /// The durable position that `wal.meta` records for the newest segment.
    fn recorded(&self, header: &SegmentHeader) -> Lsn {
        // In a log in use, `wal.meta` may describe segments that are newer than the file list.
        let meta = self.meta.best.filter(|meta| !self.is_in_use || meta.highest == header.id);
        meta.map_or(Lsn::default(), |meta| meta.durable)
    }

    /// Applies the tail rule of recovery. Returns the end of the segment, and the offset up to which it is proven
    /// durable.
    fn check_tail(&mut self, bytes: &[u8], header: &SegmentHeader, walked: &Walked) -> (u64, u64) {
        let recorded = self.recorded(header);
        let recorded_offset = recorded.get().saturating_sub(header.base_lsn.get()).max(header.head_end);
        let file = FileName::Segment(header.id);
        match recover(bytes, nonzero_len(bytes), header, recorded, self.tail.into()) {
            Ok(recovered) => {
                if self.recorded_live_first(header.id) > recovered.view.next_index() {
                    self.corruption(Damage::new(header.id, DamageKind::Sequence));
                }
                let bytes = recovered.nonzero_end.saturating_sub(recovered.end);
                let offset = recovered.end;
                match recovered.tail {
                    Tail::Zero => {}
                    Tail::Unexplained => self.note(file, Problem::Ambiguous { offset, bytes }),
                    Tail::StrayBit | Tail::Torn => self.note(file, Problem::Torn { offset, bytes }),
                }
                if recovered.proven < recovered.end {
                    self.note(file, Problem::Unproven { bytes: recovered.end - recovered.proven });
                }
                (recovered.end, recovered.proven)
            }
            Err(Stop::Ambiguous { offset, bytes }) => {
                self.note(file, Problem::Ambiguous { offset, bytes });
                let before = walked.frames.iter().filter(|frame| frame.offset < offset);
                let of_frames = before.filter_map(|frame| u64::try_from(frame.durable?).ok());
                (offset, of_frames.fold(recorded_offset, u64::max).min(offset))
            }
            Err(Stop::Corrupt(first)) => {
                let (at, proven) = (first.offset, first.proven_end.unwrap_or(0));
                let more = walked
                    .corruptions
                    .iter()
                    .filter(|corruption| corruption.offset > at && corruption.offset < proven);
                let more: Vec<Damage> = more.cloned().collect();
                self.corruption(first);
                for corruption in more {
                    self.corruption(corruption);
                }
                (batch_end(&walked.frames, at), proven)
            }
        }
    }

    /// The first index that is not pruned, from `wal.meta` and the headers. The log cannot end before it.
    fn recorded_live_first(&self, newest: SegmentId) -> Index {
        let meta = self.meta.best.filter(|meta| !self.is_in_use || meta.highest == newest);
        let headers = self.found.values().filter_map(|found| valid(&found.header));
        let of_headers = headers.filter(|header| header.id <= newest).map(|header| header.live_first);
        of_headers.max().max(meta.map(|meta| meta.live_first)).unwrap_or(Index::new(0))
    }
}

/// The end of the last complete batch before `limit`.
fn batch_end(frames: &[FrameInfo], limit: u64) -> u64 {
    let ends = frames.iter().filter(|frame| frame.offset < limit && !frame.has_more);
    ends.map(|frame| frame.offset + crate::format::frame::frame_bytes(frame.payload_bytes))
        .max()
        .unwrap_or(BLOCK_END)
}

/// The result of checking a segment.
#[derive(Debug)]
pub(crate) struct Walked {
    pub(crate) frames: Vec<FrameInfo>,
    pub(crate) corruptions: Vec<Damage>,
    /// The end of the last valid frame.
    pub(crate) end: u64,
    pub(crate) chain: u32,
    pub(crate) view: SegmentIndex,
}

/// Checks all frames from the first one to `limit`. After a corrupt part, it searches for the next valid frame.
pub(crate) fn walk(bytes: &[u8], header: &SegmentHeader, key: FrameKey, limit: u64) -> Walked {
    let limit = limit.min(to_u64(bytes.len()));
    let mut walked = Walked {
        frames: Vec::new(),
        corruptions: Vec::new(),
        end: BLOCK_END,
        chain: header.prev_chain,
        view: SegmentIndex::new(header.first_index),
    };
    let mut at = BLOCK_END;
    // After a gap, the chain and the indices cannot be compared with those before it.
    let mut is_found_again = false;
    while at < limit {
        let rest = &bytes[to_usize(at)..to_usize(limit)];
        let decoded = key.decode(at, rest).filter(|frame| to_usize(frame.header.frame_bytes()) <= rest.len());
        let Some(frame) = decoded else {
            let corruption = Damage { offset: at, ..Damage::new(header.id, DamageKind::FrameHeader) };
            walked.corruptions.push(corruption);
            let Some(next) = next_valid(bytes, at, limit, key) else { break };
            (at, is_found_again) = (next, true);
            continue;
        };
        let payload = &rest[FRAME_HEADER_BYTES..][..frame.header.payload_bytes as usize];
        let is_whole = crc32fast::hash(payload) == frame.header.payload_crc;
        let corruption = |kind| Damage { offset: at, ..Damage::new(header.id, kind) };
        if !is_found_again && frame.header.prev != walked.chain {
            walked.corruptions.push(corruption(DamageKind::Chain));
        } else if !is_whole {
            let is_entry = frame.header.kind == Kind::Entry;
            let identity = is_entry.then_some((Index::new(frame.header.index), frame.header.aux));
            walked.corruptions.push(Damage { identity, ..corruption(DamageKind::Payload) });
        }
        if walked.corruptions.is_empty() && walked.view.apply(at, &frame.header).is_err() {
            walked.corruptions.push(corruption(DamageKind::Sequence));
        }
        walked.frames.push(FrameInfo {
            offset: at,
            kind: frame.header.kind.into(),
            index: Index::new(frame.header.index),
            aux: frame.header.aux,
            slot: frame.header.slot,
            payload_bytes: frame.header.payload_bytes,
            payload_crc: frame.header.payload_crc,
            is_whole,
            has_more: frame.header.has_more(),
            is_carried: frame.header.flags & FLAG_CARRIED != 0,
            durable: frame.header.durable_offset(at),
        });
        at += frame.header.frame_bytes();
        (walked.end, walked.chain, is_found_again) = (at, frame.checksum, false);
    }
    walked
}

/// The offset of the next valid frame after `at`, if there is one.
fn next_valid(bytes: &[u8], at: u64, limit: u64, key: FrameKey) -> Option<u64> {
    let bytes = &bytes[..to_usize(limit)];
    let last = nonzero_len(bytes);
    (to_usize(at) + 8..last).step_by(8).map(to_u64).find(|&next| {
        let rest = &bytes[to_usize(next)..];
        key.decode(next, rest).is_some_and(|frame| {
            let payload = rest[FRAME_HEADER_BYTES..].get(..frame.header.payload_bytes as usize);
            payload.is_some_and(|payload| crc32fast::hash(payload) == frame.header.payload_crc)
        })
    })
}
