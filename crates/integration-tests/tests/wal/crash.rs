//! Enumerates crashes: records the operations of a script, and opens images that a crash may leave.
//!
//! After each operation, it tries many combinations of completed and lost writes. Each time, the log must open. It must
//! have the state after some prefix of the calls, which includes all acknowledged ones. A second open must agree.
//! Then the same starts again from that image, so that crashes also interrupt the recovery and later appends.
//!
//! Both APIs are recorded at their lower boundary: `Wal` at its disk, and `AsyncWal` at a storage provider. The same
//! model checks both.

use std::collections::BTreeSet;
use std::fmt;

use samestep_test_support::size;
use samestep_wal::verify::{Depth, Severity, Verify};
use samestep_wal::{CommitPolicy, Disk, FileName, Op, OpenError, Options, TailModel, Wal};

use crate::model::{ByIndex, Call, Model, contents, options, run};
use crate::support::disk::{Image, SimDisk, State, Tear, crash_images};

/// The recorded operations of a script, and the calls that caused them.
struct Recording {
    trace: Vec<Op>,
    /// The contents of the log before the first call and after each call.
    models: Vec<Model>,
    /// The number of operations after which call `n` had begun, and after which it was acknowledged.
    begun: Vec<usize>,
    acked: Vec<usize>,
}

/// The API that runs the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Blocking,
    /// `Wal` on a disk without block operations.
    Plain,
    Async,
}

/// Runs `calls` on a log in `image` with the contents `model`.
fn record(api: Api, image: &Image, model: &Model, options: &Options, calls: &[Call]) -> Recording {
    let mut recording = match api {
        Api::Blocking | Api::Plain => record_blocking(api, image, model, options, calls),
        Api::Async => record_async(image, model, options, calls),
    };
    // When a call is acknowledged, all earlier ones are, too.
    let acked = &mut recording.acked;
    for at in (1..acked.len()).rev() {
        acked[at - 1] = acked[at - 1].min(acked[at]);
    }
    recording
}

fn record_async(image: &Image, model: &Model, options: &Options, calls: &[Call]) -> Recording {
    let mut models = vec![model.clone()];
    for &call in calls {
        let mut model = models.last().expect("there is one").clone();
        model.apply(call);
        models.push(model);
    }
    let (mut begun, mut acked) = (Vec::new(), Vec::new());
    let trace = crate::recorder::record(image, model, options, calls, |before, after, is_durable| {
        begun.push(before);
        acked.push(if is_durable { after } else { usize::MAX });
    });
    Recording { trace, models, begun, acked }
}

fn record_blocking(api: Api, image: &Image, model: &Model, options: &Options, calls: &[Call]) -> Recording {
    let disk = SimDisk::from_image(image);
    if image.is_empty() {
        *disk.0.borrow_mut() = State::default();
    }
    let (mut wal, _) = Wal::open_on(disk.clone().plain_if(api == Api::Plain), options.clone()).unwrap();
    let mut model = model.clone();
    let mut models = vec![model.clone()];
    let (mut begun, mut acked) = (Vec::new(), Vec::new());
    for &call in calls {
        begun.push(disk.0.borrow().trace.len());
        run(&mut wal, call).unwrap();
        model.apply(call);
        models.push(model.clone());
        let count = disk.0.borrow().trace.len();
        let is_durable = wal_is_durable(&wal);
        acked.push(if is_durable { count } else { usize::MAX });
    }
    Recording { trace: disk.take_trace(), models, begun, acked }
}

fn wal_is_durable<D: Disk>(wal: &Wal<D>) -> bool {
    !wal.has_unsynced()
}

pub(crate) struct Sweep {
    api: Api,
    options: Options,
    tear: Tear,
    /// The maximum number of combinations after each operation, for the first crash and for later ones.
    limits: [usize; 2],
    cycles: usize,
    /// A second crash follows for one in this many images of the first.
    every: usize,
    pub(crate) images: usize,
    recovered: usize,
    /// The numbers of direct writes of records, and of recycled files, in the scripts.
    block_writes: usize,
    recycled: usize,
}

impl Sweep {
    fn new(api: Api, options: Options, tear: Tear) -> Self {
        Self {
            api,
            options,
            tear,
            limits: [size(LIMIT_SAMPLED, LIMIT), size(4, 12)],
            cycles: 3,
            every: 67,
            images: 0,
            recovered: 0,
            block_writes: 0,
            recycled: 0,
        }
    }

    fn run(&mut self, calls: &[Call]) {
        self.cycle(&Image::new(), &[Model::new()], calls, 0);
    }

    /// Crashes after every operation of opening `image` and of the following `calls`. The image has one of the states
    /// `before`.
    fn cycle(&mut self, image: &Image, before: &[Model], calls: &[Call], depth: usize) {
        let model = before.last().expect("there is one").clone();
        let recording = record(self.api, image, &model, &self.options, calls);
        let disk = SimDisk::from_image(image);
        if image.is_empty() {
            *disk.0.borrow_mut() = State::default();
        }
        for op in &recording.trace {
            match op {
                Op::WriteAt { file: FileName::Segment(_), offset: 4096.., buf } => {
                    self.block_writes += usize::from(buf.len() % 4096 == 0 && buf[36] != 0);
                }
                Op::Rename { from: FileName::Free(_), .. } => self.recycled += 1,
                _ => {}
            }
        }
        let mut last = None;
        for count in 0..=recording.trace.len() {
            let acked = recording.acked.iter().filter(|&&at| at <= count).count();
            let begun = recording.begun.iter().filter(|&&at| at < count).count();
            // An operation that changes nothing adds no new images. They need another check only if a call was
            // acknowledged.
            let changes = count == 0 || changes_something(&recording.trace[count - 1]);
            let is_new = changes || last != Some((acked, begun));
            last = Some((acked, begun));
            // Until the first call begins, recovery is still running, so the earlier states are allowed.
            let mut allowed: Vec<Model> = recording.models[acked..=begun.max(acked)].to_vec();
            if acked == 0 {
                allowed.splice(0..0, before[..before.len() - 1].iter().cloned());
            }
            let limit = self.limits[depth.min(1)];
            let images = is_new.then(|| crash_images(&disk.0.borrow(), self.tear, limit));
            for image in images.into_iter().flatten() {
                self.images += 1;
                let context =
                    CrashContext { trace: &recording.trace[..count], seen: &disk.image(), image: &image };
                let found = self.check(&image, &allowed, &context);
                if depth + 1 < self.cycles && self.images.is_multiple_of(self.every) {
                    let seed = 77 + u8::try_from(depth).unwrap();
                    let more = [
                        Call::Append { seed, len: 21 },
                        Call::State { slot: 5, seed: seed + 1 },
                        Call::Prune { front: 1 },
                    ];
                    self.cycle(&image, &[found], &more, depth + 1);
                }
            }
            if let Some(op) = recording.trace.get(count) {
                let _outcome = disk.apply(&mut op.clone());
            }
        }
    }

    /// Opens `image` twice, checks that its contents are one of `allowed`, and returns them.
    fn check(&mut self, image: &Image, allowed: &[Model], context: &CrashContext<'_>) -> Model {
        // In a fresh segment, `verify` cannot tell a write that stopped within a sector from corruption.
        if self.tear == Tear::Sectors || self.options.tail == TailModel::Evidence {
            self.check_findings(image, context);
        }
        let disk = SimDisk::from_image(image);
        let (mut wal, report) = match Wal::open_on(disk.clone(), self.options.clone()) {
            Ok(opened) => opened,
            Err(error) => panic!("{error}\n{context}"),
        };
        let found = contents(&mut wal, ByIndex::No).unwrap();
        assert!(allowed.contains(&found), "{found:#?}\nallowed: {allowed:#?}\n{report:?}\n{context}");
        self.recovered += usize::from(report.outcome == samestep_wal::OpenOutcome::Recovered);
        if self.images.is_multiple_of(5) {
            Self::check_read_only(image, &found, context);
        }
        disk.kill(wal);
        let (mut again, _) = Wal::open_on(disk, self.options.clone()).unwrap();
        assert_eq!(contents(&mut again, ByIndex::No).unwrap(), found, "a second opening agrees");
        found
    }
}

impl Sweep {
    fn check_findings(&self, image: &Image, context: &CrashContext<'_>) {
        let (disk, mut verify) = (SimDisk::from_image(image), Verify::new(Depth::Frames, self.options.tail));
        while let Some(mut op) = verify.poll_op() {
            let outcome = disk.apply(&mut op);
            verify.handle_completion(op, outcome).unwrap();
        }
        while let Some(finding) = verify.poll_finding() {
            assert_ne!(finding.severity(), Severity::Damage, "{finding}\n{context}");
        }
    }

    /// Opens `image` in read-only mode, which must show the same and change nothing.
    fn check_read_only(image: &Image, expected: &Model, context: &CrashContext<'_>) {
        let disk = SimDisk::from_image(image);
        let mut wal = match Wal::open_read_only_on(disk.clone()) {
            Ok((wal, _)) => wal,
            // The crash interrupted the creation of the log.
            Err(OpenError::NotFound) if *expected == Model::new() => return,
            Err(error) => panic!("read only: {error}\n{context}"),
        };
        assert_eq!(&contents(&mut wal, ByIndex::Too).unwrap(), expected, "read only\n{context}");
        wal.close().unwrap();
        assert!(!disk.take_trace().iter().any(changes_something));
    }
}

fn changes_something(op: &Op) -> bool {
    !matches!(op, Op::Open { .. } | Op::ReadAt { .. } | Op::List { .. } | Op::Close { .. })
}

/// The operations before a crash, and the bytes that were lost, for the message of a failure. Prefixes are tried from
/// the shortest one, so the first message has the shortest failing prefix.
struct CrashContext<'a> {
    trace: &'a [Op],
    seen: &'a Image,
    image: &'a Image,
}

impl fmt::Display for CrashContext<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, op) in self.trace.iter().enumerate() {
            let file = op.file().map_or_default(|file| file.to_string());
            match op {
                Op::WriteAt { offset, buf, .. } => {
                    writeln!(f, "{number:4} write {file} {offset}..{}", offset + buf.len() as u64)?;
                }
                Op::ReadAt { .. } => {}
                _ => writeln!(f, "{number:4} {} {file}", op.name())?,
            }
        }
        let names: BTreeSet<&String> = self.seen.keys().chain(self.image.keys()).collect();
        for name in names {
            let (Some(seen), Some(landed)) = (self.seen.get(name), self.image.get(name)) else {
                writeln!(
                    f,
                    "{name}: there {}, in the image {}",
                    self.seen.contains_key(name),
                    self.image.contains_key(name)
                )?;
                continue;
            };
            let lost = seen.iter().zip(landed).position(|(seen, landed)| seen != landed);
            let back = seen.iter().zip(landed).rposition(|(seen, landed)| seen != landed);
            if let (Some(from), Some(to)) = (lost, back) {
                writeln!(f, "{name}: did not land within {from}..={to}")?;
            }
            if seen.len() != landed.len() {
                writeln!(f, "{name}: {} bytes, not {}", landed.len(), seen.len())?;
            }
        }
        Ok(())
    }
}

/// The minimum number of images that each sweep of a long run opens, for `Wal` and for `AsyncWal`. The totals are the
/// numbers that the documentation claims.
const IMAGES: [[usize; 2]; 6] =
    [[150, 100], [12_000, 12_000], [2_000, 1_700], [85_000, 110_000], [6_000, 6_000], [4_000, 4_000]];
const _: () = assert!(images_of(0) >= 100_000 && images_of(1) >= 100_000);

const fn images_of(api: usize) -> usize {
    let (mut sum, mut sweep) = (0, 0);
    while sweep < IMAGES.len() {
        sum += IMAGES[sweep][api];
        sweep += 1;
    }
    sum
}

/// The maximum number of combinations after each operation, for the first crash.
const LIMIT: usize = 160;
/// The same limit outside the long mode. The combinations are sampled evenly, and must be a hundredth of those in a
/// long run.
const LIMIT_SAMPLED: usize = 10;

fn at_least(images: usize) -> usize {
    size(images / 100, images)
}

const SCRIPT: [Call; 9] = [
    Call::Append { seed: 1, len: 5 },
    Call::State { slot: 1, seed: 2 },
    Call::Batch { seed: 3, lens: [20, 600, 7] },
    Call::Append { seed: 9, len: 40 },
    Call::Truncate { back: 2 },
    Call::Append { seed: 10, len: 3 },
    Call::Rotate,
    Call::Prune { front: 2 },
    Call::Append { seed: 11, len: 11 },
];

pub(crate) fn sweep(
    images_min: usize,
    api: Api,
    commit: CommitPolicy,
    every: Option<u32>,
    tail: TailModel,
    tear: Tear,
    calls: &[Call],
) -> Sweep {
    let mut options = options(commit, every);
    let images_min = at_least(images_min);
    options.tail = tail;
    options.buffer_bytes = 64;
    let mut sweep = Sweep::new(api, options, tear);
    sweep.run(calls);
    println!("{api:?}: {} images of at least {images_min}, {} recovered", sweep.images, sweep.recovered);
    assert!(sweep.images >= images_min, "{} images", sweep.images);
    assert!(sweep.recovered > 0, "some crash must need a recovery");
    sweep
}

/// Runs the same script with both APIs. If that writes directly, also runs it on a disk that cannot.
fn both(
    images_min: [usize; 2],
    commit: CommitPolicy,
    every: Option<u32>,
    tail: TailModel,
    tear: Tear,
    calls: &[Call],
) -> [Sweep; 2] {
    let [blocking, asynchronous] = images_min;
    if commit != CommitPolicy::NoSync {
        sweep(blocking, Api::Plain, commit, every, tail, tear, calls);
    }
    [(blocking, Api::Blocking), (asynchronous, Api::Async)]
        .map(|(images_min, api)| sweep(images_min, api, commit, every, tail, tear, calls))
}

#[test]
fn strict_commits_survive_every_torn_sector() {
    both(IMAGES[0], CommitPolicy::StrictSync, None, TailModel::Sector, Tear::Sectors, &SCRIPT);
}

#[test]
fn rotations_survive_every_torn_sector() {
    both(IMAGES[1], CommitPolicy::StrictSync, Some(2), TailModel::Sector, Tear::Sectors, &SCRIPT);
}

/// The thread scheduler decides how the operations of the two threads interleave, so each run tries another order.
#[test]
fn preallocated_segments_survive_every_torn_sector() {
    let mut options = options(CommitPolicy::StrictSync, Some(2));
    options.prepares_segments = true;
    let mut sweep = Sweep::new(Api::Blocking, options, Tear::Sectors);
    sweep.run(&SCRIPT);
    // The number of operations, and so of images, depends on when the preparing thread runs.
    assert!(sweep.images > SCRIPT.len() && sweep.recovered > 0, "{} images", sweep.images);
}

#[test]
fn unsynced_commits_survive_every_torn_sector() {
    let mut calls = SCRIPT.to_vec();
    calls.insert(4, Call::Sync);
    both(IMAGES[2], CommitPolicy::NoSync, Some(4), TailModel::Sector, Tear::Sectors, &calls);
}

#[test]
fn strict_commits_survive_every_torn_byte() {
    both(IMAGES[3], CommitPolicy::StrictSync, Some(3), TailModel::Evidence, Tear::Bytes, &SCRIPT);
}

#[test]
fn unsynced_commits_survive_every_torn_byte() {
    both(IMAGES[4], CommitPolicy::NoSync, None, TailModel::Evidence, Tear::Bytes, &SCRIPT);
}

#[test]
fn the_sector_model_survives_every_torn_byte() {
    both(IMAGES[5], CommitPolicy::StrictSync, None, TailModel::Sector, Tear::Bytes, &SCRIPT);
}

/// A replica installs snapshots that are newer than its log: twice beyond the end, and once at the end.
#[test]
fn restarts_survive_every_torn_sector() {
    let calls = [
        Call::Append { seed: 1, len: 5 },
        Call::State { slot: 1, seed: 2 },
        Call::Append { seed: 9, len: 600 },
        Call::Mark { back: 0, seed: 3 },
        Call::Restart { ahead: 100 },
        Call::Append { seed: 10, len: 3 },
        Call::Append { seed: 4, len: 30 },
        Call::Restart { ahead: 0 },
        Call::Restart { ahead: 7 },
        Call::Append { seed: 11, len: 11 },
        Call::Prune { front: 1 },
    ];
    for (commit, every) in [
        (CommitPolicy::StrictSync, None),
        (CommitPolicy::StrictSync, Some(2)),
        (CommitPolicy::NoSync, Some(2)),
    ] {
        both([150, 150], commit, every, TailModel::Sector, Tear::Sectors, &calls);
    }
}

/// The old and the new frames of a file have equal offsets, and their payloads differ in few bits or in none.
#[test]
fn recycled_segments_survive_every_torn_write() {
    let round = |seed| [Call::Append { seed, len: 984 }, Call::Append { seed: 1, len: 984 }, Call::Rotate];
    let mut calls = Vec::new();
    for seed in [1, 1, 84, 1] {
        calls.extend(round(seed));
        calls.push(Call::Prune { front: 2 });
    }
    calls.extend([Call::Batch { seed: 1, lens: [984, 984, 7] }, Call::Truncate { back: 1 }]);
    calls.extend([Call::State { slot: 1, seed: 2 }, Call::Rotate, Call::Append { seed: 1, len: 928 }]);
    for tear in [Tear::Sectors, Tear::Bytes] {
        for api in [Api::Blocking, Api::Async] {
            let swept = sweep(1000, api, CommitPolicy::StrictSync, None, TailModel::Sector, tear, &calls);
            assert!(
                swept.recycled >= 4 && swept.block_writes >= 8,
                "{} {}",
                swept.recycled,
                swept.block_writes
            );
        }
    }
}
