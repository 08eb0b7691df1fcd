//! `repair`: removes the corrupt part of a log.
//!
//! It keeps either the part before the first corruption, or the segments after the last one. The kept part stays byte
//! for byte. Everything that is removed or rewritten is first copied to `quarantine/<n>/` and made durable there. If a
//! repair is interrupted, it can be repeated. If it is interrupted after it has begun to remove files, truncations in
//! those files can be lost, but no state.
//!
//! Two things of the removed part are kept, because losing them is worse than losing entries. One is the newest
//! readable value of each state slot: a vote must not be forgotten. The other is truncations: a truncated entry must
//! not return. A snapshot mark in the removed part is dropped. Without it, a replay does more work than necessary; with
//! a wrong one, it would do too little.

use std::fs;
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};

use samestep_replay_traits::Index;

use super::export::{sync_dir, write_synced};
use super::{Failed, Outcome, Output, open_for_reading, survey};
use crate::blocking::Wal;
use crate::blocking::read_only::Source;
use crate::cli::privacy::Privacy;
use crate::disk::Disk;
use crate::disk::read_only::ReadOnlyDisk;
use crate::disk::std_fs::StdDisk;
use crate::format::frame::{FrameHeader, FrameKey, Kind, NO_DURABLE_LSN};
use crate::format::{BLOCK_BYTES, Meta, SegmentHeader, to_u64, to_usize, u32_at};
use crate::id::{Lsn, SegmentId};
use crate::log::append_frame;
use crate::op::{FileName, Op};
use crate::options::{Options, TailModel};
use crate::verify::{Depth, FrameKind, QUARANTINE, SegmentImage, Summary};

mod front;
mod plan;

use plan::{CorruptOffsets, Cut, Found, Plan};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory of the log.
    dir: PathBuf,
    /// The maximum number of bytes of records that may be dropped.
    #[arg(long, value_name = "BYTES")]
    loss_budget: u64,
    /// Which side of the corruption to keep.
    #[arg(long, value_enum, default_value_t = Keep::Oldest)]
    keep: Keep,
    /// Also drop records that were acknowledged, or may have been.
    #[arg(long)]
    accept_damage: bool,
    /// Change the log. Without this, only show what would be done.
    #[arg(long, conflicts_with = "dry_run")]
    apply: bool,
    /// Only show what would be done. This is the default.
    #[arg(long)]
    dry_run: bool,
}

/// Which side of the corruption to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Keep {
    /// The part before the first corruption. The log ends there.
    Oldest,
    /// The segments after the last corrupt one. The log begins there, as if the earlier ones were pruned.
    Newest,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let mut disk = open_for_reading(&args.dir)?;
    // Locks the log before the plan is made, so that it cannot change before the plan is applied.
    let lock = if args.apply { Some(lock(&args.dir)?) } else { None };
    let mut found = Found::default();
    let take = |segment: SegmentImage, _: &Summary| {
        found.take(&segment);
        Ok(())
    };
    let survey = match &lock {
        Some(_) => survey(&mut SelfLocked(disk), Depth::Frames, take)?,
        None => survey(&mut disk, Depth::Frames, take)?,
    };
    if survey.is_in_use || survey.passes > 1 {
        // Findings of an earlier pass may be outdated.
        return Err(Failed::InUse);
    }
    let corruptions = CorruptOffsets::of(&survey)?;
    let newest = front::plan(&survey, &found, &corruptions);
    let plan = match args.keep {
        Keep::Newest if corruptions.first.is_some() => newest.clone().ok_or_else(front::refused)?,
        Keep::Oldest | Keep::Newest => Plan::new(&survey, &found, &corruptions, newest.as_ref())?,
    };
    let mut out = Output;
    plan.print(&mut out)?;
    if let (Keep::Oldest, Some(newest)) = (args.keep, &newest) {
        let (bytes, entries) = (newest.bytes, newest.entries);
        writeln!(
            out,
            "with --keep newest, {bytes} bytes of records would be lost, {entries} readable entries among them"
        )?;
    }
    if plan.bytes > args.loss_budget {
        let (bytes, budget) = (plan.bytes, args.loss_budget);
        return Err(Failed::Refused(format!(
            "{bytes} bytes would be dropped, but the loss budget is {budget}: raise --loss-budget to accept the loss"
        )));
    }
    let is_corruption = matches!(plan.cut, Cut::At { .. } | Cut::Front { .. });
    if is_corruption && !args.accept_damage {
        let what = "the repair would drop records that may have been acknowledged: \
                    restore the files, or add --accept-damage";
        return Err(Failed::Refused(what.to_owned()));
    }
    if plan.cut == Cut::Nothing {
        return Ok(Outcome::Sound);
    }
    let Some(lock) = lock else {
        writeln!(out, "nothing was changed: add --apply to repair the log")?;
        return Ok(Outcome::Findings);
    };
    let quarantine = apply(&args.dir, lock, &plan, &found)?;
    writeln!(out, "done; copies are in {}", quarantine.display())?;
    Ok(Outcome::Sound)
}

/// A directory that this process has locked itself.
#[derive(Debug)]
struct SelfLocked(ReadOnlyDisk);

impl Disk for SelfLocked {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        self.0.perform(op)
    }

    fn reader(&self) -> Self {
        Self(self.0.reader())
    }
}

impl Source for SelfLocked {
    fn is_in_use(&mut self) -> io::Result<bool> {
        Ok(false)
    }
}

/// The directory of a log that this process has locked. Opening the log in it keeps the lock. Otherwise, another
/// process could open the log first, without the states and truncations that a repair still has to write.
#[derive(Debug)]
struct Locked(StdDisk);

impl Disk for Locked {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        if matches!(op, Op::Lock) { Ok(0) } else { self.0.perform(op) }
    }

    fn reader(&self) -> Self {
        Self(self.0.reader())
    }
}

/// Locks the log until the result is dropped.
fn lock(dir: &Path) -> Result<StdDisk, Failed> {
    let mut lock = StdDisk::new(dir);
    lock.perform(&mut Op::Lock).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Failed::InUse,
        _ => Failed::Io(error),
    })?;
    Ok(lock)
}

/// Applies the plan, and returns the directory of the copies.
fn apply(dir: &Path, lock: StdDisk, plan: &Plan, found: &Found) -> Result<PathBuf, Failed> {
    let segments = match plan.cut {
        Cut::Nothing => SegmentId::FIRST..,
        Cut::Tail { segment } | Cut::At { segment, .. } => segment..,
        Cut::Front { first, index } => {
            let quarantine = copy_to_quarantine(dir, ..first)?;
            front::cut(dir, found, first, index)?;
            let (wal, _) = Wal::open_on(Locked(lock), Options::default()).map_err(Failed::Corrupt)?;
            wal.close().map_err(|error| Failed::of_call(&error))?;
            return Ok(quarantine);
        }
    };
    let quarantine = copy_to_quarantine(dir, segments)?;
    let live_first = old_meta(dir).map(|old| old.live_first);
    let mut first_gone = None;
    if let Cut::At { segment, offset } = plan.cut {
        cut(dir, found, segment, offset)?;
        first_gone = first_truncated(found, segment, offset);
    }
    let options = Options { tail: TailModel::Evidence, ..Options::default() };
    let (wal, _) = Wal::open_on(Locked(lock), options).map_err(Failed::Corrupt)?;
    if let Some(from) = first_gone.filter(|from| *from < wal.next_index()) {
        let first = wal.first_index().unwrap_or(wal.next_index());
        wal.truncate_suffix(from.max(first)).map_err(|error| Failed::of_call(&error))?;
    }
    if let Some(first) = live_first.filter(|first| *first > wal.next_index()) {
        // The log was cut among its pruned entries, so no other entry is left.
        wal.restart_at(first).map_err(|error| Failed::of_call(&error))?;
    }
    for (&slot, record) in &found.states {
        if wal.state(slot).as_ref() != Some(record) {
            wal.put_state(slot, record).map_err(|error| Failed::of_call(&error))?;
        }
    }
    wal.close().map_err(|error| Failed::of_call(&error))?;
    Ok(quarantine)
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

/// Copies `wal.meta` and all files of `segments`.
fn copy_to_quarantine(dir: &Path, segments: impl RangeBounds<SegmentId>) -> Result<PathBuf, Failed> {
    let root = dir.join(QUARANTINE);
    fs::create_dir_all(&root)?;
    let number = (1..u32::MAX).find(|number| !root.join(number.to_string()).exists()).unwrap_or(u32::MAX);
    let quarantine = root.join(number.to_string());
    fs::create_dir(&quarantine)?;
    let privacy = Privacy::of_log(dir)?;
    privacy.apply(&quarantine)?;
    for (name, _) in files_of(dir, &segments)? {
        let bytes = fs::read(dir.join(&name))?;
        write_synced(&quarantine.join(&name), &bytes)?;
    }
    privacy.apply(&quarantine)?;
    for synced in [&quarantine, &root, dir] {
        sync_dir(synced)?;
    }
    Ok(quarantine)
}

/// The names of `wal.meta` and of all files of `segments`, oldest first.
fn files_of(dir: &Path, segments: &impl RangeBounds<SegmentId>) -> Result<Vec<(String, FileName)>, Failed> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        match FileName::parse(&name) {
            Some(file @ FileName::Meta) => files.push((name, file)),
            Some(file @ (FileName::Segment(id) | FileName::Sidecar(id))) if segments.contains(&id) => {
                files.push((name, file));
            }
            _ => {}
        }
    }
    files.sort();
    Ok(files)
}

/// Truncates `segment` at `offset`, and removes all later segments. States that changed after `offset` are written
/// there at once. So they are not lost if the process dies before the log is opened.
fn cut(dir: &Path, found: &Found, segment: SegmentId, offset: u64) -> Result<(), Failed> {
    let path = dir.join(FileName::Segment(segment).to_string());
    let mut bytes = fs::read(&path)?;
    let header = found.ends[&segment].header.clone().expect("the plan must choose a segment with a header");
    bytes.truncate(to_usize(offset));
    let last = found.ends[&segment].last_before(offset);
    let mut chain = last.map_or(header.prev_chain, |at| u32_at(&bytes, to_usize(at)));
    let key = FrameKey::new(header.log_id, segment);
    for (&slot, state) in &found.states {
        // The segment begins with copies of all older states. Some of them may be after `offset`.
        if found.changes[&slot] < (segment, offset) && header.head_end <= offset {
            continue;
        }
        let frame = FrameHeader {
            payload_bytes: u32::try_from(state.payload.len()).expect("a state must have at most 64 KiB"),
            index: state.index.get(),
            aux: state.aux,
            payload_crc: crc32fast::hash(&state.payload),
            prev: chain,
            durable_distance: NO_DURABLE_LSN,
            kind: Kind::State,
            flags: 0,
            slot,
        };
        let at = to_u64(bytes.len());
        chain = append_frame(&mut bytes, &key, at, &frame, &state.payload);
    }
    let end = to_u64(bytes.len());
    let capacity = header.capacity.max(end);
    bytes.resize(to_usize(capacity), 0);
    let header = SegmentHeader { capacity, head_end: header.head_end.min(offset), ..header };
    bytes[..BLOCK_BYTES].copy_from_slice(&header.encode());
    let made = dir.join("repair.tmp");
    write_synced(&made, &bytes)?;
    fs::rename(&made, &path)?;
    for (name, file) in files_of(dir, &(segment..))? {
        if file != FileName::Meta && file != FileName::Segment(segment) {
            fs::remove_file(dir.join(name))?;
        }
    }
    sync_dir(dir)?;
    let old = old_meta(dir);
    let durable = Lsn::new(header.base_lsn.get() + end);
    let lowest = found.ends.keys().next().copied().unwrap_or(segment);
    let live_first = old.map_or(header.live_first, |old| old.live_first).max(header.live_first);
    let meta = Meta {
        log_id: header.log_id,
        sequence: old.map_or(0, |old| (old.sequence + 2) & !1),
        lowest: old.map_or(lowest, |old| old.lowest),
        highest: segment,
        // A log cannot begin after its end.
        live_first: live_first.min(found.ends[&segment].next_index(header.first_index, offset)),
        durable,
    };
    write_meta(dir, &meta)
}

fn old_meta(dir: &Path) -> Option<Meta> {
    let bytes = fs::read(dir.join(FileName::Meta.to_string())).unwrap_or_default();
    Meta::decode_best(bytes.get(..2 * BLOCK_BYTES).unwrap_or(&bytes)).best
}

/// Writes `meta`, whose sequence is even, into both slots, so that no old bound is left. When this returns, it is
/// durable, and so are all earlier changes of file names.
fn write_meta(dir: &Path, meta: &Meta) -> Result<(), Failed> {
    let second = Meta { sequence: meta.sequence + 1, ..*meta };
    let both = [meta.encode(), second.encode()].concat();
    write_synced(&dir.join(FileName::Meta.to_string()), &both)?;
    sync_dir(dir)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a test may panic")]

    use super::*;
    use crate::id::LogId;
    use crate::read::segment_index::StateRecord;

    /// The process dies after the cut, before it opens the log. The second cut also removes the copies of older states,
    /// with which the segment begins.
    #[test]
    fn a_cut_keeps_the_newest_states() {
        // After two states and an entry, and before the first frame.
        let cuts = [(SegmentId::FIRST, 4096 + 48 + 56 + 48, 2), (SegmentId::FIRST.next(), 4096, 3)];
        for (segment, offset, next) in cuts {
            let directory = tempfile::tempdir().unwrap();
            let options = Options::create(LogId::new([7; 16])).segment_bytes(8192).force_rotate_every(4);
            let (wal, _) = Wal::open(directory.path(), options).unwrap();
            let state =
                |payload: &[u8]| StateRecord { index: Index::new(1), aux: 2, payload: payload.to_vec() };
            wal.put_state(1, &state(b"old vote")).unwrap();
            wal.put_state(2, &state(b"not changed")).unwrap();
            wal.append(b"kept").unwrap();
            wal.append(b"dropped").unwrap();
            wal.put_state(1, &state(b"newest vote")).unwrap();
            wal.append(b"dropped, too").unwrap();
            wal.close().unwrap();
            let mut found = Found::default();
            let take = |segment: SegmentImage, _: &Summary| {
                found.take(&segment);
                Ok(())
            };
            survey(&mut ReadOnlyDisk::new(directory.path()), Depth::Frames, take).unwrap();
            assert_eq!(found.ends.len(), 2);
            cut(directory.path(), &found, segment, offset).unwrap();
            let (wal, report) = Wal::open(directory.path(), Options::default()).unwrap();
            assert_eq!(report.outcome, crate::OpenOutcome::Clean);
            assert_eq!(wal.next_index(), Index::new(next));
            assert_eq!(wal.state(1), Some(state(b"newest vote")));
            assert_eq!(wal.state(2), Some(state(b"not changed")));
        }
    }
}
