//! Shared reads and sealed files, on a ring that is late, short and failing.

use std::future::Future;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Waker};

use proptest::prelude::*;
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider};
use samestep_test_support::{HANG_TIMEOUT, size};

use super::{Log, runtime, world};
use crate::sys::{Faults, Seen};
use crate::{Merging, Streaming, UringFile, UringProviders};

/// Bytes that depend on their position, and repeat every 251.
fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| u8::try_from(at % 251).unwrap()).collect()
}

fn reads(log: &Log) -> usize {
    log.borrow().iter().filter(|seen| **seen == Seen::Pushed("read")).count()
}

/// Completes reads in full, but late and out of order.
fn whole(seed: u64) -> Faults {
    Faults { short_file_rate: 0, entries: 64, ..Faults::new(seed) }
}

fn on_file<Fut: Future<Output = ()>>(
    faults: Faults,
    test: impl FnOnce(UringProviders, UringFile, Log) -> Fut,
) {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("f"), content(9000)).unwrap();
    let (runtime, [main, _]) = runtime(faults, HANG_TIMEOUT);
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let file = world.storage().open(Path::new("f"), OpenOptions::read_write()).await.unwrap();
        test(world.clone(), file, main).await;
    });
    drop(world);
    runtime.shutdown().unwrap();
}

/// Concurrent reads of overlapping ranges take fewer operations than there are reads.
#[test]
fn concurrent_reads_of_the_same_bytes_are_merged() {
    for seed in 0..4 {
        on_file(whole(seed), |world, file, log| async move {
            let (all, others) = (0..4096, [0..4096, 100..200, 4095..4096, 7..7, 0..1]);
            let tasks: Vec<_> = std::iter::once(all)
                .chain(others)
                .chain([4000..4097, 4096..4097, 8000..10_000])
                .map(|range| {
                    let file = file.clone();
                    world
                        .task()
                        .spawn("reader", async move { (range.clone(), file.read_shared(range).await) })
                })
                .collect();
            for task in tasks {
                let (range, bytes) = task.await.unwrap();
                let within = |at: u64| usize::try_from(at).unwrap().min(9000);
                assert!(
                    bytes.unwrap()[..] == content(9000)[within(range.start)..within(range.end)],
                    "{range:?}"
                );
            }
            // One operation for the first read, one for the range outside of it, and two for the last, which also has
            // to find the end of the file.
            assert_eq!(reads(&log), 4);
            // The earlier read has ended, so this takes a new operation.
            file.read_shared(0..10).await.unwrap();
            assert_eq!(reads(&log), 5);
        });
    }
}

/// A read that begins after a change sees it, even if an older read of the same bytes is still in flight.
#[test]
fn read_after_a_write_does_not_join_an_older_read() {
    for seed in 0..20 {
        on_file(whole(seed), |world, file, log| async move {
            let mut cx = Context::from_waker(Waker::noop());
            let mut old = pin!(file.read_shared(0..4096));
            assert!(old.as_mut().poll(&mut cx).is_pending());
            file.write_all_at(vec![255; 100], 0).await.0.unwrap();
            assert_eq!(file.read_shared(0..100).await.unwrap()[..], [255; 100], "seed {seed}");
            let before = reads(&log);
            let mut old = pin!(file.read_shared(0..4096));
            assert!(old.as_mut().poll(&mut cx).is_pending());
            file.set_len(50).await.unwrap();
            assert_eq!(file.read_shared(0..100).await.unwrap().len(), 50);
            // The older read, and two for the new one, which also has to find the end of the file.
            assert_eq!(reads(&log), before + 3);
            world.task().yield_now().await;
        });
    }
}

/// If a shared read fails, each of its callers gets the error.
#[test]
fn failed_shared_read_returns_the_error_to_all_callers() {
    let failing = Faults { failing: Some(("read", libc::EIO)), ..whole(3) };
    on_file(failing, |world, file, log| async move {
        let tasks: Vec<_> = (0..3)
            .map(|_| {
                let file = file.clone();
                world.task().spawn("reader", async move { file.read_shared(0..10).await.map(|_| ()) })
            })
            .collect();
        for task in tasks {
            assert_eq!(task.await.unwrap().unwrap_err().raw_os_error(), Some(libc::EIO));
        }
        assert_eq!(reads(&log), 1);
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(size(10, 40)))]

    /// If some callers of a shared read are cancelled, at any time and in any order, the others still get their bytes.
    #[test]
    fn cancelled_caller_does_not_cancel_a_shared_read(
        seed in any::<u64>(),
        readers in prop::collection::vec((0_u64..6000, 0_u64..5000, prop::option::of(0_usize..8)), 1..20),
    ) {
        on_file(Faults::new(seed), |world, file, _| async move {
            let tasks: Vec<_> = readers
                .into_iter()
                .map(|(start, len, polls)| {
                    let (file, range) = (file.clone(), start..start + len);
                    let wanted = content(9000);
                    let within = |at: u64| usize::try_from(at).unwrap().min(9000);
                    let expected = wanted[within(range.start)..within(range.end)].to_vec();
                    let tasks = world.task().clone();
                    world.task().spawn("reader", async move {
                        let mut read = pin!(file.read_shared(range));
                        match polls {
                            None => assert!(read.await.unwrap()[..] == expected),
                            Some(polls) => {
                                for _ in 0..polls {
                                    let polled = std::future::poll_fn(|cx| {
                                        std::task::Poll::Ready(read.as_mut().poll(cx).is_ready())
                                    });
                                    if polled.await {
                                        break;
                                    }
                                    tasks.yield_now().await;
                                }
                            }
                        }
                    })
                })
                .collect();
            for task in tasks {
                world.time().timeout(HANG_TIMEOUT, task).await.expect("a reader hangs").unwrap();
            }
        });
    }
}

const STREAMING: Streaming = Streaming { chunk_bytes: 1000, chunks_max: 3 };

/// A sealed file has all its bytes, both through the writer's handle and when opened again, and cannot be written.
#[test]
fn sealed_file_is_complete() {
    for seed in 0..4 {
        let ended = world(whole(seed), |world| async move {
            let (storage, path) = (world.storage(), Path::new("d/f"));
            storage.create_dir_all(Path::new("d")).await.unwrap();
            let mut writer = storage.create_immutable(path, STREAMING).await.unwrap();
            for chunk in content(10_007).chunks(333) {
                writer.write(chunk).await.unwrap();
            }
            assert_eq!(writer.position(), 10_007);
            assert_eq!(storage.metadata(path).await.unwrap_err().kind(), ErrorKind::NotFound);
            let sealed = writer.seal().await.unwrap();
            let opened = storage.open_immutable(path).await.unwrap();
            for file in [sealed, opened] {
                assert_eq!((file.len(), file.is_empty()), (10_007, false));
                assert!(file.read(0..u64::MAX).await.unwrap()[..] == content(10_007));
                assert!(file.read(99..1234).await.unwrap()[..] == content(10_007)[99..1234]);
                assert!(file.read(20_000..30_000).await.unwrap().is_empty());
                let mut reader = file.stream_reader(10_000..u64::MAX, STREAMING);
                assert_eq!(reader.next_chunk().await.unwrap().unwrap().len(), 7);
                assert!(reader.next_chunk().await.is_none());
                let merging = Merging { joined_bytes_max: 100, gap_bytes_max: 0, reads_max: 1 };
                let mut many = file.read_many(std::iter::once(5..7), merging);
                assert_eq!(many.next().await.unwrap().1.unwrap()[..], [5, 6]);
                file.close().await.unwrap();
            }
            let error = storage.create_immutable(path, STREAMING).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AlreadyExists);
            let names: Vec<_> =
                storage.list(Path::new("d")).await.unwrap().into_iter().map(|entry| entry.name).collect();
            assert_eq!(names, ["f"]);
        });
        ended.unwrap();
    }
}

/// A file does not appear before all its data is durable. An abandoned one does not block later ones.
#[test]
fn unsealed_file_is_not_visible() {
    for name in ["write", "fdatasync", "link", "none"] {
        let failing = Faults { failing: Some((name, libc::EIO)), ..whole(1) };
        let ended = world(failing, |world| async move {
            let (storage, path) = (world.storage(), Path::new("f"));
            for _ in 0..2 {
                let mut writer = storage.create_immutable(path, STREAMING).await.unwrap();
                // This is longer than the next file, in which none of it may remain.
                let _ = writer.write(&content(5000)).await;
                if name != "none" {
                    writer.seal().await.unwrap_err();
                }
                assert_eq!(
                    storage.open_immutable(path).await.unwrap_err().kind(),
                    ErrorKind::NotFound,
                    "{name}"
                );
            }
            if name == "none" {
                let mut writer = storage.create_immutable(path, STREAMING).await.unwrap();
                writer.write(b"less").await.unwrap();
                let file = writer.seal().await.unwrap();
                assert_eq!(file.read(0..100).await.unwrap()[..], *b"less");
            }
        });
        ended.unwrap();
    }
}

/// A crash while a file is sealed can leave its first name. The next writer does not write into that file.
#[test]
fn leftover_link_to_a_sealed_file_is_removed() {
    let ended = world(whole(1), |world| async move {
        let storage = world.storage();
        let [path, leftover, renamed] = ["f", "f.unsealed", "g"].map(Path::new);
        let mut writer = storage.create_immutable(path, STREAMING).await.unwrap();
        writer.write(b"first").await.unwrap();
        writer.seal().await.unwrap();
        storage.hard_link(path, leftover).await.unwrap();
        storage.rename(path, renamed).await.unwrap();
        let mut writer = storage.create_immutable(path, STREAMING).await.unwrap();
        writer.write(b"second").await.unwrap();
        writer.seal().await.unwrap();
        for (path, expected) in [(path, &b"second"[..]), (renamed, b"first")] {
            let file = storage.open_immutable(path).await.unwrap();
            assert_eq!(file.read(0..100).await.unwrap()[..], *expected);
        }
    });
    ended.unwrap();
}
