//! Tests of the public API, on a disk in memory and in real directories.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod calls;
mod corruption;
mod golden;
mod model;
mod raft_rs;
mod random;
mod space;
mod threads;

use std::fs;
use std::path::Path;

use samestep_memory_providers::{MemoryProviders, MemoryStorageProvider};
use samestep_multilog::{Error, LocalMultiLog, Options};
use samestep_provider_traits::Providers;

type Local = LocalMultiLog<MemoryStorageProvider>;

async fn open(world: &MemoryProviders, options: Options) -> Result<Local, Error> {
    Ok(LocalMultiLog::open(world.storage().clone(), world.task(), "logs", options).await?.0)
}

fn copy_files(from: &Path, to: &Path) {
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// A temporary directory, in memory if possible, because these tests need no real durability.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}
