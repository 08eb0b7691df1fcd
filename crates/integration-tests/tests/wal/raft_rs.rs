//! The store for raft-rs, against that library's own `MemStorage`.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use raft::eraftpb::{Entry, EntryType, HardState, Snapshot};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, Storage, StorageError};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::Providers;
use samestep_wal::{AsyncWal, CommitPolicy, Disk, FileName, LocalWal, Op, RaftRsStore, Wal};

use crate::golden::golden_files;
use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::support::small;
use crate::switch::Switch;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Replaces this many entries with that many, perhaps of a new term.
    Append(u64, u64, bool),
    /// Each of these has a flag for a crash between the application's snapshot and the call.
    Compact(u64, bool),
    Install(u64, bool),
    Reopen,
}

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    let mut entry = Entry { index, term, data: vec![7; bytes].into(), ..Entry::default() };
    match index % 5 {
        0 => entry.set_entry_type(EntryType::EntryConfChangeV2),
        1 => entry.context = b"context".to_vec().into(),
        _ => {}
    }
    entry
}

fn snapshot(index: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    (snapshot.mut_metadata().index, snapshot.mut_metadata().term) = (index, term);
    snapshot
}

fn open(disk: &Hooked, snapshot: &Snapshot) -> RaftRsStore<Wal<Hooked>> {
    try_open(disk, snapshot).unwrap()
}

fn try_open(disk: &Hooked, snapshot: &Snapshot) -> raft::Result<RaftRsStore<Wal<Hooked>>> {
    // This disk does not notice that a log was dropped.
    let _may_be_new = disk.clone().perform(&mut Op::Close { file: FileName::Lock });
    RaftRsStore::<Wal<_>>::open(disk.open(small().commit(CommitPolicy::NoSync)), snapshot.clone())
}

fn entries(store: &impl Storage, low: u64, high: u64, bytes_max: Option<u64>) -> raft::Result<Vec<Entry>> {
    store.entries(low, high, bytes_max, GetEntriesContext::empty(true))
}

fn compare(store: &impl Storage, model: &MemStorage) {
    let (first, last) = (model.first_index().unwrap(), model.last_index().unwrap());
    assert_eq!((store.first_index(), store.last_index()), (Ok(first), Ok(last)));
    for index in first.saturating_sub(2)..last + 2 {
        assert_eq!(store.term(index), model.term(index), "{index}");
    }
    for (low, bytes_max) in (first..=last).flat_map(|low| [None, Some(0), Some(60)].map(|max| (low, max))) {
        assert_eq!(entries(store, low, last + 1, bytes_max), entries(model, low, last + 1, bytes_max));
    }
    assert_eq!(entries(store, first - 1, first, None), Err(StorageError::Compacted.into()));
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..3_u64, 1..5_u64, any::<bool>()).prop_map(|(old, new, is_new_term)| Step::Append(old, new, is_new_term)),
        2 => (1..5_u64, any::<bool>()).prop_map(|(count, crashes)| Step::Compact(count, crashes)),
        1 => (1..9_u64, any::<bool>()).prop_map(|(count, crashes)| Step::Install(count, crashes)),
        2 => Just(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: samestep_test_support::size(32, 2000),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_store_answers_like_mem_storage(steps in prop::collection::vec(step(), 0..25)) {
        let (disk, model, mut newest, mut term) = (Hooked::new(|_| Ok(())), MemStorage::new(), snapshot(0, 0), 1);
        let mut store = open(&disk, &newest);
        for step in steps {
            let (first, last) = (model.first_index().unwrap(), model.last_index().unwrap());
            match step {
                Step::Append(old, new, is_new_term) => {
                    term += u64::from(is_new_term);
                    let from = (last + 1).saturating_sub(old).max(first);
                    let new: Vec<_> = (from..from + new).map(|index| entry(index, term, 9)).collect();
                    model.wl().append(&new).unwrap();
                    store.append(&new).unwrap();
                }
                Step::Compact(count, _) if first + count > last + 1 => {}
                Step::Compact(count, crashes) => {
                    let rest = entries(&model, first + count, last + 1, None).unwrap();
                    newest = snapshot(first + count - 1, model.term(first + count - 1).unwrap());
                    model.wl().apply_snapshot(newest.clone()).unwrap();
                    model.wl().append(&rest).unwrap();
                    prop_assert!(crashes || store.compact(newest.clone()).is_ok());
                }
                Step::Install(count, crashes) => {
                    term += 1;
                    newest = snapshot(first + count - 1, term);
                    model.wl().apply_snapshot(newest.clone()).unwrap();
                    prop_assert!(crashes || store.install_snapshot(newest.clone()).is_ok());
                }
                Step::Reopen => {}
            }
            if matches!(step, Step::Reopen | Step::Compact(_, true) | Step::Install(_, true)) {
                store.sync().unwrap();
                drop(store);
                store = open(&disk, &newest);
            }
            compare(&store, &model);
        }
    }
}

/// The entries 3 to 8 after a snapshot, of which those up to `commit` are committed.
fn filled(commit: u64) -> (Hooked, RaftRsStore<Wal<Hooked>>) {
    let disk = Hooked::new(|_| Ok(()));
    let mut store = open(&disk, &snapshot(2, TERMS[2]));
    let all: Vec<_> = (3..).zip(&TERMS[3..]).map(|(index, term)| entry(index, *term, 9)).collect();
    store.append(&all).unwrap();
    store.set_hard_state(HardState { term: 4, vote: 2, commit, ..HardState::default() }).unwrap();
    store.sync().unwrap();
    (disk, store)
}

/// The term of each index.
const TERMS: [u64; 9] = [0, 1, 1, 1, 2, 2, 3, 3, 4];

/// The judge knows only Raft's rules: terms never decrease, committed entries stay, and raft-rs starts. A refused call
/// must change nothing.
#[test]
fn no_argument_erases_a_committed_entry_or_makes_raft_panic() {
    let terms =
        |store: &RaftRsStore<Wal<Hooked>>| (0..12).map(|index| store.term(index).ok()).collect::<Vec<_>>();
    let mut refused_count = 0;
    let arguments = (0..11).flat_map(|index| (0..5).map(move |term| (index, term)));
    for (call, (index, term)) in
        arguments.flat_map(|it| ["open", "install", "compact", "append"].map(|call| (call, it)))
    {
        let (disk, mut store) = filled(6);
        let (before, mut newest) = (terms(&store), snapshot(index, term));
        let outcome = match call {
            "open" => try_open(&disk, &newest).map(|opened| store = opened),
            "install" => store.install_snapshot(newest.clone()),
            "compact" => store.compact(newest.clone()),
            _ => store.append(&[entry(index, term, 9), entry(index + 1, term, 9)]),
        };
        if outcome.is_err() || call == "append" {
            newest = snapshot(2, 1);
        }
        store.sync().unwrap();
        drop(store);
        let store = open(&disk, &newest);
        let (after, case) = (terms(&store), format!("{call} at {index} with term {term}"));
        if outcome.is_err() {
            refused_count += 1;
            assert_eq!(after, before, "{case}");
        }
        // Only the application knows the term of a snapshot whose entry is pruned.
        let is_kept = |at: usize| after[at].is_none_or(|term| term == TERMS[at]);
        let last_term = store.term(store.last_index().unwrap()).unwrap();
        assert!(
            (3..=6).all(is_kept) && last_term >= TERMS[6] && after.iter().flatten().is_sorted(),
            "{case}"
        );
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        raft::RawNode::new(&raft::Config::new(1), store, &logger).unwrap();
    }
    assert!((100..200).contains(&refused_count), "{refused_count}");
}

#[test]
fn a_refusal_has_the_numbers() {
    let hard = |term, vote, commit| HardState { term, vote, commit, ..HardState::default() };
    let (disk, mut store) = filled(6);
    for (outcome, text) in [
        (store.set_hard_state(hard(4, 2, 9)), "the commit index is 9, but the log ends at entry 8"),
        (store.set_hard_state(hard(4, 2, 5)), "the commit index would change from 6 to 5"),
        (store.set_hard_state(hard(3, 2, 6)), "the term would change from 4 to 3"),
        (store.set_hard_state(hard(4, 1, 6)), "the vote of this term would change from 2 to 1"),
        (
            store.append(&[entry(7, 4, 0), entry(9, 4, 0)]),
            "entry 9 of term 4 cannot follow entry 7 of term 4",
        ),
        (store.install_snapshot(snapshot(4, 2)), "would remove the committed entries 5 to 6"),
        (try_open(&disk, &snapshot(4, 3)).map(drop), "at entry 4 has term 3, but entry 4 has term 2"),
        (try_open(&filled(0).0, &snapshot(4, 0)).map(drop), "at entry 4 has term 0, but entry 4 has term 2"),
        (try_open(&disk, &snapshot(1, 1)).map(drop), "ends at entry 1, but the log starts at entry 3"),
    ] {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    assert_eq!((store.initial_state().unwrap().hard_state, store.last_index()), (hard(4, 2, 6), Ok(8)));
}

/// If a node's term is lower than that of its log, a request for its vote makes Raft panic.
#[test]
fn hard_state_never_lags_the_log() {
    for (stored, expected) in [((0, 0), (4, 0)), ((3, 2), (4, 0)), ((4, 2), (4, 2)), ((5, 1), (5, 1))] {
        let disk = Hooked::new(|_| Ok(()));
        let mut store = open(&disk, &snapshot(7, 1));
        store.set_hard_state(HardState { term: stored.0, vote: stored.1, ..HardState::default() }).unwrap();
        store.append(&[entry(8, 3, 0), entry(9, 4, 0)]).and_then(|()| store.sync()).unwrap();
        drop(store);
        let HardState { term, vote, commit, .. } =
            open(&disk, &snapshot(7, 1)).initial_state().unwrap().hard_state;
        assert_eq!(((term, vote), commit), (expected, 7));
        assert!(try_open(&disk, &snapshot(6, 1)).is_err(), "entry 7 is missing");
    }
}

/// raft-rs discards a snapshot whose membership lacks the receiver.
#[test]
fn a_new_member_gets_only_a_snapshot_that_includes_it() {
    let with_members = |index, learners: &[u64]| {
        let mut snapshot = snapshot(index, 1);
        let members = snapshot.mut_metadata().mut_conf_state();
        members.voters = vec![1];
        members.voters_outgoing = vec![2];
        members.learners = learners.to_vec();
        snapshot
    };
    let mut store = open(&Hooked::new(|_| Ok(())), &with_members(4, &[]));
    store.append(&[entry(5, 1, 0)]).unwrap();
    assert!(store.snapshot(0, 1).is_ok() && store.snapshot(0, 2).is_ok() && !store.wants_snapshot());
    assert_eq!(store.snapshot(0, 3), Err(StorageError::SnapshotTemporarilyUnavailable.into()));
    assert!(store.wants_snapshot());
    store.compact(with_members(5, &[3])).unwrap();
    assert_eq!((store.snapshot(0, 3), store.wants_snapshot()), (Ok(with_members(5, &[3])), false));
    assert!(store.snapshot(6, 3).is_err() && store.wants_snapshot());
}

#[test]
fn a_vote_and_entries_survive_a_sync_on_a_full_disk() {
    let (disk, full) = Switch::full_disk();
    let (mut store, vote) =
        (open(&disk, &snapshot(0, 0)), HardState { term: 1, vote: 2, ..HardState::default() });
    store.append(&[entry(1, 1, 9)]).and_then(|()| store.set_hard_state(vote.clone())).unwrap();
    assert!(full.during(|| store.sync()).is_err());
    store.sync().unwrap();
    drop(store);
    let store = open(&disk, &snapshot(0, 0));
    assert_eq!((store.initial_state().unwrap().hard_state, store.last_index()), (vote, Ok(1)));
}

#[test]
fn old_entries_are_read_from_the_disk() {
    let (reads, all): (_, Vec<_>) =
        (Arc::new(AtomicU64::new(0)), (1..=12).map(|index| entry(index, 1, 100_000)).collect());
    let counted = Arc::clone(&reads);
    let disk = Hooked::new(move |op| {
        counted.fetch_add(u64::from(matches!(op, Op::ReadAt { .. })), SeqCst);
        Ok(())
    });
    let mut store = open(&disk, &snapshot(0, 0));
    store.append(&all).unwrap();
    for (low, is_on_disk) in [(12, false), (1, true)] {
        reads.store(0, SeqCst);
        assert_eq!(entries(&store, low, 13, None).unwrap(), all[usize::try_from(low).unwrap() - 1..]);
        assert_eq!(reads.load(SeqCst) > 0, is_on_disk);
    }

    MemoryWorld::new(1).block_on(|providers| async move {
        let (wal, _) = AsyncWal::open(providers.storage().clone(), "log", small()).await.unwrap();
        let mut store = RaftRsStore::<AsyncWal<_>>::open(wal, snapshot(0, 0)).await.unwrap();
        store.append(&all).await.unwrap();
        assert!(
            entries(&store, 1, 13, None).unwrap() == all,
            "entries stay in memory until they are applied"
        );
        store.set_applied(12);
        assert_eq!(entries(&store, 1, 13, Some(0)), Err(StorageError::LogTemporarilyUnavailable.into()));
        assert_eq!(store.fetch().await.unwrap().len(), 1);
        assert_eq!(entries(&store, 1, 13, Some(0)).unwrap(), all[..1]);
    });
}

#[test]
fn synced_entries_survive_a_power_cut() {
    let (all, disk) = ([entry(1, 1, 5), entry(2, 1, 5)], Hooked::new(|_| Ok(())));
    let mut store = open(&disk, &snapshot(0, 0));
    store.append(&all).and_then(|()| store.sync()).unwrap();
    let images = crash_images(&disk.disk.0.borrow(), Tear::Sectors, 16);
    for image in images {
        let (wal, _) = Wal::open_on(SimDisk::from_image(&image), small()).unwrap();
        assert_eq!(RaftRsStore::<Wal<_>>::open(wal, snapshot(0, 0)).unwrap().last_index(), Ok(2));
    }

    let world = MemoryWorld::new(1);
    world.block_on(|providers| async move {
        let options = small().commit(CommitPolicy::NoSync);
        let (wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
        let mut store = RaftRsStore::<AsyncWal<_>>::open(wal, snapshot(0, 0)).await.unwrap();
        store.append(&all).await.unwrap();
        store.sync().await.unwrap();
    });
    world.power_cut().block_on(|providers| async move {
        let (wal, _) = AsyncWal::open(providers.storage().clone(), "log", small()).await.unwrap();
        assert_eq!(RaftRsStore::<AsyncWal<_>>::open(wal, snapshot(0, 0)).await.unwrap().last_index(), Ok(2));
    });
}

/// The first release of the store appended 1 to 8, replaced 7 and 8 in term 2, voted, and compacted through 3.
/// The model gets each change at once. The store must answer like it, also before its flush, and after a power cut.
#[test]
fn a_store_on_a_local_wal_changes_at_once_and_flushes_later() {
    let open = async |world: &samestep_memory_providers::MemoryProviders, newest| {
        let (wal, _) = LocalWal::open(world.storage().clone(), world.task(), "log", small()).await.unwrap();
        RaftRsStore::<LocalWal<_>>::open(wal, newest).await.unwrap()
    };
    let run =
        |range: std::ops::Range<u64>, term| range.map(|index| entry(index, term, 9)).collect::<Vec<_>>();
    let (world, model) = (MemoryWorld::new(1), MemStorage::new());
    let mut store = world.block_on(async |world| open(&world, snapshot(0, 0)).await);
    store.append(&run(1..9, 1)).unwrap();
    let first_flush = store.flush();
    store.append(&run(7..12, 2)).unwrap();
    model.wl().append(&[run(1..7, 1), run(7..12, 2)].concat()).unwrap();
    compare(&store, &model);
    store.set_hard_state(HardState { term: 2, vote: 3, commit: 11, ..HardState::default() }).unwrap();
    store.compact(snapshot(9, 2), 4).unwrap();
    assert_eq!((store.first_index(), store.term(3)), (Ok(4), Ok(1)));
    world.block_on(async |_| first_flush.await.and(store.flush().await)).unwrap();
    store.append(&run(12..13, 2)).unwrap();
    drop(store);

    world.power_cut().block_on(async |world| {
        let mut store = open(&world, snapshot(9, 2)).await;
        let hard_state = store.initial_state().unwrap().hard_state;
        assert_eq!((hard_state.term, hard_state.vote, store.last_index()), (2, 3, Ok(11)));
        assert_eq!(entries(&store, 5, 12, None), Err(StorageError::LogTemporarilyUnavailable.into()));
        let (fetched, _) = store.fetch().unwrap().await.unwrap();
        store.offer(fetched);
        assert_eq!(entries(&store, 5, 12, None), entries(&model, 5, 10, None));
        store.into_log().close().await.unwrap();
    });
}

#[test]
fn records_of_version_1_are_read() {
    let (wal, _) = Wal::open_on(SimDisk::from_image(&golden_files("raft-rs-v1")), small()).unwrap();
    let store = RaftRsStore::<Wal<_>>::open(wal, snapshot(3, 1)).unwrap();
    let expected = [(4, 1), (5, 1), (6, 1), (7, 2), (8, 2)].map(|(index, term)| entry(index, term, 5));
    assert_eq!((store.first_index(), store.last_index()), (Ok(4), Ok(8)));
    assert_eq!(entries(&store, 4, 9, None).unwrap(), expected);
    let HardState { term, vote, commit, .. } = store.initial_state().unwrap().hard_state;
    assert_eq!((term, vote, commit), (2, 3, 6));
}
