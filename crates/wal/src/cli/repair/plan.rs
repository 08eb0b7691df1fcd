//! The plan of a repair: where to truncate, and the loss.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};

use samestep_replay_traits::Index;

use super::super::{Failed, Survey};
use crate::format::{BLOCK_BYTES, BLOCK_END, HeaderRead, SegmentHeader, nonzero_len, to_u64};
use crate::id::SegmentId;
use crate::op::FileName;
use crate::read::segment_index::StateRecord;
use crate::verify::{FrameKind, Problem, SegmentImage, Severity};

/// The contents of the segments, as far as a repair needs them.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) ends: BTreeMap<SegmentId, Ends>,
    pub(super) states: BTreeMap<u16, StateRecord>,
    /// The segment and offset at which each state got its present value. Copies in later segments do not count.
    pub(super) changes: BTreeMap<u16, (SegmentId, u64)>,
}

#[derive(Debug)]
pub(super) struct Ends {
    pub(super) header: Option<SegmentHeader>,
    pub(super) frames: Vec<(u64, u64, FrameKind, Index, bool)>,
    /// The snapshot marks, by offset.
    marks: BTreeMap<u64, StateRecord>,
    /// The end of the meaningful bytes.
    pub(super) end: u64,
}

impl Found {
    pub(super) fn take(&mut self, segment: &SegmentImage) {
        let block = segment.bytes.get(..BLOCK_BYTES).unwrap_or_default();
        let header = match SegmentHeader::decode(block) {
            HeaderRead::Valid(header) if segment.is_valid => Some(header),
            _ => None,
        };
        let mut marks = BTreeMap::new();
        for frame in segment.frames.iter().filter(|frame| frame.is_whole) {
            let record = || StateRecord {
                index: frame.index,
                aux: frame.aux,
                payload: segment.payload(frame).to_vec(),
            };
            if frame.kind == FrameKind::Snapshot {
                marks.insert(frame.offset, record());
            } else if frame.kind == FrameKind::State && self.states.get(&frame.slot) != Some(&record()) {
                self.states.insert(frame.slot, record());
                self.changes.insert(frame.slot, (segment.id, frame.offset));
            }
        }
        let frames = segment.frames.iter().map(|frame| {
            let end = frame.offset + crate::format::frame::frame_bytes(frame.payload_bytes);
            (frame.offset, end, frame.kind, frame.index, frame.has_more)
        });
        let nonzero = to_u64(nonzero_len(&segment.bytes));
        let end =
            if segment.end > BLOCK_END { nonzero.min(segment.end.max(segment.proven)) } else { nonzero };
        self.ends
            .insert(segment.id, Ends { header, frames: frames.collect(), marks, end: end.max(BLOCK_END) });
    }
}

impl Ends {
    /// The end of the last complete batch that ends at or before `limit`.
    fn whole_until(&self, limit: u64) -> u64 {
        let whole = self.frames.iter().filter(|(_, end, _, _, has_more)| *end <= limit && !has_more);
        whole.map(|(_, end, ..)| *end).max().unwrap_or(BLOCK_END)
    }

    /// The offset of the last frame before `limit`.
    pub(super) fn last_before(&self, limit: u64) -> Option<u64> {
        self.frames.iter().map(|(at, ..)| *at).take_while(|at| *at < limit).last()
    }

    /// The last snapshot mark before `limit`, unless a truncation before `limit` has removed it.
    pub(super) fn mark_before(&self, limit: u64) -> Option<&StateRecord> {
        let (offset, mark) = self.marks.range(..limit).next_back()?;
        let mut later = self.frames.iter().filter(|(at, ..)| (*offset..limit).contains(at));
        let is_removed =
            later.any(|(_, _, kind, from, _)| *kind == FrameKind::Truncate && *from <= mark.index);
        (!is_removed).then_some(mark)
    }

    /// The index after the newest entry before `limit`. `first` is the segment's first index.
    pub(super) fn next_index(&self, first: Index, limit: u64) -> Index {
        let kept = self.frames.iter().take_while(|(at, ..)| *at < limit);
        kept.fold(first, |next, (_, _, kind, index, _)| match kind {
            FrameKind::Entry => index.next().unwrap_or(next),
            FrameKind::Truncate => *index,
            FrameKind::State | FrameKind::Snapshot | FrameKind::Mark | FrameKind::Pad => next,
        })
    }
}

/// The plan of a repair.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) cut: Cut,
    /// The number of bytes of records that are removed.
    pub(super) bytes: u64,
    /// The number of readable entries that are removed.
    pub(super) entries: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    Nothing,
    /// The unproven tail of the newest segment. It begins at `offset`.
    Tail {
        segment: SegmentId,
        offset: u64,
    },
    /// Everything from this byte on.
    At {
        segment: SegmentId,
        offset: u64,
    },
    /// Every segment before `first`.
    Front {
        first: SegmentId,
        /// The first index of the log after the repair.
        index: Index,
    },
}

/// The offsets of corruption that can be removed by cutting.
#[derive(Debug, Default)]
pub(super) struct CorruptOffsets {
    pub(super) first: Option<(SegmentId, u64)>,
    pub(super) last: Option<SegmentId>,
    /// A tail of unknown origin, with its offset and its length in bytes.
    pub(super) ambiguous: Option<(SegmentId, u64, u64)>,
}

impl CorruptOffsets {
    pub(super) fn of(survey: &Survey) -> Result<Self, Failed> {
        let mut corruptions = Self::default();
        for finding in survey.findings.iter().filter(|finding| finding.severity() == Severity::Damage) {
            match (&finding.problem, finding.file) {
                (Problem::Damage(corruption), Some(FileName::Segment(id))) => {
                    let location = (id, corruption.offset);
                    corruptions.first = Some(corruptions.first.map_or(location, |first| first.min(location)));
                    corruptions.last = corruptions.last.max(Some(id));
                }
                (Problem::Ambiguous { offset, bytes }, Some(FileName::Segment(id))) => {
                    corruptions.ambiguous = Some((id, *offset, *bytes));
                }
                _ => {
                    let advice = finding.advice();
                    return Err(Failed::Refused(format!("`repair` cannot help: {finding}; {advice}")));
                }
            }
        }
        Ok(corruptions)
    }
}

impl Plan {
    /// Keeps the part before the corruption. If there is none, the error names the alternative `newest`.
    pub(super) fn new(
        survey: &Survey,
        found: &Found,
        corruptions: &CorruptOffsets,
        newest: Option<&Self>,
    ) -> Result<Self, Failed> {
        let Some((segment, offset)) = corruptions.first else {
            let cut = corruptions
                .ambiguous
                .map_or(Cut::Nothing, |(segment, offset, _)| Cut::Tail { segment, offset });
            return Ok(Self { cut, bytes: corruptions.ambiguous.map_or(0, |(.., bytes)| bytes), entries: 0 });
        };
        let (segment, offset) = whole_before(found, segment, offset, newest)?;
        let (mut bytes, mut entries) = (0, 0);
        for (&id, ends) in found.ends.range(segment..) {
            let from = if id == segment { offset } else { BLOCK_END };
            bytes += ends.end.saturating_sub(from);
            let is_entry =
                |frame: &&(u64, u64, FrameKind, Index, bool)| frame.0 >= from && frame.2 == FrameKind::Entry;
            entries += ends.frames.iter().filter(is_entry).count();
        }
        // The contents of a missing file are unknown, but `wal.meta` may have the position up to which the log was
        // durable.
        let position =
            found.ends[&segment].header.as_ref().map_or(0, |header| header.base_lsn.get() + offset);
        let (recorded, highest) =
            survey.summary.meta.map_or((0, segment), |meta| (meta.durable.get(), meta.highest));
        let blocks = BLOCK_END.saturating_mul(highest.get().saturating_sub(segment.get()));
        let bytes = bytes.max(recorded.saturating_sub(position).saturating_sub(blocks));
        Ok(Self { cut: Cut::At { segment, offset }, bytes, entries })
    }

    pub(super) fn print(&self, mut out: impl Write) -> io::Result<()> {
        match self.cut {
            Cut::Nothing => writeln!(out, "nothing to repair"),
            Cut::Tail { segment, .. } => {
                writeln!(out, "segment {segment}: {} unproven bytes at its end would be dropped", self.bytes)
            }
            Cut::At { segment, offset } => {
                writeln!(out, "the log would end in segment {segment} at byte {offset}")?;
                let (bytes, entries) = (self.bytes, self.entries);
                writeln!(out, "lost: {bytes} bytes of records, {entries} readable entries among them")
            }
            Cut::Front { first, index } => {
                writeln!(out, "the log would begin with segment {first}, at entry {index}")?;
                let (bytes, entries) = (self.bytes, self.entries);
                writeln!(out, "lost: {bytes} bytes of records, {entries} readable entries among them")
            }
        }
    }
}

/// The last position at or before the corruption up to which everything is intact.
fn whole_before(
    found: &Found,
    segment: SegmentId,
    offset: u64,
    newest: Option<&Plan>,
) -> Result<(SegmentId, u64), Failed> {
    if offset >= BLOCK_END
        && let Some(ends) = found.ends.get(&segment).filter(|ends| ends.header.is_some())
    {
        return Ok((segment, ends.whole_until(offset)));
    }
    // The header or the file is missing, so the log ends with the segment before it.
    let before = segment.get().checked_sub(1).map(SegmentId::new);
    let before =
        before.and_then(|id| found.ends.get(&id).filter(|ends| ends.header.is_some()).map(|ends| (id, ends)));
    let Some((id, ends)) = before else {
        let mut what = format!(
            "no sound segment is left before segment {segment}: restore the log from a backup or a replica"
        );
        if let Some(Plan { bytes, .. }) = newest {
            // Writing to a string cannot fail.
            let _grown = write!(what, ", or drop {bytes} bytes with --keep newest");
        }
        return Err(Failed::Refused(what));
    };
    Ok((id, ends.whole_until(u64::MAX)))
}
