//! Reads the intact records of a log that cannot be opened. It changes no file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use samestep_wal::verify::{Depth, FrameInfo, FrameKind, Problem, SegmentImage, Severity, Summary, Verify};
use samestep_wal::{Damage, DamageKind, Disk, FileName, LogId, Op, ReadOnlyDisk, SegmentId, TailModel};

use super::correction::corrections;
use crate::error::Error;

pub(crate) struct SalvagedLog {
    path: PathBuf,
    pub(crate) id: Option<LogId>,
    /// The indices of the records that are not pruned, with the lost ones.
    pub(crate) indices: Range<u64>,
    records: BTreeMap<u64, Location>,
    /// The newest intact record of each state slot.
    pub(super) states: BTreeMap<u16, Vec<u8>>,
    /// A line for an operator about each corrupt part.
    pub(crate) findings: Vec<String>,
    /// Whether records after `indices` may be lost.
    pub(crate) has_corrupt_end: bool,
    /// The segment of the last read.
    file: Option<(SegmentId, File)>,
}

/// The payload of an intact record.
#[derive(Clone, Copy)]
struct Location {
    segment: SegmentId,
    offset: u64,
    bytes: u32,
    crc: u32,
    aux: u64,
}

/// A record with its `aux`. The record of a hole is empty.
pub(crate) type Salvaged = (Bytes, u64);

impl SalvagedLog {
    /// Whether the log in `path` has corrupt parts. A file that is misplaced or cannot be read is none: it may be intact.
    pub(crate) fn is_corrupt(path: &Path) -> bool {
        verify(path, |_, _, _| {}).is_ok_and(|(_, findings)| !findings.is_empty())
    }

    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let mut log = Self {
            path: path.into(),
            id: None,
            indices: 0..0,
            records: BTreeMap::new(),
            states: BTreeMap::new(),
            findings: Vec::new(),
            has_corrupt_end: false,
            file: None,
        };
        let (summary, findings) = verify(path, |summary, image, damage| log.add(summary, image, damage))?;
        let firsts =
            summary.segments.iter().map(|it| it.live_first).chain(summary.meta.map(|it| it.live_first));
        log.indices.start = firsts.max().unwrap_or_default().get();
        log.indices.end = log.indices.end.max(log.indices.start);
        let newest = summary.segments.iter().filter(|it| it.has_header).map(|it| it.id).max();
        log.has_corrupt_end |= summary.meta.is_some_and(|meta| Some(meta.highest) > newest);
        Ok(Self { id: summary.log_id, findings, ..log })
    }

    pub(crate) fn read(&mut self, index: u64) -> Result<Salvaged, Error> {
        let Some(&Location { segment, offset, bytes, crc, aux }) = self.records.get(&index) else {
            return Ok(Salvaged::default());
        };
        let mut record = vec![0; bytes as usize];
        let mut read = || {
            let mut file = match self.file.take() {
                Some((open, file)) if open == segment => file,
                _ => File::open(self.path.join(FileName::Segment(segment).to_string()))?,
            };
            file.seek(SeekFrom::Start(offset)).and_then(|_| file.read_exact(&mut record))?;
            self.file = Some((segment, file));
            Ok(())
        };
        read().map_err(|error| Error::file("read", &self.path, error))?;
        if crc32fast::hash(&record) != crc {
            let problem = "it has changed during the restore; stop its server, and repeat the restore".into();
            return Err(Error::Unusable { path: self.path.clone(), problem });
        }
        Ok((record.into(), aux))
    }

    fn add(&mut self, summary: &Summary, image: &SegmentImage, damage: Option<&Damage>) {
        let Some(header) = summary.segments.iter().find(|it| it.id == image.id && it.has_header) else {
            return;
        };
        self.end_at(header.first_index.get());
        let damage = damage.filter(|_| header.end.is_none());
        let has_entry_from =
            |offset| image.frames.iter().any(|it| it.kind == FrameKind::Entry && it.offset >= offset);
        self.has_corrupt_end =
            damage.is_some_and(|it| it.kind == DamageKind::Length || !has_entry_from(it.offset));
        // Recovery ends the newest segment at its first corruption.
        let end = if damage.is_some() { u64::MAX } else { image.end };
        let frames = &image.frames[..image.frames.partition_point(|frame| frame.offset < end)];
        let is_complete = |frame: &FrameInfo| header.end.is_some() || !frame.has_more;
        for frame in &frames[..frames.iter().rposition(is_complete).map_or(0, |last| last + 1)] {
            let index = frame.index.get();
            match frame.kind {
                FrameKind::Entry => {
                    self.end_at(index);
                    self.indices.end = index + 1;
                    self.records.extend(Location::of(image.id, frame).map(|location| (index, location)));
                }
                FrameKind::Truncate => self.end_at(index),
                FrameKind::State if frame.is_whole => {
                    self.states.insert(frame.slot, image.payload(frame).into());
                }
                _ => {}
            }
        }
    }

    /// Removes the records from `end` on, or adds holes up to it.
    fn end_at(&mut self, end: u64) {
        if end < self.indices.end {
            self.records.split_off(&end);
        }
        self.indices.end = end;
    }
}

impl Location {
    fn of(segment: SegmentId, frame: &FrameInfo) -> Option<Self> {
        let (offset, aux) = (frame.offset + FRAME_HEADER_BYTES, frame.aux);
        frame.is_whole.then_some(Self {
            segment,
            offset,
            bytes: frame.payload_bytes,
            crc: frame.payload_crc,
            aux,
        })
    }
}

/// Passes each segment to `visit`, with its last corruption. Returns a line about each corrupt part.
fn verify(
    path: &Path,
    mut visit: impl FnMut(&Summary, &SegmentImage, Option<&Damage>),
) -> Result<(Summary, Vec<String>), Error> {
    let (mut disk, mut verify) = (ReadOnlyDisk::new(path), Verify::new(Depth::Frames, TailModel::Sector));
    let (mut lines, mut last) = (Vec::new(), None);
    let log = path.file_name().unwrap_or_default().display();
    while let Some(mut op) = verify.poll_op() {
        let outcome = disk.perform(&mut op);
        if let Op::ReadAt { file: file @ FileName::Segment(_), offset: 0, buf } = &mut op
            && correct_header(buf)
        {
            let line = format!("{log}/{file}: a wrong byte in its header is corrected");
            // The header is read twice.
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        verify.handle_completion(op, outcome).map_err(Error::log)?;
        while let Some(finding) = verify.poll_finding() {
            match &finding.problem {
                Problem::Damage(damage) if damage.kind != DamageKind::Order => last = Some(damage.clone()),
                Problem::Ambiguous { .. } => {}
                _ if finding.severity() == Severity::Damage => {
                    let problem = format!("{finding}; {}", finding.advice());
                    return Err(Error::Unusable { path: path.into(), problem });
                }
                _ => continue,
            }
            lines.push(format!("{log}/{finding}"));
        }
        if let Some(image) = verify.take_segment() {
            visit(verify.summary(), &image, last.as_ref().filter(|damage| damage.segment == image.id));
        }
    }
    Ok((verify.summary().clone(), lines))
}

/// Corrects one wrong byte in the header block at the start of `segment`, which would make all its records unreadable.
fn correct_header(segment: &mut [u8]) -> bool {
    let Some(block) = segment.get_mut(..HEADER_BLOCK_BYTES) else { return false };
    let (header, padding) = block.split_at_mut(HEADER_BYTES);
    let is_intact = header.ends_with(&crc32fast::hash(&header[..HEADER_BYTES - 4]).to_le_bytes());
    if is_intact && padding.iter().any(|byte| *byte != 0) {
        padding.fill(0);
        return true;
    }
    corrections(header).first().map(|&(offset, bits)| header[offset] ^= bits).is_some()
}

// These sizes are part of the log's format, in all its versions.
const FRAME_HEADER_BYTES: u64 = 40;
const HEADER_BYTES: usize = 128;
const HEADER_BLOCK_BYTES: usize = 4096;
