//! `export`: copies a log up to its durable end. The copy opens like a log that was closed.
//!
//! Sealed segments are copied completely. The newest one is copied up to a record that is known to be durable. For a
//! log in use, later records or `wal.meta` prove that. For any other log, this is the last valid record. If the log
//! changed during the copy and left it inconsistent, it is copied again.
//!
//! The copy is made under another name. It gets its own name only after it is durable, was read back, and was found to
//! be sound.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use self::partial::Partial;
use super::survey::{Activity, Pass, PersistentFindings, ReadSegment, pass};
use super::{Failed, Outcome, open_for_reading};
use crate::blocking::read_only::Source;
use crate::cli::privacy::Privacy;
use crate::disk::Disk;
use crate::disk::directory::Directory;
use crate::disk::std_fs::StdDisk;
use crate::format::{BLOCK_BYTES, HeaderRead, Meta, SegmentHeader, to_u64, to_usize};
use crate::id::{Lsn, SegmentId};
use crate::op::{DiskError, FileName, Op};
use crate::options::TailModel;
use crate::verify::{Depth, Finding, Severity, Verify};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory of the log.
    dir: PathBuf,
    /// The directory for the copy. It must not exist, but its parent must.
    dest: PathBuf,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let mut source = open_for_reading(&args.dir)?;
    // Shells add a slash to the name of a directory. This removes it.
    let dest: PathBuf = args.dest.components().collect();
    if fs::symlink_metadata(&dest).is_ok() || dest.file_name().is_none() {
        return Err(Failed::Refused(format!(
            "{} exists already: choose a new directory",
            args.dest.display()
        )));
    }
    let partial = Partial::beside(&dest)?;
    let privacy = Privacy::of_log(&args.dir)?;
    privacy.apply(partial.path())?;
    let copied = copy(&mut source, &mut StdDisk::new(partial.path()))?;
    privacy.apply(partial.path())?;
    partial.rename(&dest)?;
    sync_dir(dest.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
    let mut out = io::stdout().lock();
    let live = if copied.is_in_use { ", from a log in use" } else { "" };
    writeln!(out, "{} segments up to position {}{live}", copied.segments, copied.end)?;
    Ok(Outcome::Sound)
}

/// A copy that was found to be sound.
#[derive(Debug)]
struct Copied {
    segments: usize,
    /// The position at which the copy ends.
    end: Lsn,
    is_in_use: bool,
}

/// Copies the log into the empty directory `dest`, with several attempts if necessary.
fn copy(source: &mut impl Source, dest: &mut impl Disk) -> Result<Copied, Failed> {
    let mut persistent = PersistentFindings::default();
    for _ in 0..ATTEMPTS {
        let (pass, end) = copy_once(source, dest)?;
        let (segments, findings) = read_back(dest)?;
        let is_sound = !findings.iter().any(is_corruption);
        match (pass.activity, end) {
            (Activity::Idle, _) if !is_sound || pass.findings.iter().any(is_corruption) => {
                return Err(corrupt());
            }
            (Activity::Idle, end) => {
                return Ok(Copied { segments, end: end.unwrap_or_default(), is_in_use: false });
            }
            (Activity::Expected, Some(end)) if is_sound => {
                return Ok(Copied { segments, end, is_in_use: true });
            }
            (Activity::Expected, _) => persistent.intersect(&findings),
            (Activity::Unexpected, _) => {}
        }
        clear(dest)?;
    }
    if persistent.findings_in_all().iter().any(is_corruption) {
        return Err(corrupt());
    }
    Err(Failed::Refused(
        "the log changes faster than it can be copied: try again when fewer records are appended".to_owned(),
    ))
}

fn is_corruption(finding: &Finding) -> bool {
    finding.severity() == Severity::Damage
}

fn corrupt() -> Failed {
    Failed::Refused(
        "the log is corrupt: run `samestep-wal verify`, then repair the log or restore it".to_owned(),
    )
}

/// Copies the files into the empty directory `dest`, once. If no end position is returned, the copy is unusable.
fn copy_once<S: Source>(source: &mut S, dest: &mut impl Disk) -> Result<(Pass, Option<Lsn>), Failed> {
    let mut end = None;
    let pass = pass(source, Depth::Frames, |source, seen| {
        let (segment, summary) = (&seen.segment, seen.summary);
        let newest = summary.segments.iter().filter(|found| found.has_header).map(|found| found.id).max();
        if !segment.is_valid {
            return Ok(());
        }
        let highest = summary.meta.map(|meta| meta.highest);
        if seen.is_in_use && newest == Some(segment.id) && newest < highest {
            // The log was rotated after its files were listed. Its end here may be before records that were already
            // durable.
            return Ok(());
        }
        if newest == Some(segment.id) {
            end = Some(copy_newest(dest, &seen)?);
        } else {
            let end = to_usize(segment.end).min(segment.bytes.len());
            put(dest, FileName::Segment(segment.id), &segment.bytes[..end], end)?;
            // The sidecar is only a cache, so a failure to read it is ignored.
            if let Some(bytes) = read_whole(source, FileName::Sidecar(segment.id)) {
                put(dest, FileName::Sidecar(segment.id), &bytes, bytes.len())?;
            }
        }
        Ok(())
    })?;
    perform(dest, Op::SyncDir)?;
    Ok((pass, end))
}

/// Returns the number of segments in the copy, and its problems.
fn read_back(dest: &mut impl Disk) -> Result<(usize, Vec<Finding>), Failed> {
    let mut verify = Verify::new(Depth::Frames, TailModel::Sector);
    let mut findings = Vec::new();
    while let Some(mut op) = verify.poll_op() {
        let outcome = dest.perform(&mut op);
        verify.handle_completion(op, outcome)?;
        while let Some(finding) = verify.poll_finding() {
            findings.push(finding);
        }
        // Frees the memory before the next segment is read.
        drop(verify.take_segment());
    }
    Ok((verify.summary().segments.len(), findings))
}

fn clear(dest: &mut impl Disk) -> Result<(), Failed> {
    for file in files(dest)? {
        perform(dest, Op::Remove { file })?;
    }
    Ok(())
}

/// Copies the newest segment up to its durable end, and writes a matching `wal.meta`.
fn copy_newest(dest: &mut impl Disk, seen: &ReadSegment<'_>) -> Result<Lsn, Failed> {
    let (segment, summary) = (&seen.segment, seen.summary);
    let block = segment.bytes.get(..BLOCK_BYTES).unwrap_or_default();
    let HeaderRead::Valid(header) = SegmentHeader::decode(block) else {
        return Err(Failed::Refused(
            "the newest segment has no valid header: run `samestep-wal verify`".to_owned(),
        ));
    };
    let end = if seen.is_in_use { segment.proven.min(segment.end) } else { segment.end };
    let bytes = &segment.bytes[..to_usize(end)];
    put(dest, FileName::Segment(segment.id), bytes, to_usize(header.capacity))?;
    let cut = Lsn::new(header.base_lsn.get() + end);
    let lowest = drop_pruned(dest, segment.id)?;
    // A segment that truncates the log may begin at a lower index than earlier ones.
    let kept = summary.segments.iter().filter(|found| found.has_header && found.id >= lowest);
    let first = kept.map(|found| found.first_index).min().unwrap_or(header.live_first);
    let known = summary.meta.map_or(header.live_first, |meta| meta.live_first);
    let meta = Meta {
        log_id: header.log_id,
        sequence: 0,
        lowest,
        highest: segment.id,
        live_first: known.max(header.live_first).max(first),
        durable: cut,
    };
    put(dest, FileName::Meta, &meta.encode(), 2 * BLOCK_BYTES)?;
    Ok(cut)
}

/// Returns the oldest segment after the last gap. Segments before a gap were pruned during the copy, so their copies
/// are removed.
fn drop_pruned(dest: &mut impl Disk, newest: SegmentId) -> Result<SegmentId, Failed> {
    let files = files(dest)?;
    let copied = files.iter().filter_map(|file| match file {
        FileName::Segment(id) => Some(*id),
        _ => None,
    });
    let mut copied: Vec<SegmentId> = copied.collect();
    copied.sort_unstable_by(|a, b| b.cmp(a));
    let mut lowest = newest;
    for id in copied {
        if lowest.get() - id.get() <= 1 {
            lowest = id;
            continue;
        }
        for file in [FileName::Segment(id), FileName::Sidecar(id)] {
            if files.contains(&file) {
                perform(dest, Op::Remove { file })?;
            }
        }
    }
    Ok(lowest)
}

/// The files in `disk` that belong to the log.
fn files(disk: &mut impl Disk) -> Result<Vec<FileName>, Failed> {
    let Op::List { names } = perform(disk, Op::List { names: Vec::new() })? else {
        panic!("`Disk::perform` must not replace the operation by another one")
    };
    Ok(names.iter().filter_map(|name| FileName::parse(name)).collect())
}

/// Reads a whole file. Returns `None` if it cannot be read.
fn read_whole(disk: &mut impl Disk, file: FileName) -> Option<Vec<u8>> {
    let bytes = disk.perform(&mut Op::Open { file }).ok()?;
    let mut op = Op::ReadAt { file, offset: 0, buf: vec![0; to_usize(bytes)] };
    let outcome = disk.perform(&mut op);
    // Closing cannot lose anything, because nothing was written.
    let _closed = disk.perform(&mut Op::Close { file });
    match (outcome, op) {
        (Ok(read), Op::ReadAt { buf, .. }) if read == bytes => Some(buf),
        _ => None,
    }
}

/// Writes a file of `len` bytes, `bytes` followed by zeros, and makes it durable. It copies in small steps to save
/// memory.
fn put(disk: &mut impl Disk, file: FileName, bytes: &[u8], len: usize) -> Result<(), Failed> {
    perform(disk, Op::Create { file })?;
    let mut buf = Vec::new();
    for start in (0..len).step_by(WRITE_BYTES) {
        let end = len.min(start + WRITE_BYTES);
        buf.clear();
        buf.extend_from_slice(&bytes[start.min(bytes.len())..end.min(bytes.len())]);
        buf.resize(end - start, 0);
        let Op::WriteAt { buf: written, .. } =
            perform(disk, Op::WriteAt { file, offset: to_u64(start), buf })?
        else {
            panic!("`Disk::perform` must not replace the operation by another one")
        };
        buf = written;
    }
    perform(disk, Op::SyncData { file })?;
    perform(disk, Op::Close { file })?;
    Ok(())
}

fn perform(disk: &mut impl Disk, mut op: Op) -> Result<Op, Failed> {
    match disk.perform(&mut op) {
        Ok(_) => Ok(op),
        Err(error) => Err(DiskError::new(&op, error).into()),
    }
}

/// Writes a file and makes it durable.
pub(super) fn write_synced(path: &Path, bytes: &[u8]) -> Result<(), Failed> {
    let write = || -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        debug_assert_eq!(file.metadata()?.len(), to_u64(bytes.len()), "the file must have all bytes");
        file.sync_all()
    };
    write().map_err(|source| Failed::Path { path: path.to_owned(), source })
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    Directory::open(dir)?.sync()
}

/// The number of bytes per write.
const WRITE_BYTES: usize = 1 << 20;
/// How many times a log that changes is copied from the start.
const ATTEMPTS: u32 = 8;

mod partial;
#[cfg(test)]
mod tests;
