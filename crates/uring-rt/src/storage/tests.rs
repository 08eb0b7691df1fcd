//! Tests that need private access.

use std::io::ErrorKind;
use std::path::Path;

use samestep_provider_traits::{Providers, StorageProvider};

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
