//! A repair that keeps the newest part: the segments up to the last corrupt one are removed, as if they were pruned.
//!
//! Each segment begins with the current states and the snapshot mark, and its header has its position. So the kept
//! segments do not need the removed ones.

use std::fs;
use std::path::Path;

use samestep_replay_traits::Index;

use super::super::{Failed, Survey};
use super::plan::{CorruptOffsets, Cut, Found, Plan};
use super::{files_of, old_meta, write_meta};
use crate::format::{BLOCK_END, Meta, SegmentHeader};
use crate::id::{Lsn, SegmentId};
use crate::op::FileName;
use crate::verify::FrameKind;

/// The plan for a log that begins after the last corruption. Returns `None` if the corruption is in the newest segment,
/// or if the segments after it are not complete.
pub(super) fn plan(survey: &Survey, found: &Found, corruptions: &CorruptOffsets) -> Option<Plan> {
    let first = corruptions.last?.next();
    if corruptions.ambiguous.is_some() {
        return None;
    }
    let headers: Vec<&SegmentHeader> = headers_from(found, first).collect();
    let (oldest, newest) = (headers.first()?, headers.last()?);
    let is_whole = oldest.id == first && newest.id.get() - first.get() == headers.len() as u64 - 1;
    let highest = survey.summary.meta.map_or(newest.id, |meta| meta.highest);
    if !is_whole || newest.id < highest {
        return None;
    }
    let going = found.ends.range(..first);
    let bytes = going.clone().map(|(_, ends)| ends.end.saturating_sub(BLOCK_END)).sum::<u64>();
    // The length of a missing file follows from positions in later headers.
    let known = going.clone().find_map(|(id, ends)| Some((*id, ends.header.as_ref()?.base_lsn)));
    let of_positions = known.map_or(0, |(id, start)| {
        let blocks = BLOCK_END.saturating_mul(first.get() - id.get());
        oldest.base_lsn.get().saturating_sub(start.get()).saturating_sub(blocks)
    });
    let of_last = oldest.prev_end.saturating_sub(BLOCK_END);
    let is_entry = |frame: &&(u64, u64, FrameKind, Index, bool)| frame.2 == FrameKind::Entry;
    let entries = going.map(|(_, ends)| ends.frames.iter().filter(is_entry).count()).sum();
    let cut = Cut::Front { first, index: first_index(survey, &headers) };
    Some(Plan { cut, bytes: bytes.max(of_positions).max(of_last), entries })
}

pub(super) fn refused() -> Failed {
    let what = "there is no sound segment after the last corruption: use --keep oldest, or restore the files";
    Failed::Refused(what.to_owned())
}

/// Records that the log begins with `first`, and then removes the earlier files. After a crash in between, the next
/// opening removes them.
pub(super) fn cut(dir: &Path, found: &Found, first: SegmentId, index: Index) -> Result<(), Failed> {
    let newest = headers_from(found, first).last().expect("the plan must have found a newest segment");
    let old = old_meta(dir)?;
    let durable = Lsn::new(newest.base_lsn.get() + newest.head_end);
    let meta = Meta {
        log_id: newest.log_id,
        sequence: old.map_or(0, |old| (old.sequence + 2) & !1),
        lowest: first,
        highest: newest.id,
        live_first: index,
        durable: old.map_or(durable, |old| old.durable.max(durable)),
    };
    write_meta(dir, &meta)?;
    for (name, file) in files_of(dir, &..first)? {
        if file != FileName::Meta {
            fs::remove_file(dir.join(name))?;
        }
    }
    // The open at the end of the repair syncs the directory too.
    super::sync_dir(dir)?;
    Ok(())
}

fn headers_from(found: &Found, first: SegmentId) -> impl Iterator<Item = &SegmentHeader> {
    found.ends.range(first..).filter_map(|(_, ends)| ends.header.as_ref())
}

/// A later segment may begin at a lower index than the first kept one, if it truncated entries. Its entries then
/// replace them.
fn first_index(survey: &Survey, headers: &[&SegmentHeader]) -> Index {
    let starts = headers.iter().map(|header| header.first_index).min();
    let live = headers.iter().map(|header| header.live_first).max();
    let of_meta = survey.summary.meta.map(|meta| meta.live_first);
    starts.max(live).max(of_meta).unwrap_or(Index::new(0))
}
