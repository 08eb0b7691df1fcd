//! The model with further seeds, and the promises that a content check cannot show.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{StorageProvider, TaskProvider, TimeProvider};
use samestep_sim::{
    DiskOperation, NodeId, SimProviders, SimStorageProvider, SimWorld, StorageConfiguration, Traced,
    WorldConfig,
};
use samestep_wal::{AppendError, AsyncWal, Error, Index, LocalWal, LogId, Options};

use super::run;
use crate::{add_node, seed_count};

type SimWal = LocalWal<SimStorageProvider>;

#[test]
fn the_log_matches_its_model() {
    let (seeds, mut totals) = (seed_count(400), BTreeMap::<_, u64>::new());
    for seed in 0..seeds {
        for (event, count) in run(seed).unwrap().0 {
            *totals.entry(event).or_default() += count;
        }
    }
    println!("{seeds} seeds: {totals:?}");
    for event in ["opened", "confirmed", "read", "dropped", "idle", "no-space", "poisoned", "power-cut"] {
        assert!(totals[event] > seeds, "{event} is too rare: {totals:?}");
    }
}

#[test]
fn fifty_concurrent_appends_share_one_sync() {
    for seed in 0..20 {
        let node = Node::new(seed, options());
        let mut indices: Vec<_> = node.append_from_tasks(50).into_iter().map(Result::unwrap).collect();
        indices.sort();
        assert_eq!(indices, (1..=50).map(Index::new).collect::<Vec<_>>());
        assert_eq!(node.syncs(), 1, "seed {seed}");
    }
}

#[test]
fn the_callers_of_a_sync_join_the_next_group() {
    let node = Node::new(1, options());
    node.block_on(|world, wal| async move {
        // These two would take turns, if a group closed as soon as the disk is idle.
        let spawn = |delay| {
            let (wal, time) = (wal.clone(), *world.time());
            world.task().spawn("caller", async move {
                time.sleep(Duration::from_micros(delay)).await;
                for _ in 0..5 {
                    wal.append(b"record").await.unwrap();
                }
            })
        };
        for caller in [0, 900].map(spawn) {
            caller.await.unwrap();
        }
    });
    assert_eq!(node.syncs(), 6);
}

#[test]
fn the_next_group_fills_during_a_sync() {
    let node = Node::new(1, options());
    node.block_on(|world, wal| async move {
        poll_once(pin!(wal.append(b"first"))).await;
        world.time().sleep(Duration::from_micros(900)).await;
        for _ in 0..10 {
            poll_once(pin!(wal.append(b"later"))).await;
        }
        assert_eq!(wal.indices().end, Index::new(12));
        assert_eq!(wal.entries(wal.indices(), u64::MAX).await.unwrap().len(), 11);
    });
    assert_eq!(node.syncs(), 2);
}

#[test]
fn a_failed_sync_fails_each_waiter_and_poisons_the_log() {
    // Some of the callers wait at the limit.
    let node = Node::new(1, options().buffer_bytes(500));
    let failing = StorageConfiguration { sync_failure_probability: 1.0, ..StorageConfiguration::default() };
    node.world.configure_storage(node.id, &failing);
    let outcomes = node.append_from_tasks(50);
    assert!(outcomes.iter().all(|outcome| outcome.as_ref().is_err_and(Error::is_poisoned)), "{outcomes:?}");
    node.world.configure_storage(node.id, &StorageConfiguration::default());
    node.block_on(|_, wal| async move {
        assert!(wal.append(b"later").await.unwrap_err().is_poisoned());
        assert!(wal.follow(Index::new(1)).next_entry().await.unwrap_err().is_poisoned());
        assert!(wal.indices().is_empty());
    });
}

#[test]
fn an_append_waits_for_a_running_truncation_or_close() {
    // Each truncation starts a new segment.
    for micros in (0..12_000).step_by(500) {
        Node::new(1, options().force_rotate_every(1)).block_on(move |world, wal| async move {
            let first = wal.append(b"truncated").await.unwrap();
            wal.append(b"truncated").await.unwrap();
            let mut truncation = pin!(wal.truncate_suffix(first));
            poll_once(truncation.as_mut()).await;
            world.time().sleep(Duration::from_micros(4 * micros)).await;
            assert_eq!(wal.append(b"kept").await.unwrap(), first);

            let mut close = pin!(wal.clone().close());
            poll_once(close.as_mut()).await;
            world.time().sleep(Duration::from_micros(micros)).await;
            assert!(matches!(wal.append(b"late").await, Err(Error::Append(AppendError::Closed))));
            assert_eq!(wal.indices(), first..Index::new(2));
        });
    }
}

/// The append asks for a new segment and is dropped, so no group writes the old segment's sidecar.
#[test]
fn a_prune_leaves_no_file_of_its_segments() {
    let node = Node::new(1, options().force_rotate_every(1));
    node.block_on(|world, wal| async move {
        let first = wal.append(b"pruned").await.unwrap();
        let mut dropped = Box::pin(wal.append(b"dropped"));
        poll_once(dropped.as_mut()).await;
        world.task().yield_now().await;
        drop(dropped);
        wal.prune_through(first).await.unwrap();
        wal.close().await.unwrap();
        let files = world.storage().list("log".as_ref()).await.unwrap();
        let mut names: Vec<_> = files.iter().map(|file| file.name.to_str().unwrap()).collect();
        names.sort_unstable();
        assert_eq!(names, ["LOCK", "seg-00000000000000000002.wal", "wal.meta", "wal.reserve"]);
    });
}

#[test]
fn the_log_stays_locked_until_its_last_write_ends() {
    let Node { world, id, wal, .. } = Node::new(1, options());
    let providers = world.providers(id);
    let mut task = world.spawn(Some(id), "test", async move {
        let lock = || providers.storage().lock("log/LOCK".as_ref());
        poll_once(pin!(wal.append(b"in flight"))).await;
        providers.task().yield_now().await;
        drop(wal);
        assert!(lock().await.is_err());
        providers.time().sleep(Duration::from_secs(1)).await;
        assert!(lock().await.is_ok());
    });
    world.block_on(&mut task).unwrap().unwrap();
}

#[test]
fn an_async_log_names_a_dropped_call() {
    Node::new(1, options()).block_on(|world, _| async move {
        let (mut wal, _) = AsyncWal::open(*world.storage(), "other", options()).await.unwrap();
        poll_once(pin!(wal.append(b"dropped"))).await;
        let error = Error::from(wal.append(b"next").await.unwrap_err());
        assert!(
            error.is_poisoned() && error.to_string().starts_with("an earlier call was dropped"),
            "{error}"
        );
    });
}

/// A world whose node has an open log.
struct Node {
    wal: SimWal,
    world: SimWorld,
    id: NodeId,
    /// Number of events until the log was open.
    opened_at: u64,
}

impl Node {
    fn new(seed: u64, options: Options) -> Self {
        let world = SimWorld::with_config(WorldConfig::new(seed).keep_trace());
        let id = add_node(&world, "node");
        let providers = world.providers(id);
        let open =
            async move { LocalWal::open(*providers.storage(), providers.task(), "log", options).await };
        let (wal, _) = world.block_on(&mut world.spawn(Some(id), "open", open)).unwrap().unwrap().unwrap();
        Self { wal, id, opened_at: world.trace_count(), world }
    }

    fn block_on<F: Future + 'static>(&self, program: impl FnOnce(SimProviders, SimWal) -> F) -> F::Output {
        let program = program(self.world.providers(self.id), self.wal.clone());
        self.world.block_on(&mut self.world.spawn(Some(self.id), "test", program)).unwrap().unwrap()
    }

    fn append_from_tasks(&self, tasks: usize) -> Vec<Result<Index, Error>> {
        let append = |wal: SimWal| async move { wal.append(b"record").await };
        let spawn = |_| self.world.spawn(Some(self.id), "caller", append(self.wal.clone()));
        let mut tasks: Vec<_> = (0..tasks).map(spawn).collect();
        tasks.iter_mut().map(|task| self.world.block_on(task).unwrap().unwrap()).collect()
    }

    /// Number of syncs since the log was opened.
    fn syncs(&self) -> usize {
        let events = self.world.trace().into_iter().filter(|event| event.number >= self.opened_at);
        events
            .filter(|event| matches!(event.what, Traced::Disk { operation: DiskOperation::Sync, .. }))
            .count()
    }
}

fn options() -> Options {
    Options::create(LogId::new([7; 16])).segment_bytes(64 << 10)
}

async fn poll_once(mut call: Pin<&mut impl Future>) {
    assert!(poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx))).await.is_pending());
}
