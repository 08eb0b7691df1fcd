//! Random scripts against the model, with concurrent batches, power cuts, failed operations and full disks.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::task::Poll;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use samestep_memory_providers::MemoryWorld;
use samestep_multilog::{Error, Index};
use samestep_test_support::size;

use crate::model::{Item, Model, Op, batch, small};
use crate::{Local, open};

#[derive(Clone, Debug)]
enum Step {
    /// Concurrent batches. The cleaner may be in the middle of a rewrite.
    Write(Vec<Vec<Draw>>),
    /// One batch and a reclaim, while the disk fails after this number of operations.
    Fail(Vec<Draw>, u64, ErrorKind),
    /// Limits the disk to this number of KiB.
    Capacity(u64),
    Read(u64, u64, u64, u64),
    Reclaim,
    Close,
    PowerCut,
}

/// A log, a kind of change, and a number for its argument.
type Draw = (u64, u8, u16);

fn step() -> impl Strategy<Value = Step> {
    let draws = || prop::collection::vec((0..5_u64, 0..40_u8, any::<u16>()), 0..6);
    let kinds =
        prop::sample::select(&[ErrorKind::Other, ErrorKind::StorageFull, ErrorKind::PermissionDenied][..]);
    prop_oneof![
        30 => prop::collection::vec(draws(), 1..4).prop_map(Step::Write),
        3 => (draws(), 0..25_u64, kinds).prop_map(|(draws, count, kind)| Step::Fail(draws, count, kind)),
        2 => (100..400_u64).prop_map(Step::Capacity),
        6 => (0..5_u64, 0..8_u64, 0..8_u64, 0..3000_u64).prop_map(|(log, skip, len, max)| Step::Read(log, skip, len, max)),
        1 => Just(Step::Reclaim),
        1 => Just(Step::Close),
        2 => Just(Step::PowerCut),
    ]
}

#[test]
fn the_logs_match_their_model() {
    let config = Config { cases: size(150, 5000), failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let totals = std::cell::Cell::new([0; 3]);
    let result = runner.run(&prop::collection::vec(step(), 1..120), |script| {
        let mut run = Run::new();
        for step in &script {
            run.perform(step);
        }
        run.perform(&Step::PowerCut);
        totals.update(|totals| std::array::from_fn(|at| totals[at] + run.counts[at]));
        Ok(())
    });
    result.unwrap();
    assert!(totals.get().iter().all(|count| *count > 30), "rewrites, full disks, poisonings: {totals:?}");
}

struct Run {
    world: MemoryWorld,
    logs: Local,
    model: Model,
    /// The contents with each batch that has failed since the last open, which the next open may find.
    doubtful: Vec<Model>,
    last_tag: u64,
    /// The number of opens after a rewrite, of full disks, and of poisoned logs.
    counts: [u64; 3],
}

impl Run {
    fn new() -> Self {
        let world = MemoryWorld::new(1);
        let logs = world.block_on(async |world| open(&world, small()).await.unwrap());
        Self { world, logs, model: Model::default(), doubtful: Vec::new(), last_tag: 0, counts: [0; 3] }
    }

    fn perform(&mut self, step: &Step) {
        match step {
            Step::Write(batches) => self.write(batches),
            Step::Fail(draws, count, kind) => {
                self.world.disk().fail_after(*count, *kind);
                self.write(std::slice::from_ref(draws));
                let _may_fail = self.world.block_on(|_| self.logs.reclaim());
                self.world.disk().fail_after(u64::MAX / 2, *kind);
                self.check();
                self.perform(if count % 2 == 0 { &Step::PowerCut } else { &Step::Close });
            }
            Step::Capacity(kib) => self.world.disk().set_capacity(kib << 10),
            &Step::Read(log, skip, len, bytes_max) => self.read(log, skip, len, bytes_max),
            Step::Reclaim => {
                let reclaimed = self.world.block_on(|_| self.logs.reclaim());
                assert!(reclaimed.as_ref().err().is_none_or(Error::is_no_space), "{reclaimed:?}");
                self.check();
            }
            Step::Close => {
                let _may_fail = self.world.block_on(|_| self.logs.clone().close());
                self.reopen();
            }
            Step::PowerCut => {
                self.world = MemoryWorld::with_disk(1, self.world.disk().after_power_cut());
                self.reopen();
            }
        }
    }

    fn write(&mut self, batches: &[Vec<Draw>]) {
        let mut planned = self.model.clone();
        let batches: Vec<Vec<_>> = batches.iter().map(|draws| self.plan(draws, &mut planned)).collect();
        let results = self.world.block_on(async |_| {
            let mut writes: Vec<_> =
                batches.iter().map(|ops| Box::pin(self.logs.write(batch(ops)))).collect();
            let mut early = Vec::new();
            for write in &mut writes {
                early.push(poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await);
            }
            let mut results = Vec::new();
            for (write, early) in writes.into_iter().zip(early) {
                results.push(if let Poll::Ready(result) = early { result } else { write.await });
            }
            results
        });
        for (ops, result) in batches.iter().zip(results) {
            let mut after = self.model.clone();
            match (after.apply(ops), result) {
                (Ok(()), Ok(())) => self.model = after,
                (_, Err(error @ Error::Wal(_))) => {
                    self.counts[1] += u64::from(error.is_no_space());
                    self.counts[2] += u64::from(error.is_poisoned());
                    self.doubtful.extend(error.is_poisoned().then_some(after));
                }
                (Err(name), Err(error)) if format!("{error:?}").starts_with(name) => {}
                (expected, found) => panic!("{ops:?}: expected {expected:?}, found {found:?}"),
            }
        }
    }

    /// Turns `draws` into changes, of which most are valid after the earlier ones.
    fn plan(&mut self, draws: &[Draw], planned: &mut Model) -> Vec<(u64, Op)> {
        let mut inside = planned.clone();
        let to_op = |&(id, kind, number): &Draw| {
            self.last_tag += 1;
            let item =
                Item { tag: self.last_tag, len: usize::from(number % [9, 200, 3000][usize::from(kind % 3)]) };
            let (first, next) = inside.0.get(&id).map_or((0, 0), |log| (log.first, log.next()));
            let index =
                (first + u64::from(number) % (next - first + 3)).saturating_sub(u64::from(number % 16 == 0));
            let op = match kind {
                0 => Op::Create(index),
                2.. if !inside.0.contains_key(&id) => Op::Create(u64::from(number % 3)),
                1 => Op::Append(item, Some(index)),
                // Log 0 is never pruned.
                2..=11 if id > 0 => Op::Prune(index),
                12..=14 => Op::Truncate(index),
                15 if id > 0 => Op::Restart(index),
                16 if id > 0 => Op::Remove,
                17..=20 => Op::PutState(item),
                21..=24 => Op::Append(item, Some(next)),
                _ => Op::Append(item, None),
            };
            let _may_be_invalid = inside.apply_one(id, op);
            (id, op)
        };
        let ops: Vec<_> = draws.iter().map(to_op).collect();
        let _may_be_invalid = planned.apply(&ops);
        ops
    }

    fn read(&self, id: u64, skip: u64, len: u64, bytes_max: u64) {
        let start = (self.model.0.get(&id).map_or(0, |log| log.first) + skip).saturating_sub(1);
        let range = Index::new(start)..Index::new(start + len);
        let found = self.world.block_on(|_| self.logs.entries(id, range.clone(), bytes_max));
        match (self.model.0.get(&id), found) {
            (None, Err(Error::NotFound { .. })) => {}
            (Some(log), Err(Error::Pruned { first, .. })) => {
                assert!(start < log.first && first.get() == log.first);
            }
            (Some(log), Err(Error::NotWritten { next, .. })) => {
                assert!(start + len > log.next() && next.get() == log.next());
            }
            (Some(log), Ok(entries)) => {
                let (mut expected, mut bytes) = (Vec::new(), 0);
                for index in start..start + len {
                    let item = log.entries[usize::try_from(index - log.first).unwrap()];
                    bytes += item.len as u64;
                    expected.extend((index == start || bytes <= bytes_max).then_some((index, item)));
                    assert_eq!(
                        self.world.block_on(|_| self.logs.aux(id, Index::new(index))).unwrap(),
                        item.tag
                    );
                }
                assert_eq!(
                    entries.iter().map(|entry| (entry.index.get(), Item::of(entry))).collect::<Vec<_>>(),
                    expected
                );
            }
            (log, found) => panic!("{range:?} of {log:?}: {found:?}"),
        }
    }

    fn reopen(&mut self) {
        self.counts[0] += u64::from(self.logs.usage().rewritten_bytes > 0);
        let live_bytes = self.logs.usage().live_bytes;
        self.world.disk().set_capacity(u64::MAX);
        self.logs = self.world.block_on(async |world| open(&world, small()).await.unwrap());
        let found = self.world.block_on(|_| Model::read_local(&self.logs)).unwrap();
        if std::mem::take(&mut self.doubtful).contains(&found) {
            self.model = found;
        } else {
            assert_eq!((&found, self.logs.usage().live_bytes), (&self.model, live_bytes));
        }
    }

    fn check(&self) {
        assert_eq!(self.world.block_on(|_| Model::read_local(&self.logs)).unwrap(), self.model);
    }
}
