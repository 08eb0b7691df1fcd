//! A caller shares a sync only if that is submitted after the caller's writes have completed.

use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TaskProvider};
use samestep_test_support::HANG_TIMEOUT;

use super::costs::on_both_drivers;
use super::runtime;
use crate::sys::{Faults, Seen, Wait};
use crate::{UringFile, UringProviders};

async fn new_file(world: &UringProviders) -> UringFile {
    world.storage().open(Path::new("f"), OpenOptions::read_write().create()).await.unwrap()
}

/// Polls `future` once.
fn begun<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    future
}

#[test]
fn a_sync_is_shared_only_until_it_is_submitted() {
    on_both_drivers(async |_, runtime| {
        let root = tempfile::tempdir().unwrap();
        let file = new_file(&runtime.providers(root.path(), 1).unwrap()).await;
        for (is_submitted, syncs) in [(false, 1), (true, 2)] {
            let before = runtime.stats().operations;
            let first = begun(file.sync_data());
            // The file gets the end of the first sync only later, however fast the disk is.
            let mut effects = Vec::new();
            if is_submitted {
                runtime.core().driver.borrow_mut().turn(Wait::No, &mut effects).unwrap();
            }
            std::fs::write(root.path().join("f"), "new").unwrap();
            let others: Vec<_> = (0..7).map(|_| begun(file.sync_data())).collect();
            crate::shard::ShardCore::dispatch(&mut effects);
            first.await.unwrap();
            for other in others {
                other.await.unwrap();
            }
            assert_eq!(runtime.stats().operations - before, syncs);
        }
    });
}

#[test]
fn a_sync_of_all_metadata_does_not_end_with_a_sync_of_data() {
    on_both_drivers(async |_, runtime| {
        let root = tempfile::tempdir().unwrap();
        let file = new_file(&runtime.providers(root.path(), 1).unwrap()).await;
        let before = runtime.stats().operations;
        let (data, all) = (begun(file.sync_data()), begun(file.sync_all()));
        data.await.unwrap();
        all.await.unwrap();
        assert_eq!(runtime.stats().operations - before, 2);
    });
}

/// Writers run at different paces, on a ring that completes operations in any order.
#[test]
fn each_caller_waits_for_a_sync_that_the_ring_got_after_its_write() {
    for seed in 0..20 {
        let root = tempfile::tempdir().unwrap();
        let (runtime, [log, _]) = runtime(Faults::new(seed), HANG_TIMEOUT);
        let world = runtime.providers(root.path(), seed).unwrap();
        runtime.block_on(async {
            let file = new_file(&world).await;
            let writer = |number: u64| {
                let (file, log) = (file.clone(), Rc::clone(&log));
                world.task().spawn("writer", async move {
                    for _ in 0..5 {
                        file.write_all_at(vec![7; 200], number * 200).await.0.unwrap();
                        let written_at = log.borrow().len();
                        file.sync_data().await.unwrap();
                        let log = log.borrow();
                        let mut later =
                            log[written_at..].iter().skip_while(|it| **it != Seen::Pushed("fdatasync"));
                        assert!(later.any(|it| *it == Seen::Completed("fdatasync", 0)), "seed {seed}");
                    }
                })
            };
            for task in (0..4).map(writer).collect::<Vec<_>>() {
                task.await.unwrap();
            }
        });
    }
}

#[test]
fn a_write_is_linked_to_its_sync_only_while_it_is_alone() {
    let root = tempfile::tempdir().unwrap();
    let faults = Faults { short_file_rate: 0, ..Faults::new(1) };
    let (runtime, _) = runtime(faults, HANG_TIMEOUT);
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let file = new_file(&world).await;
        // The writers of each round, and the syncs that begin with their writes.
        for (writers, linked) in [(1, 1), (8, 1), (8, 0), (1, 0), (1, 1)] {
            let before = runtime.stats().operations;
            let writes: Vec<_> = (0..writers).map(|at| begun(file.write_all_and_sync("x", at))).collect();
            assert_eq!(runtime.stats().operations - before, writers + linked);
            for write in
                writes.into_iter().map(|write| world.task().spawn("writer", write)).collect::<Vec<_>>()
            {
                write.await.unwrap().0.unwrap();
            }
        }
    });
}
