//! Tests that need private access.

use std::cell::Cell;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TaskProvider};

use crate::shard::direct::slow_calls::Probe;
use crate::{DriverChoice, Runtime};

/// A child process that is being started holds copies of all descriptors. They must not keep a lock.
#[test]
fn duplicated_descriptors_do_not_keep_a_lock() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::builder().driver(DriverChoice::Threads).build().unwrap();
    let world = runtime.providers(dir.path(), 7).unwrap();
    runtime.block_on(async move {
        let take = || world.storage().lock(Path::new("LOCK"));
        let lock = take().await.unwrap();
        let _copy = lock.lock.fence().unwrap().file().try_clone().unwrap();
        assert_eq!(take().await.map(drop).unwrap_err().kind(), ErrorKind::WouldBlock);
        drop(lock);
        take().await.unwrap();
    });
    runtime.shutdown().unwrap();
}

#[test]
fn a_shard_does_not_spin_while_a_flush_is_in_flight() {
    let builder = Runtime::builder().driver(DriverChoice::Threads).spin_before_park(Duration::from_millis(1));
    let (runtime, root) = (builder.build().unwrap(), tempfile::tempdir().unwrap());
    let (world, spin) = (runtime.providers(root.path(), 1).unwrap(), &runtime.core().spin);
    let is_wanted = spin.is_wanted();
    runtime.block_on(async {
        for options in [OpenOptions::read_write().create(), OpenOptions::read_write().synchronous()] {
            let file = world.storage().open("file".as_ref(), options).await.unwrap();
            let mut write = std::pin::pin!(file.write_all_and_sync("x", 0));
            let polled = std::future::poll_fn(|cx| std::task::Poll::Ready(write.as_mut().poll(cx))).await;
            assert!(polled.is_pending() && !spin.is_wanted());
            write.await.0.unwrap();
            assert_eq!(spin.is_wanted(), is_wanted);
        }
    });
}

/// The slow disk is a clock that advances by a second between any two readings.
#[test]
fn a_call_that_has_blocked_sends_the_next_callers_to_workers_for_a_while() {
    thread_local! {
        static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        static SLOW_READINGS: Cell<u32> = const { Cell::new(0) };
    }
    fn now() -> Duration {
        let is_slow = SLOW_READINGS.replace(SLOW_READINGS.get().saturating_sub(1)) > 0;
        NOW.set(NOW.get() + Duration::from_secs(is_slow.into()));
        NOW.get()
    }
    let blocked = Probe { now, sleep_count: || NOW.get().as_secs().try_into().ok() };
    let preempted = Probe { now, sleep_count: || Some(0) };
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    std::fs::write(root.path().join("f"), "abc").unwrap();
    let runtime = Runtime::new().unwrap();
    let world = runtime.providers(root.path(), 1).unwrap();
    let storage = world.storage();
    let open = || storage.open("f".as_ref(), OpenOptions::read_only());
    let inline_calls_of_100 = || {
        let before = runtime.stats().operations_at_once;
        let call = |_| {
            let (opened, found) = (open(), storage.metadata("f".as_ref()));
            world.task().spawn("caller", async move {
                let file = opened.await.unwrap();
                assert_eq!(file.read_at(vec![0; 3], 0).await.1, b"abc");
                assert_eq!(found.await.unwrap().len, 3);
                file.close().await.unwrap();
            })
        };
        (0..100).map(call).collect::<Vec<_>>().into_iter().for_each(|task| runtime.block_on(task).unwrap());
        runtime.stats().operations_at_once - before
    };
    runtime.core().slow_calls.inject(preempted);
    // Without `RESOLVE_CACHED`, there are no such calls.
    let inline_calls = inline_calls_of_100();
    SLOW_READINGS.set(2);
    assert_eq!(inline_calls_of_100(), inline_calls);

    runtime.core().slow_calls.inject(blocked);
    let [file, closed, dropped] = [(); 3].map(|()| runtime.block_on(open()).unwrap());
    let slow_calls: [Pin<Box<dyn Future<Output = ()> + '_>>; 7] = [
        Box::pin(async { drop(open().await) }),
        Box::pin(async { drop(storage.metadata("f".as_ref()).await) }),
        Box::pin(async { drop(storage.look_up("f".as_ref()).await) }),
        Box::pin(async { drop(file.read_at(vec![0; 3], 0).await) }),
        Box::pin(async { drop(file.metadata().await) }),
        Box::pin(async { drop(closed.close().await) }),
        Box::pin(async { drop(dropped) }),
    ];
    for (number, call) in slow_calls.into_iter().enumerate() {
        SLOW_READINGS.set(2);
        runtime.block_on(call);
        NOW.set(NOW.get() + Duration::from_secs(99));
        assert_eq!(inline_calls_of_100(), 0, "call {number}");
        NOW.set(NOW.get() + Duration::from_secs(1));
        assert_eq!(inline_calls_of_100(), inline_calls, "call {number}");
    }
}
