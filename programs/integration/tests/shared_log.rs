//! `LocalWal` on uring-rt.
#![cfg(target_os = "linux")]

use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{DriverChoice, Runtime, run_shards};
use samestep_wal::{LocalWal, LogId, Options};

#[test]
fn fifty_concurrent_appends_take_at_most_three_operations() {
    let root = tempfile::tempdir().unwrap();
    let (path, builder) = (root.path().to_owned(), Runtime::builder().driver(DriverChoice::RingOrThreads));
    let operations = run_shards(1, &builder, move |shard| {
        let world = shard.providers(&path, 0).unwrap();
        async move {
            let options = Options::create(LogId::new([7; 16])).segment_bytes(1 << 20);
            let (wal, _) =
                LocalWal::open(world.storage().clone(), world.task(), "log", options).await.unwrap();
            let before = shard.stats().operations;
            let append = |wal: LocalWal<_>| async move { wal.append(b"record").await.unwrap().get() };
            let tasks: Vec<_> = (0..50).map(|_| world.task().spawn("append", append(wal.clone()))).collect();
            for (task, index) in tasks.into_iter().zip(1..) {
                assert_eq!(task.await.unwrap(), index);
            }
            shard.stats().operations - before
        }
    });
    // Each sync is an operation. So are the write, and the read of the shard's eventfd.
    let operations = operations.unwrap()[0];
    assert!((1..=3).contains(&operations), "{operations} operations");
}
