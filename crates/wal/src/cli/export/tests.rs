//! Copies and reads a log while a writer changes it between any two steps.
//!
//! The operations of a writer are recorded once. They include rotations, prunes, truncations, a close and a second
//! opening. Each test then performs them again on the same files, with some of them between two steps of a reader. It
//! tries many starts of the reader, and many numbers of operations in between.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use samestep_test_support::size;

use super::super::survey::survey;
use super::super::{Failed, Outcome};
use super::{Copied, copy};
use crate::blocking::read_only::{Opened, Source, dry_open};
use crate::disk::Disk;
use crate::format::Meta;
use crate::id::{LogId, Lsn, SegmentId};
use crate::op::{FileName, Op};
use crate::options::{CommitPolicy, Options, TailModel};
use crate::read::segment_index::StateRecord;
use crate::recovery::report::OpenOutcome;
use crate::verify::Depth;
use crate::{Index, Wal};

/// A directory with file descriptors: a handle keeps an open file after it is unlinked. The shared test disk resolves
/// the name in each operation, so it cannot model a prune that races with a reader.
#[derive(Clone, Debug, Default)]
struct Files {
    shared: Arc<Mutex<Shared>>,
    open: BTreeMap<FileName, Inode>,
    is_recorded: bool,
}

type Inode = Arc<Mutex<Vec<u8>>>;

#[derive(Debug, Default)]
struct Shared {
    names: BTreeMap<FileName, Inode>,
    is_locked: bool,
    /// The operations performed through recorded handles.
    trace: Vec<Op>,
}

impl Files {
    fn handle(&self, file: FileName) -> io::Result<&Inode> {
        self.open.get(&file).ok_or_else(|| io::Error::other("the file is not open"))
    }
}

impl Disk for Files {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        let mut shared = self.shared.lock().unwrap();
        // A prune removes files through a handle of its own.
        if self.is_recorded && !matches!(op, Op::ReadAt { .. } | Op::List { .. })
            || matches!(op, Op::Remove { .. })
        {
            shared.trace.push(op.clone());
        }
        match op {
            Op::CreateDir | Op::SyncParent | Op::SyncDir | Op::SyncData { .. } => {}
            Op::Lock => shared.is_locked = true,
            Op::List { names } => *names = shared.names.keys().map(ToString::to_string).collect(),
            Op::Open { file } => {
                let inode = shared.names.get(file).cloned().ok_or(io::ErrorKind::NotFound)?;
                let len = inode.lock().unwrap().len();
                self.open.insert(*file, inode);
                return Ok(len as u64);
            }
            Op::Create { file } => {
                let inode = shared.names.entry(*file).or_default().clone();
                inode.lock().unwrap().clear();
                self.open.insert(*file, inode);
            }
            Op::ReadAt { file, offset, buf } => {
                let bytes = self.handle(*file)?.lock().unwrap();
                let rest = bytes.get(usize::try_from(*offset).unwrap()..).unwrap_or_default();
                let len = rest.len().min(buf.len());
                buf[..len].copy_from_slice(&rest[..len]);
                return Ok(len as u64);
            }
            Op::WriteAt { file, offset, buf } => {
                let mut bytes = self.handle(*file)?.lock().unwrap();
                let (start, end) =
                    (usize::try_from(*offset).unwrap(), usize::try_from(*offset).unwrap() + buf.len());
                let len = bytes.len().max(end);
                bytes.resize(len, 0);
                bytes[start..end].copy_from_slice(buf);
            }
            Op::WriteZeros { file, len, .. } => {
                *self.handle(*file)?.lock().unwrap() = vec![0; usize::try_from(*len).unwrap()];
            }
            Op::SetLen { file, len } => {
                self.handle(*file)?.lock().unwrap().truncate(usize::try_from(*len).unwrap());
            }
            Op::Remove { file } => {
                self.open.remove(file);
                shared.names.remove(file).ok_or(io::ErrorKind::NotFound)?;
            }
            Op::Close { file } => {
                shared.is_locked &= *file != FileName::Lock;
                self.open.remove(file);
            }
            _ => panic!("this disk has no block operations"),
        }
        Ok(0)
    }

    fn reader(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), open: BTreeMap::new(), is_recorded: false }
    }
}

/// The contents of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Contents {
    first: u64,
    next: u64,
    entries: BTreeMap<u64, Vec<u8>>,
    state: Option<Vec<u8>>,
}

impl Contents {
    fn of(wal: &Wal<Files>) -> Self {
        let next = wal.next_index();
        let first = wal.first_index().unwrap_or(next).get();
        let entry = |index| (index, wal.read(Index::new(index)).unwrap().payload.to_vec());
        let entries = (first..next.get()).map(entry).collect();
        Self { first, next: next.get(), entries, state: wal.state(1).map(|record| record.payload) }
    }

    /// Whether a copy with the contents `self` equals the log at the time of `then`, except for pruned entries.
    fn was(&self, then: &Self) -> bool {
        let since = self.first.max(then.first);
        (self.next, &self.state) == (then.next, &then.state)
            && self.entries.range(since..).eq(then.entries.range(since..))
    }
}

/// The operations of a writer, and the contents of the log after each of its calls.
struct Recording {
    trace: Vec<Op>,
    held: Vec<Contents>,
    /// The contents at the close, for each of the writer's two runs.
    closed_with: Vec<Contents>,
    /// The number of operations until the first close.
    closed: usize,
}

/// Runs a writer twice, without syncs: appends over several rotations, prunes, truncations within a segment and across
/// its start, and states.
fn record() -> Recording {
    let disk = Files::default();
    let mut options = Options::create(LogId::new([7; 16]));
    options.segment_bytes = 8192;
    options.commit = CommitPolicy::NoSync;
    options.buffer_bytes = 0;
    let mut held = vec![Contents { first: 1, next: 1, ..Contents::default() }];
    let (mut closed, mut closed_with) = (0, Vec::new());
    let mut payload = 0_u8;
    for life in 0..2 {
        let writer = Files { is_recorded: true, ..disk.reader() };
        let (wal, _) = Wal::open_on(writer, options.clone()).unwrap();
        for call in 0..44 {
            payload = payload.wrapping_add(1);
            match call {
                11 | 40 => {
                    let record = StateRecord { index: Index::new(1), aux: 0, payload: vec![payload; 9] };
                    wal.put_state(1, &record).unwrap();
                }
                20 => wal.truncate_suffix(Index::new(wal.next_index().get() - 2)).unwrap(),
                25 => wal.truncate_suffix(Index::new(wal.next_index().get() - 13)).unwrap(),
                24 | 35 => wal.prune_through(Index::new(wal.next_index().get() - 14)).unwrap(),
                30 => drop(wal.append_batch(&[(&[payload; 7]).into(), (&[payload; 700]).into()]).unwrap()),
                _ => drop(wal.append(&[payload; 400]).unwrap()),
            }
            held.push(Contents::of(&wal));
        }
        closed_with.extend(held.last().cloned());
        wal.close().unwrap();
        if life == 0 {
            closed = disk.shared.lock().unwrap().trace.len();
        }
    }
    let trace = std::mem::take(&mut disk.shared.lock().unwrap().trace);
    Recording { trace, held, closed_with, closed }
}

/// A reader's view of the files. The recorded operations continue between its steps.
struct Moving<'a> {
    files: Files,
    writer: Files,
    left: std::slice::Iter<'a, Op>,
    pace: Pace,
    steps: usize,
}

/// How many operations of the writer run between two steps of the reader.
#[derive(Clone, Copy, Debug)]
enum Pace {
    /// This many at once, after this many steps.
    Burst { after: usize, ops: usize },
    /// This many after each step, from this one on.
    Steady { from: usize, ops: usize },
}

impl<'a> Moving<'a> {
    /// Starts after the first `start` operations of `trace`.
    fn new(trace: &'a [Op], start: usize, pace: Pace) -> Self {
        let writer = Files::default();
        let mut moving = Self { files: writer.reader(), writer, left: trace.iter(), pace, steps: 0 };
        moving.advance(start);
        moving
    }

    fn advance(&mut self, ops: usize) {
        for op in self.left.by_ref().take(ops) {
            // An operation that failed in the recording fails again.
            let _outcome = self.writer.perform(&mut op.clone());
        }
    }

    fn step(&mut self) {
        let ops = match self.pace {
            Pace::Burst { after, ops } if self.steps == after => ops,
            Pace::Steady { from, ops } if self.steps >= from => ops,
            _ => 0,
        };
        self.steps += 1;
        self.advance(ops);
    }
}

impl Disk for Moving<'_> {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        self.step();
        match op {
            // Like a directory that is only read.
            Op::Lock | Op::SyncParent | Op::SyncDir | Op::SyncData { .. } => Ok(0),
            Op::List { .. } | Op::Open { .. } | Op::ReadAt { .. } | Op::Close { .. } => {
                self.files.perform(op)
            }
            other => panic!("a pass must change nothing: {other:?}"),
        }
    }

    fn reader(&self) -> Self {
        panic!("a pass has one reader")
    }
}

impl Source for Moving<'_> {
    fn is_in_use(&mut self) -> io::Result<bool> {
        self.step();
        Ok(self.files.shared.lock().unwrap().is_locked)
    }
}

/// Runs the reader with every start in `starts` and every pace.
fn paces(recording: &Recording, starts: impl Iterator<Item = usize>, mut run: impl FnMut(Moving<'_>, &str)) {
    let ops_max = recording.trace.len();
    for start in starts {
        let bursts = (0..STEPS_MAX).flat_map(|after| BURSTS.map(|ops| Pace::Burst { after, ops }));
        let steady =
            (0..STEPS_MAX).step_by(7).flat_map(|from| (1..4).map(move |ops| Pace::Steady { from, ops }));
        for pace in bursts.chain(steady) {
            let context = format!("after {start} of {ops_max} operations, {pace:?}");
            run(Moving::new(&recording.trace, start, pace), &context);
        }
    }
}

/// A copy takes about this many steps. Later bursts would come after its end.
const STEPS_MAX: usize = 60;
const BURSTS: [usize; 6] = [1, 4, 9, 20, 60, usize::MAX];

#[test]
fn copy_during_writes_is_valid_and_equals_a_past_state() {
    let recording = record();
    let (mut copies, mut live, mut refusals) = (0, 0, 0);
    paces(&recording, starts(&recording), |mut moving, context| {
        let mut dest = Files::default();
        let recorded = recorded(&moving.files);
        match copy(&mut moving, &mut dest) {
            Ok(Copied { is_in_use, end, .. }) => {
                copies += 1;
                live += usize::from(is_in_use);
                let opened = Wal::open_on(dest.reader(), Options::default());
                let (wal, report) = opened.unwrap_or_else(|error| panic!("{context}: {error}"));
                assert_eq!(report.outcome, OpenOutcome::Clean, "{context}");
                let holds = Contents::of(&wal);
                let mut held = if is_in_use { &recording.held } else { &recording.closed_with }.iter();
                assert!(held.any(|then| holds.was(then)), "{context}: {holds:?}");
                assert!(
                    end >= recorded,
                    "{context}: {end} is before what was durable at the start, {recorded}"
                );
            }
            Err(Failed::Refused(why)) if why.contains("changes faster") => {
                refusals += 1;
                assert!(dest.shared.lock().unwrap().names.is_empty(), "{context}: nothing is left");
            }
            Err(error) => panic!("{context}: {error}"),
        }
    });
    println!("{copies} copies, {live} of a log in use, {refusals} refusals");
    assert!(live > 1000 && copies > live && refusals < copies / 10, "{copies} {live} {refusals}");
}

/// A prune removes the oldest segment during the copy. All entries of the next one are truncated, and a later one has
/// those that replaced them.
#[test]
fn a_copy_begins_with_the_oldest_entry() {
    let disk = Files::default();
    let options = Options::create(LogId::new([7; 16])).segment_bytes(8192);
    let (wal, _) = Wal::open_on(disk.reader(), options).unwrap();
    for _ in 0..9 {
        wal.append(b"pruned").unwrap();
    }
    wal.rotate().unwrap();
    wal.append(b"truncated").unwrap();
    wal.truncate_suffix(Index::new(8)).unwrap();
    for _ in 0..4 {
        wal.append(b"live").unwrap();
    }
    disk.shared.lock().unwrap().names.remove(&FileName::Segment(SegmentId::FIRST));
    let (files, writer, left) = (disk.reader(), disk.reader(), std::slice::Iter::default());
    let mut source = Moving { files, writer, left, pace: Pace::Steady { from: 0, ops: 0 }, steps: 0 };
    let mut dest = Files::default();
    copy(&mut source, &mut dest).unwrap();
    let (copied, _) = Wal::open_on(dest.reader(), Options::default()).unwrap();
    assert_eq!(copied.first_index(), Some(Index::new(8)));
    assert_eq!(copied.read(Index::new(8)).unwrap().payload, b"live".as_slice());
}

/// The position up to which `wal.meta` says that everything is durable.
fn recorded(files: &Files) -> Lsn {
    let meta = files.shared.lock().unwrap().names[&FileName::Meta].lock().unwrap().clone();
    Meta::decode_best(&meta).best.unwrap().durable
}

#[test]
fn verify_during_writes_reports_no_corruption() {
    let recording = record();
    let mut passes = 0;
    paces(&recording, starts(&recording), |mut moving, context| {
        let survey = survey(&mut moving, Depth::Frames, |_, _| Ok(())).unwrap();
        assert_eq!(survey.outcome(), Outcome::Sound, "{context}: {:?}", survey.findings);
        passes += 1;
    });
    assert!(passes > 1000);
}

#[test]
fn dry_open_during_writes_reports_no_error() {
    let recording = record();
    let (mut known, mut unknown) = (0, 0);
    paces(&recording, starts(&recording), |mut moving, why| match dry_open(&mut moving, TailModel::Sector) {
        Opened::Succeeds(_) => known += 1,
        Opened::IsUnknown => unknown += 1,
        Opened::IsRefused(error) => panic!("{why}: {error}"),
    });
    assert!(known > 1000 && unknown < known / 10, "{known} known, {unknown} unknown");
}

/// Every ninth start after the first `wal.meta` was written, and every start around the close and the second open.
/// Outside the long mode, every fifth of these.
fn starts(recording: &Recording) -> impl Iterator<Item = usize> + use<> {
    let closed = recording.closed;
    let (from, to) = (closed - 12, closed + 40);
    let sparse = (20..recording.trace.len()).step_by(9).filter(move |start| !(from..to).contains(start));
    sparse.chain(from..to).step_by(size(5, 1))
}

/// Each state that a power cut can leave of an append, in a fresh segment and in a recycled one.
#[test]
fn a_torn_write_is_no_reason_to_refuse_a_copy() {
    use crate::disk::test_support::disk::{SimDisk, Tear, crash_images};
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), crate::disk::test_support::small()).unwrap();
    for round in 0..size(9, 60) {
        let (before, mut payload) = (disk.fork(), vec![round; 473 + 512 * usize::from(round % 3)]);
        *payload.last_mut().unwrap() = 1;
        disk.take_trace();
        let index = wal.append(&payload).unwrap();
        for mut op in disk.take_trace() {
            let _may_fail = before.apply(&mut op);
            let images = crash_images(&before.0.borrow(), Tear::Sectors, size(12, 99));
            for image in images {
                let mut source = Moving::new(&[], 0, Pace::Steady { from: 0, ops: 0 });
                let files = image
                    .into_iter()
                    .map(|(name, bytes)| (FileName::parse(&name).unwrap(), Arc::new(bytes.into())));
                source.files.shared.lock().unwrap().names.extend(files);
                copy(&mut source, &mut Files::default()).unwrap();
            }
        }
        wal.prune_through(index).unwrap();
    }
    assert!(disk.0.borrow().recycled > 0);
}
