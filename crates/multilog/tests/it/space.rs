//! The bounds on disk space and on write amplification, and full disks.

use samestep_memory_providers::MemoryWorld;
use samestep_multilog::{Error, Options};
use samestep_provider_traits::{Providers, RandomProvider, SeededRandom, StorageProvider};
use samestep_test_support::size;

use crate::model::{Item, Model, Op, batch, small};
use crate::{Local, open};

struct Store {
    world: MemoryWorld,
    logs: Local,
    options: Options,
    model: Model,
    last_tag: u64,
}

impl Store {
    fn new(options: Options, capacity: u64, logs: u64) -> Self {
        let world = MemoryWorld::new(1);
        world.disk().set_capacity(capacity);
        let opened = world.block_on(async |world| open(&world, options.clone()).await.unwrap());
        let mut store = Self { world, logs: opened, options, model: Model::default(), last_tag: 0 };
        store.write(&(0..logs).map(|id| (id, Op::Create(1))).collect::<Vec<_>>()).unwrap();
        store
    }

    fn write(&mut self, ops: &[(u64, Op)]) -> Result<(), Error> {
        self.world.block_on(|_| self.logs.write(batch(ops)))?;
        for &(id, op) in ops {
            self.model.apply_one(id, op).unwrap();
        }
        Ok(())
    }

    fn append(&mut self, id: u64, len: u64) -> (u64, Op) {
        self.last_tag += 1;
        (id, Op::Append(Item { tag: self.last_tag, len: usize::try_from(len).unwrap() }, None))
    }

    /// Acts like another program that fills the disk.
    fn take_free_space(&self) {
        let space = self.world.block_on(async |world| world.storage().space().await).unwrap();
        self.world.disk().set_capacity(space.total - space.available);
    }

    fn reopen(&mut self) {
        self.world = MemoryWorld::with_disk(1, self.world.disk().after_power_cut());
        self.logs = self.world.block_on(async |world| open(&world, self.options.clone()).await.unwrap());
        assert_eq!(self.world.block_on(|_| Model::read_local(&self.logs)).unwrap(), self.model);
    }
}

fn defaults() -> Options {
    small().segment_bytes(Options::default().segment_bytes)
}

#[test]
fn idle_logs_keep_no_old_segment_and_rewrites_copy_less_than_callers_write() {
    const SEGMENT_BYTES: u64 = 64 << 10;
    // Empty entries have the largest overhead.
    for (len, idle_share, steps) in [(0, 3, 1500), (300, 10, 1500), (300, 2, 1500), (20_000, 10, 100)] {
        let mut store = Store::new(small().segment_bytes(SEGMENT_BYTES), u64::MAX, 21);
        for step in 0..steps {
            let is_idle = |id: &u64| id.is_multiple_of(idle_share);
            let written = (0..20).filter(|id| step < steps / 5 || !is_idle(id));
            let mut ops: Vec<_> = written.map(|id| store.append(id, len)).collect();
            ops.extend(
                (0..20).filter(|id| !is_idle(id)).map(|id| (id, Op::Prune(u64::saturating_sub(step, 5)))),
            );
            store.write(&ops).unwrap();
            if step % 10 == 9 {
                store.world.block_on(|_| store.logs.reclaim()).unwrap();
                let usage = store.logs.usage();
                assert!(
                    usage.disk_bytes <= usage.live_bytes * 22 / 10 + 8 * SEGMENT_BYTES.max(20 * len),
                    "{len}: {usage:?}"
                );
                assert!(2 * usage.rewritten_bytes <= usage.written_bytes, "{len}: {usage:?}");
            }
        }
        assert!(store.logs.usage().rewritten_bytes > 0, "{len}");
        store.reopen();
    }
}

#[test]
fn rewrites_keep_up_with_a_caller_that_never_waits_for_them() {
    let mut store = Store::new(small().segment_bytes(256 << 10), u64::MAX, 2);
    for step in 0..1500 {
        let ops =
            [store.append(0, if step < 300 { 2000 } else { 0 }), store.append(1, 8000), (1, Op::Prune(step))];
        store.write(&ops).unwrap();
        let usage = store.logs.usage();
        assert!(usage.disk_bytes <= usage.live_bytes * 22 / 10 + (2 << 20), "step {step}: {usage:?}");
    }
}

/// Each segment has entries of the idle log, so no prune frees a segment without a rewrite.
#[test]
fn a_prune_or_a_removal_frees_a_full_disk() {
    for (capacity, len) in [(8 << 20, 3000), (9 << 20, 100_000), (21 << 20, 20_000)] {
        for (freeing, reopens) in [(Op::Prune(u64::MAX), false), (Op::Remove, true), (Op::Truncate(1), false)]
        {
            let mut store = Store::new(defaults(), capacity, 3);
            let error = loop {
                let ops = [store.append(0, len / 4), store.append(1, len)];
                if let Err(error) = store.write(&ops) {
                    break error;
                }
            };
            assert!(error.is_no_space(), "{error:?}");
            // Small entries take the last bytes, and then another file takes the rest of the disk.
            for len in [1000, 0] {
                while let ops = [store.append(2, len)]
                    && store.write(&ops).is_ok()
                {}
            }
            store.take_free_space();
            assert!(store.logs.usage().live_bytes > capacity / 2, "{:?}", store.logs.usage());
            if reopens {
                store.reopen();
            }
            store.write(&[(1, freeing)]).unwrap();
            let ops = [store.append(2, len)];
            store.write(&ops).unwrap();
            store.reopen();
        }
    }
}

#[test]
fn another_file_that_takes_all_free_space_between_calls_leaves_the_reserve_usable() {
    for (capacity, reopens) in [(8 << 20, false), (8 << 20, true), (21 << 20, true)] {
        let mut store = Store::new(defaults(), capacity, 50);
        while let ops = (0..50).map(|id| store.append(id, 3000)).collect::<Vec<_>>()
            && store.write(&ops).is_ok()
        {}
        let prune = |store: &mut Store, id, count: u64| {
            store.take_free_space();
            let through = store.model.0[&id].first + count - 1;
            store.write(&[(id, Op::Prune(through))]).unwrap();
        };
        for id in 0..10 {
            prune(&mut store, id, 20);
            let ops: Vec<_> = (0..30).map(|_| store.append(49, 2000)).collect();
            assert!(store.write(&ops).err().is_none_or(|error| error.is_no_space()));
            store.take_free_space();
            if reopens {
                store.reopen();
            }
        }
        for round in 0..600 {
            prune(&mut store, round % 49, 1);
        }
        store.take_free_space();
        store.write(&(0..49).map(|id| (id, Op::Remove)).collect::<Vec<_>>()).unwrap();
        let ops = [store.append(49, 2000)];
        store.write(&ops).unwrap();
        store.reopen();
    }
}

#[test]
fn a_small_disk_accepts_appends_while_a_quarter_of_it_is_live() {
    for seed in 0..size(4, 60) {
        let (random, capacity) =
            (SeededRandom::new(seed), [8 << 20, 9 << 20, 21 << 20][usize::try_from(seed % 3).unwrap()]);
        let below = |limit: u64| random.next_u64() % limit;
        let (mut store, mut appended) = (Store::new(defaults(), capacity, 4), 0);
        while appended < 3 * capacity {
            let len = below(
                [200, capacity / 64, capacity / 64, capacity / 10][usize::try_from(below(31) / 10).unwrap()],
            );
            let id = if appended < capacity / 2 { below(4) } else { 1 + below(3) };
            while store.logs.usage().live_bytes + len > capacity / 4 {
                let id = (0..4).max_by_key(|id| store.model.0[id].entries.len()).unwrap();
                let log = &store.model.0[&id];
                let through = log.first + below(log.entries.len() as u64);
                store.write(&[(id, Op::Prune(through))]).unwrap();
            }
            let ops = [store.append(id, len)];
            store
                .write(&ops)
                .unwrap_or_else(|error| panic!("seed {seed}: {error:?}, {:?}", store.logs.usage()));
            appended += len;
            if below(100) == 0 {
                store.reopen();
            }
        }
        store.reopen();
    }
}
