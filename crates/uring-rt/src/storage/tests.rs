//! Tests that need private access.

use std::io::ErrorKind;
use std::path::Path;

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};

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
    let builder = Runtime::builder()
        .driver(DriverChoice::Threads)
        .spin_before_park(std::time::Duration::from_millis(1));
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
