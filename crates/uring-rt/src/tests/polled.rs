//! Files on the poll ring: operations that are split, refused, dropped or failing.

use std::future::Future;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Waker};

use samestep_provider_traits::{
    AlignedBuf, File, IoBuf, OpenOptions, Providers, StorageProvider, TaskProvider,
};
use samestep_test_support::{kernel, require};

use super::{Log, polled_runtime};
use crate::sys::{Faults, Seen};
use crate::{Polling, UringFile, UringProviders};

/// Completes operations late and out of order, but without short reads and writes, like a disk.
fn disk(seed: u64) -> Faults {
    Faults { short_file_rate: 0, ..Faults::new(seed) }
}

/// Runs `test` with a new direct file, of which the device takes `part` bytes in one piece. Skips it if the file
/// system has no direct I/O.
fn on_file<Fut: Future<Output = ()>>(
    poll: Faults,
    test: impl FnOnce(UringProviders, UringFile, usize, [Log; 2]) -> Fut,
) {
    let root = tempfile::tempdir().unwrap();
    require!(kernel::direct_io(root.path()));
    let (runtime, logs) = polled_runtime(disk(poll.seed), poll);
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let options = OpenOptions::read_write().create().direct();
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        assert_eq!(file.polling(), Polling::Polled);
        let part = runtime.info().devices()[0].part_bytes_max as usize;
        // Writes beyond the end of the file are not polled.
        file.allocate(LENGTH).await.unwrap();
        test(world, file, part, logs).await;
    });
    runtime.shutdown().unwrap();
}

/// A buffer whose bytes depend on their position.
fn filled(len: usize, salt: usize) -> AlignedBuf {
    let mut buf = AlignedBuf::zeroed(len, 4096);
    for (number, bytes) in buf.chunks_mut(512).enumerate() {
        bytes.fill(u8::try_from((number * 7 + salt) % 251).unwrap());
    }
    buf
}

fn pushed(log: &Log, name: &'static str) -> usize {
    log.borrow().iter().filter(|seen| **seen == Seen::Pushed(name)).count()
}

#[test]
fn transfers_above_the_device_limit_are_split() {
    for seed in 0..5 {
        on_file(disk(seed), |_, file, part, [main, poll]| async move {
            let len = 3 * part + 4096;
            let (outcome, buf) = file.write_at(filled(len, 1), 4096).await;
            assert_eq!(outcome.unwrap(), len);
            let (outcome, read) = file.read_at(AlignedBuf::zeroed(len + 8192, 4096), 4096).await;
            assert_eq!(outcome.unwrap(), len + 8192);
            assert!(read[..len] == buf[..] && read[len..] == [0; 8192]);
            assert_eq!((pushed(&poll, "write"), pushed(&poll, "read")), (4, 4));
            assert_eq!((pushed(&main, "write"), pushed(&main, "read")), (0, 0));
            let (outcome, _) = file.read_at(AlignedBuf::zeroed(4096, 4096), 1 << 30).await;
            assert_eq!(outcome.unwrap(), 0);
        });
    }
}

/// The kernel completes these writes within the system call. On Linux 6.1 such a polled write never completes.
#[test]
fn extending_and_partial_block_writes_are_not_polled() {
    on_file(disk(7), |_, file, _, [main, poll]| async move {
        let polled = async |offset: u64, len: usize| {
            main.borrow_mut().clear();
            poll.borrow_mut().clear();
            file.write_all_at(filled(len, 1), offset).await.0.unwrap();
            assert_eq!(pushed(&poll, "write") + pushed(&main, "write"), 1);
            pushed(&poll, "write") == 1
        };
        assert!(polled(LENGTH - 4096, 4096).await);
        assert!(!polled(LENGTH - 4096, 8192).await, "it makes the file longer");
        assert!(polled(LENGTH - 4096, 8192).await, "now it does not");
        if file.alignment().offset_bytes <= 512 {
            assert!(!polled(512, 512).await && !polled(4096, 512).await && !polled(512, 4096).await);
        }
        file.set_len(8192).await.unwrap();
        assert!(!polled(8192, 4096).await, "the file was cut");
        assert!(polled(8192, 4096).await);
    });
}

/// A polled device sends no event when a read ends. So the shard asks it, and does not sleep on another ring.
#[test]
fn a_shard_that_polls_does_not_sleep() {
    on_file(Faults { progress_rate: 60, ..disk(3) }, |_, file, _, [main, poll]| async move {
        file.write_all_at(filled(4096, 1), 0).await.0.unwrap();
        main.borrow_mut().clear();
        for _ in 0..20 {
            file.read_exact_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
        }
        let waited = |log: &Log| log.borrow().iter().any(|seen| matches!(seen, Seen::Entered(_, true)));
        assert!(!waited(&main) && !waited(&poll), "{:?}", main.borrow());
        assert!(main.borrow().is_empty(), "a ring without work was entered: {:?}", main.borrow());
    });
}

/// If the device or its file system refuses a polled operation, the main ring does it, and no further one is polled.
#[test]
fn refused_polled_operation_falls_back_to_the_main_ring() {
    for (seed, name) in [(1, "read"), (2, "write")] {
        let refuses = Faults { failing: Some((name, libc::EOPNOTSUPP)), ..disk(seed) };
        on_file(refuses, |_, file, part, [main, poll]| async move {
            let len = 2 * part + 4096;
            file.write_all_at(filled(len, 5), 0).await.0.unwrap();
            let (outcome, read) = file.read_exact_at(AlignedBuf::zeroed(len, 4096), 0).await;
            outcome.unwrap();
            assert!(read[..] == filled(len, 5)[..]);
            assert_eq!(file.polling(), Polling::Refused);
            assert_eq!(pushed(&main, name), 3, "each part went the other way");
            poll.borrow_mut().clear();
            file.read_exact_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
            file.write_all_at(filled(4096, 6), 0).await.0.unwrap();
            assert!(poll.borrow().is_empty(), "{:?}", poll.borrow());
        });
    }
}

/// A device whose queue is full for the moment stays polled.
#[test]
fn a_device_that_is_busy_stays_polled() {
    let busy = Faults { failing: Some(("read", libc::EAGAIN)), ..disk(4) };
    on_file(busy, |_, file, _, [main, _]| async move {
        file.write_all_at(filled(4096, 5), 0).await.0.unwrap();
        file.read_exact_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
        assert_eq!((file.polling(), pushed(&main, "read")), (Polling::Polled, 1));
    });
}

/// If the future of a split write is dropped, all its parts are written before the next sync ends. Its buffer lives
/// until then; otherwise the ring would write freed memory.
#[test]
fn dropped_split_write_still_completes() {
    for seed in 0..10 {
        on_file(disk(seed), |world, file, part, _| async move {
            let len = 4 * part;
            {
                let mut write = pin!(file.write_at(filled(len, 9), 0));
                assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                for _ in 0..seed {
                    world.task().yield_now().await;
                }
            }
            // Overwrites memory if it was freed.
            drop(filled(len, 17));
            file.sync_data().await.unwrap();
            let (outcome, read) = file.read_exact_at(AlignedBuf::zeroed(len, 4096), 0).await;
            outcome.unwrap();
            assert!(read.as_bytes() == filled(len, 9).as_bytes());
        });
    }
}

/// If any part fails, the write returns the error. If its future was dropped, the next sync returns it.
#[test]
fn a_part_that_fails_fails_the_write() {
    let failing = Faults { failing: Some(("write", libc::EIO)), ..disk(6) };
    on_file(failing, |world, file, part, _| async move {
        let (outcome, _) = file.write_at(filled(2 * part, 1), 0).await;
        assert_eq!(outcome.unwrap_err().raw_os_error(), Some(libc::EIO));
        {
            let mut write = pin!(file.write_at(filled(2 * part, 1), 0));
            assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            world.task().yield_now().await;
        }
        file.sync_data().await.unwrap_err();
        file.sync_data().await.unwrap();
    });
}

/// Longer than every write of these tests.
const LENGTH: u64 = 1 << 23;
