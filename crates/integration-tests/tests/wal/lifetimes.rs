//! Draws the options and the whole life of a log from a seed: calls, closes, kills, power cuts and failing operations.
//!
//! The test drives the core itself, so preallocation follows the seed too. Before each sync and after each call, it
//! opens images that a crash may leave. Each state in which the core syncs must meet such a crash.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};
use samestep_test_support::size;
use samestep_wal::sans_io::{Failure, Log, Opening, StageError};
use samestep_wal::{
    CommitPolicy, Disk, Index, NewRecord, Op, OpenError, Options, SnapshotMark, StateRecord, Wal,
};

use crate::faults::{CLASSES, fault};
use crate::model::{ByIndex, Call, Model, contents, payload};
use crate::support::disk::{Fault, FaultOn, SimDisk, Tear, crash_images};
use crate::support::small;

/// The states that sync, by the names of the core's `Phase` and `InFlight`. A rotation has its `Source`, and the number of its step.
const STATES: [&str; 24] = [
    "SyncParent",
    "SyncDir",
    "SyncWhole",
    "SyncGroup",
    "Rewrite of a header",
    "Rewrite of wal.meta",
    "Rewrite in place",
    "ScrubSync",
    "DiscardSync",
    "MetaSync",
    "MetaSyncDir",
    "RemoveSync",
    "Reserve",
    "Rotate New 3",
    "Rotate New 4",
    "Rotate New 5",
    "Rotate New 6",
    "Rotate Spare 2",
    "Rotate Spare 3",
    "Rotate Spare 4",
    "Rotate Spare 5",
    "Rotate Free 3",
    "Rotate Free 4",
    "Rotate Free 6",
];

#[test]
fn each_state_that_syncs_survives_a_crash() {
    let mut states = BTreeSet::new();
    for seed in 0..size(64, 3000) {
        let mut life = Life::new(seed, &mut states);
        for _ in 0..life.sessions {
            let fault = life.draw_fault();
            life.session(fault);
            if life.rng.random_ratio(1, 3) {
                life.cut_power();
            }
        }
    }
    assert_eq!(states, STATES.map(str::to_owned).into());
}

/// After a failed sync, the page cache shows data that is on no disk. The next open relies on it, with or without space.
#[test]
fn a_recovery_after_each_failed_sync_survives_a_crash() {
    let mut states = BTreeSet::new();
    for (seed, at) in (8..size(11, 64)).flat_map(|seed| (0..20).map(move |at| (seed, at))) {
        for full_at in [0, 1, 2, usize::MAX / 2] {
            let mut life = Life::new(seed, &mut states);
            life.session(Fault { lands: 0, ..fault(FaultOn::Sync, at, ErrorKind::Other) });
            life.session(Fault { lands: 0, ..fault(FaultOn::Write, full_at, ErrorKind::StorageFull) });
        }
    }
}

/// A kill before a sync leaves data that the next open can read, and that a power cut can still remove.
#[test]
fn a_recovery_after_a_kill_before_each_sync_survives_a_crash() {
    let (mut states, none) = (BTreeSet::new(), fault(FaultOn::Any, usize::MAX / 2, ErrorKind::Other));
    for (seed, at) in (8..size(12, 64)).flat_map(|seed| (0..20).map(move |at| (seed, at))) {
        let full = Fault { lands: 100, ..fault(FaultOn::Write, at, ErrorKind::StorageFull) };
        for (fault, kill) in [(none, Kill::AfterSyncs(at)), (full, Kill::AfterFailure)] {
            let mut life = Life::new(seed, &mut states);
            life.kill = Some(kill);
            life.session(fault);
            life.session(none);
        }
    }
}

/// The sync before which the process dies.
#[derive(Clone, Copy)]
enum Kill {
    AfterSyncs(usize),
    AfterFailure,
}

struct Life<'a> {
    seed: u64,
    rng: TestRng,
    options: Options,
    sessions: usize,
    /// The largest payload.
    bytes_max: usize,
    disk: SimDisk,
    /// The contents that a crash may leave: those after the last durable call, and after each later one.
    allowed: Vec<Model>,
    has_failed: bool,
    kill: Option<Kill>,
    states: &'a mut BTreeSet<String>,
}

impl<'a> Life<'a> {
    fn new(seed: u64, states: &'a mut BTreeSet<String>) -> Self {
        let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        // Recovery walks a segment above 256 KiB in parts. Above 1 MiB, it also writes in parts, as preallocation does.
        let (segment_bytes, bytes_max, sessions) = match seed % 64 {
            0 => (1280 << 10, 400 << 10, 3),
            1..8 => (264 << 10, 700, 5),
            _ => (8 << 10, 700, 5),
        };
        let commit = if rng.random() || recycles_often(seed) {
            CommitPolicy::StrictSync
        } else {
            CommitPolicy::NoSync
        };
        let mut options = small().segment_bytes(segment_bytes).commit(commit).prepares_segments(rng.random());
        options.force_rotate_every = rng.random_ratio(1, 4).then(|| rng.random_range(1..5));
        let (disk, allowed) = (SimDisk::default(), vec![Model::new()]);
        Self { seed, rng, options, sessions, bytes_max, disk, allowed, has_failed: false, kill: None, states }
    }

    fn draw_fault(&mut self) -> Fault {
        let rng = &mut self.rng;
        let (on, kind) = match rng.random_range(0..3) {
            0 => (FaultOn::Write, ErrorKind::StorageFull),
            1 => (FaultOn::Sync, CLASSES[rng.random_range(0..CLASSES.len())]),
            _ => (FaultOn::Any, CLASSES[rng.random_range(0..CLASSES.len())]),
        };
        let at = [0..4, 0..20, 0..200][rng.random_range(0..3)].clone();
        let (at, lands) = (rng.random_range(at), if rng.random() { 0 } else { 100 });
        Fault { on, at, more: 0, kind, lands }
    }

    /// Opens the log, makes calls until the first failure, and ends by a close or a kill.
    fn session(&mut self, fault: Fault) {
        self.disk.set_fault(Some(fault));
        self.has_failed = false;
        if let Some(mut log) = self.open() {
            let _failed = self.work(&mut log);
        }
        self.crash();
        self.kill = None;
        self.disk.unlock();
    }

    fn cut_power(&mut self) {
        let images = crash_images(&self.disk.0.borrow(), Tear::Sectors, IMAGES_MAX);
        self.disk = SimDisk::from_image(&images[self.rng.random_range(0..images.len())]);
    }

    fn open(&mut self) -> Option<Log> {
        let mut opening = Opening::new(self.options.clone()).unwrap();
        while let Some(mut op) = opening.poll_op() {
            if is_sync(&op) {
                self.states.insert(word_after(&format!("{opening:?}"), "phase: "));
            }
            let outcome = self.perform(&mut op);
            match opening.handle_completion(op, outcome) {
                Err(_) if self.has_failed => return None,
                completed => completed.unwrap(),
            }
        }
        let (mut log, _) = opening.finish().unwrap_or_else(|error| panic!("seed {}: {error}", self.seed));
        if self.seed % 4 < 3 {
            log.use_block_ops(|_| {});
        }
        self.drive(&mut log).ok()?;
        // All that an open log shows is durable.
        let (mut wal, _) = Wal::open_read_only_on(SimDisk::from_image(&self.disk.image())).unwrap();
        let found = contents(&mut wal, ByIndex::No).unwrap();
        assert!(self.allowed.contains(&found), "seed {}: the log opens with other contents", self.seed);
        self.allowed = vec![found];
        Some(log)
    }

    fn work(&mut self, log: &mut Log) -> Result<(), Failure> {
        let turn = [Call::Rotate, Call::Prune { front: 99 }, Call::Rotate];
        let mut calls: Vec<_> = (0..self.rng.random_range(0..9)).map(|_| self.draw()).collect();
        if recycles_often(self.seed) {
            calls = calls.chunks(2).flat_map(|some| [some, &turn].concat()).collect();
        }
        for call in calls {
            let mut model = self.allowed.last().unwrap().clone();
            model.apply(call);
            self.allowed.push(model);
            self.stage(log, call)?;
            if self.options.commit == CommitPolicy::StrictSync {
                self.request(log, Log::request_sync)?;
            } else {
                self.request(log, Log::request_flush)?;
            }
            if !log.has_unsynced() {
                self.allowed.drain(..self.allowed.len() - 1);
                self.crash();
            }
        }
        if self.rng.random_ratio(1, 3) {
            for step in [Log::request_sync, Log::stage_close, Log::request_sync, Log::finish_close] {
                self.request(log, step)?;
            }
        }
        Ok(())
    }

    fn draw(&mut self) -> Call {
        let (seed, small) = (self.rng.random(), self.rng.random_range(0..3));
        let lens = [(); 3].map(|()| self.rng.random_range(0..self.bytes_max));
        match self.rng.random_range(0..16) {
            // A rotation takes other steps without states and marks, so half of the logs have none.
            0 | 1 if self.seed % 2 == 1 => Call::State { slot: u16::from(seed % 2), seed },
            2 if self.seed % 2 == 1 => Call::Mark { back: small, seed },
            3 => Call::Truncate { back: small },
            4 | 5 => Call::Prune { front: 2 * small + 1 },
            6 => Call::Restart { ahead: small },
            7 | 8 => Call::Rotate,
            9..13 => Call::Batch { seed, lens },
            _ => Call::Append { seed, len: lens[0] },
        }
    }

    /// Stages `call`, and performs the operations that this needs.
    fn stage(&mut self, log: &mut Log, call: Call) -> Result<(), Failure> {
        let (first, next) = (log.live_first().get(), log.next_index().get());
        let is_staged = |staged: Result<(), StageError>| match staged {
            Err(StageError::Full) => false,
            staged => staged.map(|()| true).unwrap(),
        };
        let append = |log: &mut Log, seed: u8, lens: &[usize]| {
            let seeds = (0..).map(|at| seed.wrapping_add(at));
            let bytes: Vec<_> =
                lens.iter().zip(seeds).map(|(len, seed)| (payload(seed, *len), seed)).collect();
            let records = bytes.iter().map(|(bytes, seed)| NewRecord::new(bytes).with_aux((*seed).into()));
            is_staged(log.stage(&records.collect::<Vec<_>>()).map(drop))
        };
        if matches!(call, Call::Prune { .. } | Call::Restart { .. }) {
            self.request(log, Log::request_sync)?;
        }
        while !match call {
            Call::Append { seed, len } => append(log, seed, &[len]),
            Call::Batch { seed, lens } => append(log, seed, &lens),
            Call::State { slot, seed } => {
                let record = StateRecord { index: Index::new(0), aux: 0, payload: payload(seed, 9) };
                is_staged(log.stage_state(slot, &record))
            }
            Call::Mark { back, .. } if next - first <= back => true,
            Call::Mark { back, seed } => {
                let (index, aux) = (Index::new(next - 1 - back), seed.into());
                log.stage_snapshot(&SnapshotMark { index, aux, payload: payload(seed, 9) }).unwrap()
            }
            Call::Truncate { back } => {
                log.stage_truncate(Index::new(next.saturating_sub(back).max(first))).unwrap()
            }
            Call::Prune { front } => log.prune_through(Index::new(first + front - 1)).map(|()| true)?,
            Call::Restart { ahead } => log.request_restart(Index::new(next + ahead)).map(|()| true).unwrap(),
            Call::Rotate => log.request_rotate().map(|()| true)?,
            Call::Sync => unreachable!("the commit policy decides on the syncs"),
        } {
            self.drive(log)?;
        }
        Ok(())
    }

    fn request(
        &mut self,
        log: &mut Log,
        request: fn(&mut Log) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        request(log).and_then(|()| self.drive(log))
    }

    /// Performs all operations, also those that clean up after a failure. Returns the first failure.
    fn drive(&mut self, log: &mut Log) -> Result<(), Failure> {
        let mut result = Ok(());
        loop {
            if let Some(mut op) = log.poll_op() {
                let is_sync = is_sync(&op);
                if is_sync && self.bytes_max < 1000 {
                    self.states.insert(state_of(log, &op, self.has_failed));
                }
                let outcome = self.perform(&mut op);
                let must_poison = is_sync && outcome.is_err();
                let completed = log.handle_completion(op, outcome);
                assert!(!must_poison || matches!(completed, Err(Failure::Poisoned(_))), "seed {}", self.seed);
                result = result.and(completed);
            } else if let Some(mut op) = log.poll_spare_op() {
                log.handle_spare_completion(&self.perform(&mut op));
            } else {
                return result;
            }
        }
    }

    fn perform(&mut self, op: &mut Op) -> std::io::Result<u64> {
        // A direct write can be torn, and a kill can come before its sync.
        if let Op::WriteBlocks { file, offset, buf, start } = op {
            self.perform(&mut Op::WriteAt { file: *file, offset: *offset, buf: buf[*start..].to_vec() })?;
            return self.perform(&mut Op::SyncData { file: *file }).map_err(std::io::Error::other);
        }
        if is_sync(op) {
            self.crash();
        }
        let is_killed = is_sync(op) && self.dies_before_sync();
        // The error ends the session, but the disk loses nothing.
        let outcome = if is_killed { Err(ErrorKind::Other.into()) } else { self.disk.perform(op) };
        self.disk.take_trace();
        self.has_failed |= outcome.is_err();
        outcome
    }

    fn dies_before_sync(&mut self) -> bool {
        match &mut self.kill {
            None => false,
            Some(Kill::AfterFailure) => self.has_failed,
            Some(Kill::AfterSyncs(0)) => true,
            Some(Kill::AfterSyncs(syncs)) => {
                *syncs -= 1;
                false
            }
        }
    }

    fn crash(&self) {
        for image in crash_images(&self.disk.0.borrow(), Tear::Sectors, IMAGES_MAX) {
            let found = match Wal::open_read_only_on(SimDisk::from_image(&image)) {
                Ok((mut wal, _)) => contents(&mut wal, ByIndex::No).map_err(|error| error.to_string()),
                Err(OpenError::NotFound) => Ok(Model::new()),
                Err(error) => Err(error.to_string()),
            };
            let indices = |model: &Model| model.first..model.next;
            assert!(
                found.as_ref().is_ok_and(|found| self.allowed.contains(found)),
                "seed {}: a crash leaves {:?}, not one of {:?}",
                self.seed,
                found.as_ref().map(indices),
                self.allowed.iter().map(indices).collect::<Vec<_>>()
            );
        }
    }
}

/// The name of the state in which `log` has returned the sync `op`. The states are private, but `Debug` shows them.
fn state_of(log: &Log, op: &Op, has_failed: bool) -> String {
    let text = format!("{log:?}");
    match word_after(&text, " in_flight: Some(").as_str() {
        "Rotate" => {
            let rotation = text.split_once(" running: Some(").unwrap().1;
            format!("Rotate {} {}", word_after(rotation, " source: "), word_after(rotation, " done: "))
        }
        "Rewrite" if op.file() == Some(samestep_wal::FileName::Meta) => "Rewrite of wal.meta".to_owned(),
        "Rewrite" if has_failed => "Rewrite in place".to_owned(),
        "Rewrite" => "Rewrite of a header".to_owned(),
        state => state.to_owned(),
    }
}

fn recycles_often(seed: u64) -> bool {
    matches!(seed % 16, 9 | 10)
}

fn word_after(text: &str, label: &str) -> String {
    text.split_once(label).unwrap().1.chars().take_while(char::is_ascii_alphanumeric).collect()
}

fn is_sync(op: &Op) -> bool {
    matches!(op, Op::SyncData { .. } | Op::SyncDir | Op::SyncParent)
}

/// The number of images for each crash.
const IMAGES_MAX: usize = 6;
