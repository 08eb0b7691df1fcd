//! The disks of all tests: one in memory, and one that wraps any disk in a closure.
//!
//! The test binaries, the unit tests and the fuzz targets each include this module by its path.
#![allow(dead_code, reason = "each binary uses a part of it")]
#![allow(clippy::unwrap_used, reason = "a test may panic")]

pub(crate) mod disk;
pub(crate) mod hooked;

use samestep_wal::{LogId, Options};

/// Options that create a log with a fixed identity and the smallest segments.
pub(crate) fn small() -> Options {
    Options::create(LogId::new(*b"samestep-wal-tst")).segment_bytes(8192)
}

/// Drops `wal`, and leaves the files in `dir` as a kill would. A plain drop would close the log.
pub(crate) fn kill<T>(wal: T, dir: &std::path::Path) {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> = paths.map(|path| (std::fs::read(&path).unwrap(), path)).collect();
    drop(wal);
    for (bytes, path) in files {
        std::fs::write(path, bytes).unwrap();
    }
}
