//! Groups of raft-rs on one multilog. The tests of `samestep-wal` cover the store's own logic.

use std::rc::Rc;

use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{Config, GetEntriesContext, RawNode, Storage};
use samestep_memory_providers::MemoryWorld;
use samestep_multilog::{LocalLog, Log, MultiLog};
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_wal::RaftRsStore;

use crate::model::{Op, batch, small};
use crate::open;
use crate::scratch;

fn snapshot(index: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = index;
    metadata.term = term;
    metadata.mut_conf_state().voters = vec![1];
    snapshot
}

fn entries(indices: std::ops::Range<u64>, term: u64) -> Vec<Entry> {
    indices.map(|index| Entry { index, term, data: vec![7; 9000].into(), ..Entry::default() }).collect()
}

fn create(count: u64) -> samestep_multilog::Batch {
    batch(&(0..count).map(|id| (id, Op::Create(1))).collect::<Vec<_>>())
}

#[test]
fn two_hundred_groups_commit_with_one_sync_and_continue_after_an_open() {
    let (dir, logger) = (scratch(), slog::Logger::root(slog::Discard, slog::o!()));
    for start in 1..=2 {
        let (logs, _) = MultiLog::open(dir.path(), small().segment_bytes(1 << 20)).unwrap();
        if start == 1 {
            logs.write(create(200)).unwrap();
        }
        let mut round = Vec::new();
        for group in 0..200 {
            let store = RaftRsStore::<Log>::open(logs.log(group), snapshot(0, 0)).unwrap();
            let mut node = RawNode::new(&Config::new(1), store, &logger).unwrap();
            node.campaign().unwrap();
            node.propose(Vec::new(), format!("{group}/{start}").into_bytes()).unwrap();
            let ready = node.ready();
            node.mut_store().append(ready.entries()).unwrap();
            node.mut_store().set_hard_state(ready.hs().unwrap().clone()).unwrap();
            round.push((node, ready));
        }
        for (group, (mut node, ready)) in round.into_iter().enumerate() {
            node.mut_store().sync().unwrap();
            // The first sync has covered the last group. Each term has an empty entry and a command.
            assert_eq!(logs.indices(199).unwrap().end.get(), 2 * start + 1);
            let committed = node.advance(ready).take_committed_entries();
            let commands =
                committed.iter().filter(|entry| !entry.data.is_empty()).map(|entry| entry.data.to_vec());
            assert!(commands.eq((1..=start).map(|start| format!("{group}/{start}").into_bytes())));
            assert_eq!(node.raft.term, start);
        }
    }
}

#[test]
fn a_store_reads_its_unsynced_changes_and_writes_nothing_after_a_failure() {
    let dir = scratch();
    let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
    assert!(RaftRsStore::<Log>::open(logs.log(0), snapshot(0, 0)).is_err());
    logs.write(create(1)).unwrap();
    let mut store = RaftRsStore::<Log>::open(logs.log(0), snapshot(0, 0)).unwrap();
    store.append(&entries(1..9, 1)).unwrap();
    store.append(&entries(5..9, 2)).unwrap();
    store.compact(snapshot(2, 1)).unwrap();
    let found = store.entries(3, 9, None, GetEntriesContext::empty(false)).unwrap();
    assert_eq!(found, [entries(3..5, 1), entries(5..9, 2)].concat());

    // The entry fails because of its index, so the hard state must not commit it.
    logs.write(batch(&[(0, Op::Truncate(8))])).unwrap();
    store.append(&entries(9..10, 2)).unwrap();
    store.set_hard_state(HardState { term: 2, commit: 9, ..HardState::default() }).unwrap();
    store.sync().unwrap_err();
    assert_eq!(logs.state(0).unwrap(), None);
    let store = RaftRsStore::<Log>::open(logs.log(0), snapshot(20, 3)).unwrap();
    assert_eq!((store.first_index().unwrap(), logs.indices(0).unwrap().start.get()), (21, 21));
}

#[test]
fn the_flushes_of_local_groups_share_a_sync_and_survive_a_power_cut() {
    let (world, options) = (MemoryWorld::new(1), || small().segment_bytes(4 << 20));
    world.block_on(async |world| {
        let logs = open(&world, options()).await.unwrap();
        logs.write(create(20)).await.unwrap();
        let (syncs, mut flushes) = (logs.metrics().sync_latency_ns.count(), Vec::new());
        for group in 0..20 {
            let mut store =
                RaftRsStore::<Rc<LocalLog<_>>>::open(logs.log(group), snapshot(0, 0)).await.unwrap();
            store.append(&entries(1..4, group + 1)).unwrap();
            store.set_hard_state(HardState { term: group + 1, vote: 1, ..HardState::default() }).unwrap();
            flushes.push(store.flush());
        }
        for flush in flushes.into_iter().map(|flush| world.task().spawn("flush", flush)).collect::<Vec<_>>() {
            flush.await.unwrap().unwrap();
        }
        assert_eq!(logs.metrics().sync_latency_ns.count() - syncs, 1);
    });
    world.power_cut().block_on(async |world| {
        let logs = open(&world, options()).await.unwrap();
        for group in 0..20 {
            let store = RaftRsStore::<Rc<LocalLog<_>>>::open(logs.log(group), snapshot(0, 0)).await.unwrap();
            assert_eq!(store.initial_state().unwrap().hard_state.vote, 1);
            assert_eq!(
                store.entries(1, 4, None, GetEntriesContext::empty(false)).unwrap(),
                entries(1..4, group + 1)
            );
        }
    });
}
