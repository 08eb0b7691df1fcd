//! A repair that keeps the oldest part: the log ends before the first corruption.
//!
//! One rename replaces the last kept segment by a copy that has all that must survive of the removed part. Only then are
//! the later segments removed. So an interrupted repair has lost nothing that the repeated one needs.

use std::fs;
use std::path::Path;

use samestep_replay_traits::Index;

use super::super::Failed;
use super::plan::Found;
use super::{files_of, old_meta, replace, sync_dir, write_meta};
use crate::format::frame::{FLAG_CARRIED, FrameHeader, Kind, NO_DURABLE_LSN};
use crate::format::{BLOCK_BYTES, BLOCK_END, Meta, SegmentHeader, to_u64, to_usize, u32_at};
use crate::id::{Lsn, SegmentId};
use crate::log::append_frame;
use crate::op::FileName;
use crate::read::segment_index::StateRecord;
use crate::verify::FrameKind;

/// Ends the log at `offset` of `segment`.
pub(super) fn cut(dir: &Path, found: &Found, segment: SegmentId, offset: u64) -> Result<(), Failed> {
    let old = old_meta(dir)?;
    let headers = found.ends.values().filter_map(|ends| ends.header.as_ref());
    // Without `wal.meta`, only the missing files show the last prune.
    let of_files = headers.clone().map(|header| header.first_index).min();
    let of_meta = old.map(|old| old.live_first);
    let live_first = headers.map(|header| header.live_first).max().max(of_meta).max(of_files);
    let live_first = live_first.expect("the plan must choose a segment with a header");
    let path = dir.join(FileName::Segment(segment).to_string());
    let last = LastSegment::new(fs::read(&path)?, found, segment, offset, live_first);
    replace(dir, &path, &last.encode())?;
    // The oldest goes first, so the newest readable value of each state stays the last one in the log.
    for (name, file) in files_of(dir, &(segment..))? {
        if file != FileName::Meta && file != FileName::Segment(segment) {
            fs::remove_file(dir.join(name))?;
            sync_dir(dir)?;
        }
    }
    let lowest = old.map(|old| old.lowest).or(found.ends.keys().next().copied());
    let meta = Meta {
        log_id: last.header.log_id,
        sequence: old.map_or(0, |old| (old.sequence + 2) & !1),
        // If the earlier segments have only pruned entries, the next open removes them.
        lowest: lowest.filter(|_| last.header.first_index > live_first).unwrap_or(segment),
        highest: segment,
        live_first,
        durable: Lsn::new(last.header.base_lsn.get() + to_u64(last.bytes.len())),
    };
    write_meta(dir, &meta)
}

/// The segment with which the repaired log ends.
struct LastSegment {
    header: SegmentHeader,
    /// The old header block, and the frames.
    bytes: Vec<u8>,
    /// The header checksum of the last frame.
    chain: u32,
}

impl LastSegment {
    /// Keeps the frames before `offset`, and adds the effect of the later truncations, prunes and states.
    fn new(mut bytes: Vec<u8>, found: &Found, segment: SegmentId, offset: u64, live_first: Index) -> Self {
        let ends = &found.ends[&segment];
        let old = ends.header.as_ref().expect("the plan must choose a segment with a header");
        let kept_next = ends.next_index(old.first_index, offset);
        // Neither a truncated nor a pruned entry may return, and the next index cannot be a pruned one.
        let next = first_truncated(found, segment, offset)
            .map_or(kept_next, |from| from.min(kept_next))
            .max(live_first);
        // A frame cannot move the end of the log out of its segment. Then no entry is left in the segment, and it
        // begins anew, as after a restart.
        let is_emptied = !(old.first_index..=kept_next).contains(&next);
        let end = if is_emptied { BLOCK_END } else { offset };
        let chain = ends.last_before(end).map_or(old.prev_chain, |at| u32_at(&bytes, to_usize(at)));
        bytes.truncate(to_usize(end));
        let first_index = if is_emptied { next } else { old.first_index };
        let header =
            SegmentHeader { first_index, live_first, head_end: old.head_end.min(end), ..old.clone() };
        let mut last = Self { header, bytes, chain };
        if is_emptied {
            if let Some(mark) = ends.mark_before(offset).filter(|mark| mark.index < next) {
                last.push(Kind::Snapshot, FLAG_CARRIED, 0, mark);
            }
        } else if next < kept_next {
            last.push(Kind::Truncate, 0, 0, &StateRecord { index: next, aux: 0, payload: Vec::new() });
        }
        for (&slot, state) in &found.states {
            // The segment begins with copies of all older states. Some of them may be after `end`.
            if found.changes[&slot] >= (segment, end) || old.head_end > end {
                last.push(Kind::State, 0, slot, state);
            }
        }
        last
    }

    fn push(&mut self, kind: Kind, flags: u8, slot: u16, record: &StateRecord) {
        let frame = FrameHeader {
            payload_bytes: u32::try_from(record.payload.len())
                .expect("a state or mark must have at most 64 KiB"),
            index: record.index.get(),
            aux: record.aux,
            payload_crc: crc32fast::hash(&record.payload),
            prev: self.chain,
            durable_distance: NO_DURABLE_LSN,
            kind,
            flags,
            slot,
        };
        let (key, at) = (self.header.key(), to_u64(self.bytes.len()));
        self.chain = append_frame(&mut self.bytes, key, at, &frame, &record.payload);
    }

    fn encode(&self) -> Vec<u8> {
        let capacity = self.header.capacity.max(to_u64(self.bytes.len()));
        let mut file = SegmentHeader { capacity, ..self.header.clone() }.encode();
        file.extend_from_slice(&self.bytes[BLOCK_BYTES..]);
        file.resize(to_usize(capacity), 0);
        file
    }
}

/// The lowest index that the removed part truncates, by a segment header or a truncate frame.
fn first_truncated(found: &Found, segment: SegmentId, offset: u64) -> Option<Index> {
    let mut lowest: Option<Index> = None;
    for (&id, ends) in found.ends.range(segment..) {
        let of_header = ends.header.as_ref().filter(|_| id > segment).map(|header| header.first_index);
        let is_gone = |at: u64| id > segment || at >= offset;
        let of_frames = ends
            .frames
            .iter()
            .filter(|frame| frame.2 == FrameKind::Truncate && is_gone(frame.0))
            .map(|frame| frame.3);
        lowest = lowest.into_iter().chain(of_header).chain(of_frames).min();
    }
    lowest
}
