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
