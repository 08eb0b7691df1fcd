//! `repair`: removes the corrupt part of a log.
//!
//! It keeps either the part before the first corruption, or the segments after the last one. The kept part stays byte
//! for byte. Everything that is removed or rewritten is first copied to `quarantine/<n>/` and made durable there. A file
//! is only ever replaced by a rename. If a repair is interrupted at any call, the repeated repair gives the same log.
//!
//! Two things of the removed part are kept, because losing them is worse than losing entries. One is the newest
//! readable value of each state slot: a vote must not be forgotten. The other is truncations: a truncated entry must
//! not return. A snapshot mark in the removed part is dropped. Without it, a replay does more work than necessary; with
//! a wrong one, it would do too little.

use std::fs;
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use super::export::{sync_dir, write_synced};
use super::{Failed, Outcome, Output, open_for_reading, survey};
use crate::blocking::Wal;
use crate::blocking::read_only::Source;
use crate::cli::privacy::Privacy;
use crate::disk::Disk;
use crate::disk::directory::{create_private, create_private_with_parents};
use crate::disk::read_only::ReadOnlyDisk;
use crate::disk::std_fs::StdDisk;
use crate::format::{BLOCK_BYTES, Meta};
use crate::id::SegmentId;
use crate::op::{FileName, Op};
use crate::options::Options;
use crate::verify::{Depth, QUARANTINE, SegmentImage, Summary};

mod back;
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
        if lock.is_some() {
            // An interrupted repair may have left it.
            let _removed = fs::remove_file(args.dir.join(DRAFT));
        }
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
/// process could open the log first, and the repair would fail although it is complete.
#[derive(Debug)]
struct Locked(StdDisk);

impl Disk for Locked {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        if matches!(op, Op::Lock) { Ok(0) } else { self.0.perform(op) }
    }

    fn reader(&self) -> Self {
        Self(self.0.reader())
    }

    fn total_bytes(&mut self) -> Option<u64> {
        self.0.total_bytes()
    }
}

/// Locks the log until the result is dropped, and makes its directory entries durable.
fn lock(dir: &Path) -> Result<StdDisk, Failed> {
    let mut lock = StdDisk::new(dir);
    lock.perform(&mut Op::Lock).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Failed::InUse,
        _ => Failed::Io(error),
    })?;
    // A killed repair may have left a rename that is not durable. The plan must not rely on it.
    sync_dir(dir)?;
    Ok(lock)
}

/// Applies the plan, and returns the directory of the copies.
fn apply(dir: &Path, lock: StdDisk, plan: &Plan, found: &Found) -> Result<PathBuf, Failed> {
    let quarantine = match plan.cut {
        Cut::Nothing => unreachable!("the caller must check that the plan changes the log"),
        Cut::Tail { segment, offset } | Cut::At { segment, offset } => {
            let quarantine = copy_to_quarantine(dir, segment..)?;
            back::cut(dir, found, segment, offset)?;
            quarantine
        }
        Cut::Front { first, index } => {
            let quarantine = copy_to_quarantine(dir, ..first)?;
            front::cut(dir, found, first, index)?;
            quarantine
        }
    };
    // This proves that the log opens, and removes the segments that it no longer needs.
    let (wal, _) = Wal::open_on(Locked(lock), Options::default()).map_err(Failed::Corrupt)?;
    wal.close().map_err(|error| Failed::of_call(&error))?;
    Ok(quarantine)
}

/// Copies `wal.meta` and all files of `segments`.
fn copy_to_quarantine(dir: &Path, segments: impl RangeBounds<SegmentId>) -> Result<PathBuf, Failed> {
    let root = dir.join(QUARANTINE);
    create_private_with_parents(&root)?;
    let number = (1..u32::MAX).find(|number| !root.join(number.to_string()).exists()).unwrap_or(u32::MAX);
    let quarantine = root.join(number.to_string());
    create_private(&quarantine)?;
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

/// The content of `wal.meta`, or `None` if the file is missing or corrupt.
fn old_meta(dir: &Path) -> Result<Option<Meta>, Failed> {
    let path = dir.join(FileName::Meta.to_string());
    match fs::read(&path) {
        Ok(bytes) => Ok(Meta::decode_best(bytes.get(..2 * BLOCK_BYTES).unwrap_or(&bytes)).best),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Failed::Path { path, source }),
    }
}

/// Writes `meta`, whose sequence is even, into both slots, so that no old bound is left. When this returns, it is
/// durable.
fn write_meta(dir: &Path, meta: &Meta) -> Result<(), Failed> {
    let second = Meta { sequence: meta.sequence + 1, ..*meta };
    let both = [meta.encode(), second.encode()].concat();
    replace(dir, &dir.join(FileName::Meta.to_string()), &both)
}

/// Replaces the file at `path` in `dir` atomically and durably. The new file has the owner and the mode of the old one.
fn replace(dir: &Path, path: &Path, bytes: &[u8]) -> Result<(), Failed> {
    let draft = dir.join(DRAFT);
    let write = || -> io::Result<()> {
        let mut file = fs::File::create(&draft)?;
        if let Ok(old) = fs::metadata(path) {
            file.set_permissions(old.permissions())?;
            // Only root can give a file away. Another user who repairs the log becomes the owner.
            let _owned = fchown(&file, Some(old.uid()), Some(old.gid()));
        }
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(|source| Failed::Path { path: draft.clone(), source })?;
    fs::rename(&draft, path)?;
    Ok(sync_dir(dir)?)
}

/// The name of a file before it replaces another one.
const DRAFT: &str = "repair.tmp";
