//! `LocalWal` on storage in memory. The lane `sim/shared-wal` has its model, and the tests that need a slow disk.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use samestep_memory_providers::{
    MemoryJoinHandle, MemoryProviders, MemoryStorageProvider, MemoryTaskProvider, MemoryWorld,
};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TaskProvider};
use samestep_wal::{
    AppendError, AsyncWal, Error, FollowError, Index, LocalWal, NewRecord, OpenError, Options, PruneError,
    ReadError, StateRecord, SyncError,
};

use crate::support::small;

type Wal = LocalWal<MemoryStorageProvider>;

const FIRST: Index = Index::new(1);

async fn open(world: &MemoryProviders, options: Options) -> Result<Wal, OpenError> {
    LocalWal::open(world.storage().clone(), world.task(), "log", options).await.map(|(wal, _)| wal)
}

async fn poll_once<F: Future>(mut call: Pin<&mut F>) -> Poll<F::Output> {
    poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx))).await
}

async fn payloads(wal: &Wal) -> Vec<Vec<u8>> {
    wal.entries(wal.indices(), u64::MAX).await.unwrap().iter().map(|entry| entry.payload.to_vec()).collect()
}

async fn spend_budget(world: &MemoryProviders) {
    poll_fn(|cx| {
        while world.storage().poll_budget(cx).is_ready() {}
        Poll::Ready(())
    })
    .await;
}

/// Polls `call` once, with a budget for only `steps` operations.
async fn poll_with_budget<F: Future>(
    world: &MemoryProviders,
    steps: usize,
    call: Pin<&mut F>,
) -> Poll<F::Output> {
    let spend = |steps_max| {
        poll_fn(move |cx| {
            Poll::Ready((0..steps_max).take_while(|_| world.storage().poll_budget(cx).is_ready()).count())
        })
    };
    world.task().yield_now().await;
    let budget = spend(usize::MAX).await;
    world.task().yield_now().await;
    spend(budget - steps).await;
    poll_once(call).await
}

#[test]
fn calls_beyond_the_limit_wait_in_order_and_a_drop_cancels_them() {
    MemoryWorld::new(1).block_on(|world| async move {
        // Each frame has 48 bytes, so the third one fills the group.
        let wal = open(&world, small().buffer_bytes(100)).await.unwrap();
        let records: Vec<_> = (0..200).map(|number| vec![number]).collect();
        let mut calls: Vec<_> = records.iter().map(|record| Box::pin(wal.append(record))).collect();
        // A spent budget must not delay the position of a call.
        spend_budget(&world).await;
        for call in &mut calls {
            assert!(poll_once(call.as_mut()).await.is_pending());
        }
        assert_eq!(wal.indices(), FIRST..Index::new(4));
        drop(calls.drain(2..100));
        // All other calls stay idle.
        assert_eq!(calls.pop().unwrap().await.unwrap(), Index::new(103));
        assert_eq!(payloads(&wal).await, [&records[..3], &records[100..]].concat());
    });
}

#[test]
fn an_invalid_append_fails_alone_even_behind_a_waiting_call() {
    MemoryWorld::new(1).block_on(|world| async move {
        let wal = open(&world, small().record_bytes_max(4)).await.unwrap();
        let mut prune = pin!(wal.prune_through(FIRST));
        assert!(poll_once(prune.as_mut()).await.is_pending());
        let too_large = poll_once(pin!(wal.append(b"12345"))).await;
        assert!(matches!(too_large, Poll::Ready(Err(Error::Append(AppendError::TooLarge { .. })))));

        let at = |index| wal.append(NewRecord::new(b"x").with_index(Index::new(index)));
        let mut calls = [1, 3, 2].map(|index| Box::pin(at(index)));
        for call in &mut calls {
            assert!(poll_once(call.as_mut()).await.is_pending());
        }
        let [first, wrong, second] = calls;
        assert!(matches!(wrong.await, Err(Error::Append(AppendError::Index { .. }))));
        assert_eq!([first.await.unwrap().get(), second.await.unwrap().get()], [1, 2]);
    });
}

#[test]
fn closing_ends_the_calls_of_all_handles_and_unlocks_the_log() {
    MemoryWorld::new(1).block_on(|world| async move {
        let wal = open(&world, small()).await.unwrap();
        assert!(matches!(open(&world, small()).await, Err(OpenError::Locked)));
        let mut follower = wal.follow(Index::new(2));
        let follower = world.task().spawn("follower", async move { follower.next_entry().await });
        let (mut before, mut after) = (pin!(wal.append(b"before")), pin!(wal.append(b"after")));
        let mut close = pin!(wal.clone().close());
        assert!(poll_once(before.as_mut()).await.is_pending());
        assert!(poll_once(close.as_mut()).await.is_pending());
        assert!(poll_once(after.as_mut()).await.is_pending());

        assert!(matches!(after.await, Err(Error::Append(AppendError::Closed))));
        assert_eq!(before.await.unwrap(), FIRST);
        close.await.unwrap();
        assert!(matches!(follower.await.unwrap(), Err(Error::Sync(SyncError::Closed))));
        assert!(matches!(wal.append(b"x").await, Err(Error::Append(AppendError::Closed))));
        assert!(matches!(wal.prune_through(FIRST).await, Err(PruneError::Closed)));
        assert!(matches!(wal.entries(wal.indices(), 1).await, Err(ReadError::Closed)));
        assert_eq!(payloads(&open(&world, small()).await.unwrap()).await, [b"before"]);
    });
}

#[test]
fn the_files_equal_those_of_an_async_log() {
    let files = |is_local: bool| {
        MemoryWorld::new(1).block_on(|world| async move {
            // Each segment is preallocated in several slices, and the last write of zeros is short.
            let (storage, options) = (world.storage().clone(), small().segment_bytes((2 << 20) + 4000));
            let record = vec![7; 700_000];
            let state = StateRecord { index: FIRST, aux: 3, payload: b"vote".to_vec() };
            macro_rules! change {
                ($wal:ident, $state:expr) => {{
                    for _ in 0..7 {
                        $wal.append(&record).await.unwrap();
                    }
                    $wal.put_state(1, $state).await.unwrap();
                    $wal.truncate_suffix(Index::new(7)).await.unwrap();
                    $wal.prune_through(Index::new(2)).await.unwrap();
                    $wal.close().await.unwrap();
                }};
            }
            if is_local {
                let wal = open(&world, options).await.unwrap();
                change!(wal, state);
            } else {
                let (mut wal, _) = AsyncWal::open(storage.clone(), "log", options).await.unwrap();
                change!(wal, &state);
            }
            let mut files = Vec::new();
            for file in storage.list("log".as_ref()).await.unwrap() {
                let path = Path::new("log").join(&file.name);
                let opened = storage.open(&path, OpenOptions::read_only()).await.unwrap();
                let (read, bytes) = opened.read_at(vec![0; 4 << 20], 0).await;
                files.push((file.name, read.unwrap(), bytes));
            }
            files
        })
    };
    assert_eq!(files(true), files(false));
}

#[test]
fn a_segment_that_cannot_be_filled_with_zeros_is_refused() {
    let world = MemoryWorld::new(1);
    world.disk().set_capacity(7 << 10);
    let opened = world.block_on(async |world| open(&world, small().segment_bytes(1 << 20)).await);
    assert!(matches!(opened, Err(OpenError::NoSpace(_))), "{opened:?}");
}

#[test]
fn dropping_the_last_handle_unlocks_an_idle_log_and_ends_its_task() {
    MemoryWorld::new(1).block_on(|world| async move {
        let tasks = Killable::new(&world);
        let (wal, _) = LocalWal::open(world.storage().clone(), &tasks, "log", small()).await.unwrap();
        wal.append(b"kept").await.unwrap();
        drop(wal);
        assert_eq!(payloads(&open(&world, small()).await.unwrap()).await, [b"kept"]);
        world.task().yield_now().await;
        assert!(tasks.task.borrow().is_none());
    });
}

#[test]
fn the_end_of_the_task_fails_all_calls() {
    for yields in 0..2 {
        MemoryWorld::new(1).block_on(|world| async move {
            let tasks = Killable::new(&world);
            let (wal, _) = LocalWal::open(world.storage().clone(), &tasks, "log", small()).await.unwrap();
            let (mut staged, mut waiting) = (pin!(wal.append(b"staged")), pin!(wal.truncate_suffix(FIRST)));
            assert!(poll_once(staged.as_mut()).await.is_pending());
            assert!(poll_once(waiting.as_mut()).await.is_pending());
            for _ in 0..yields {
                world.task().yield_now().await;
            }
            drop(tasks.task.take());
            for error in [
                staged.await.unwrap_err(),
                waiting.await.unwrap_err(),
                wal.append(b"later").await.unwrap_err(),
                wal.follow(FIRST).next_entry().await.unwrap_err(),
                wal.clone().close().await.unwrap_err().into(),
            ] {
                assert!(error.is_poisoned() && error.to_string().contains("task has ended"), "{error}");
            }
            open(&world, small()).await.unwrap();
        });
    }
}

#[test]
fn a_follower_of_a_pruned_entry_fails() {
    MemoryWorld::new(1).block_on(|world| async move {
        let wal = open(&world, small()).await.unwrap();
        wal.append_batch(&["a".into(), "b".into()]).await.unwrap();
        wal.prune_through(FIRST).await.unwrap();
        let outcome = wal.follow(FIRST).next_entry().await;
        assert!(matches!(outcome, Err(Error::Follow(FollowError::Pruned { first })) if first.get() == 2));
    });
}

#[test]
fn calls_that_never_wait_spend_the_budget() {
    MemoryWorld::new(1).block_on(|world| async move {
        let wal = open(&world, small()).await.unwrap();
        let mut follower = wal.follow(FIRST);
        wal.clone().close().await.unwrap();
        spend_budget(&world).await;
        assert!(poll_once(pin!(wal.append(b"x"))).await.is_pending());
        spend_budget(&world).await;
        assert!(poll_once(pin!(wal.entries(FIRST..FIRST, 0))).await.is_pending());
        spend_budget(&world).await;
        assert!(poll_once(pin!(follower.next_entry())).await.is_pending());
    });
}

#[test]
fn a_prune_frees_the_space_of_segments_that_readers_have_open() {
    // Each reader stops after this many steps: in each of its operations, and at last after its first entry.
    for steps in 0..8 {
        let world = MemoryWorld::new(1);
        world.disk().set_capacity(160 << 10);
        world.block_on(|world| async move {
            let wal = open(&world, small().segment_bytes(64 << 10)).await.unwrap();
            let record = vec![7; 10_000];
            while wal.append(&record).await.is_ok() {}
            let last = wal.indices().end.previous().unwrap();
            let (mut idle, mut kept) = (wal.follow(FIRST), wal.follow(FIRST));
            idle.next_entry().await.unwrap();
            let mut follow = pin!(kept.next_entry());
            let mut pruned = pin!(wal.entries(wal.indices(), 1));
            let mut live = pin!(wal.entries(last..wal.indices().end, 1));
            let is_following = poll_with_budget(&world, steps, follow.as_mut()).await.is_pending();
            let is_reading = poll_with_budget(&world, steps, pruned.as_mut()).await.is_pending();
            let live_read = poll_with_budget(&world, steps, live.as_mut()).await;

            wal.prune_through(last.previous().unwrap()).await.unwrap();
            wal.append(&record).await.unwrap();
            let is_pruned = |outcome| matches!(outcome, Err(Error::Follow(FollowError::Pruned { .. })));
            assert!(is_pruned(idle.next_entry().await));
            assert!(!is_following || is_pruned(follow.await));
            assert!(!is_reading || matches!(pruned.await, Err(ReadError::Pruned { first }) if first == last));
            let entries = if let Poll::Ready(entries) = live_read { entries } else { live.await };
            assert_eq!(entries.unwrap()[0].index, last);
        });
    }
}

#[test]
fn a_follower_at_the_end_of_a_pruned_segment_frees_it_and_continues() {
    let world = MemoryWorld::new(1);
    world.disk().set_capacity(160 << 10);
    world.block_on(|world| async move {
        let wal = open(&world, small().segment_bytes(64 << 10)).await.unwrap();
        // Each record has a segment of its own.
        let record = vec![7; 60_000];
        let mut follower = wal.follow(FIRST);
        wal.append(&record).await.unwrap();
        assert_eq!(follower.next_entry().await.unwrap().index, FIRST);
        let second = wal.append(&record).await.unwrap();
        wal.prune_through(FIRST).await.unwrap();
        wal.append(&record).await.unwrap();
        assert_eq!(follower.next_entry().await.unwrap().index, second);
    });
}

#[test]
fn a_wrong_index_is_reported_once_the_earlier_entries_are_durable() {
    for is_behind_a_call in [false, true] {
        for fault in [None, Some((0, ErrorKind::StorageFull)), Some((1, ErrorKind::Other))] {
            let world = MemoryWorld::new(1);
            let disk = world.disk().clone();
            world.block_on(|world| async move {
                let wal = open(&world, small()).await.unwrap();
                let record = NewRecord::new(b"job").with_index(FIRST);
                assert!(poll_once(pin!(wal.append(record))).await.is_pending());
                let mut state =
                    pin!(wal.put_state(1, StateRecord { index: FIRST, aux: 0, payload: Vec::new() }));
                if is_behind_a_call {
                    assert!(poll_once(state.as_mut()).await.is_pending());
                }
                // The first change of the disk is the write, and the second is the sync.
                if let Some((count, kind)) = fault {
                    disk.fail_after(count, kind);
                }
                let changes = disk.change_count();
                let error = wal.append(record).await.unwrap_err();
                match fault {
                    None => {
                        assert!(matches!(error, Error::Append(AppendError::Index { .. })), "{error}");
                        assert_eq!(disk.change_count(), changes + 2);
                    }
                    Some((_, ErrorKind::StorageFull)) => {
                        assert!(error.is_no_space(), "{error}");
                        assert_eq!(wal.append(record).await.unwrap(), FIRST);
                    }
                    Some(_) => assert!(error.is_poisoned(), "{error}"),
                }
            });
        }
    }
}

#[test]
fn dropping_the_last_handle_ends_followers_and_unlocks_the_log() {
    // With enough yields, the task is writing the second entry or has written it.
    for yields in 0..4 {
        MemoryWorld::new(1).block_on(|world| async move {
            let wal = open(&world, small()).await.unwrap();
            wal.append(b"first").await.unwrap();
            let (mut idle, mut waiting) = (wal.follow(FIRST), wal.follow(Index::new(3)));
            let waiting = world.task().spawn("follower", async move { waiting.next_entry().await });
            drop(wal.clone());
            world.task().yield_now().await;
            assert!(poll_once(pin!(wal.append(b"second"))).await.is_pending());
            for _ in 0..yields {
                world.task().yield_now().await;
            }
            drop(wal);
            assert!(matches!(waiting.await.unwrap(), Err(Error::Sync(SyncError::Closed))));
            assert_eq!(payloads(&open(&world, small()).await.unwrap()).await[0], b"first");
            assert!(matches!(idle.next_entry().await, Err(Error::Sync(SyncError::Closed))));
        });
    }
}

/// Spawns one task, whose future the test can drop.
#[derive(Clone)]
struct Killable {
    tasks: MemoryTaskProvider,
    /// `None` once the task has ended.
    task: Rc<RefCell<Option<Task>>>,
}

type Task = Pin<Box<dyn Future<Output = ()>>>;

impl Killable {
    fn new(world: &MemoryProviders) -> Self {
        Self { tasks: world.task().clone(), task: Rc::default() }
    }
}

impl TaskProvider for Killable {
    type JoinHandle<T: 'static> = MemoryJoinHandle<T>;

    fn spawn<F: Future<Output: 'static> + 'static>(
        &self,
        name: &str,
        future: F,
    ) -> MemoryJoinHandle<F::Output> {
        self.task.replace(Some(Box::pin(async move { drop(future.await) })));
        let task = Rc::clone(&self.task);
        let poll = move |cx: &mut Context<'_>| {
            drop(task.borrow_mut().take_if(|task| task.as_mut().poll(cx).is_ready()));
            Poll::Pending
        };
        self.tasks.spawn(name, poll_fn(poll))
    }

    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        self.tasks.yield_now()
    }
}
