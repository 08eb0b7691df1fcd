//! Tests of the public API, in real directories and on a model of a disk.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod any_bytes;
mod any_files;
mod async_api;
mod boundaries;
mod contract;
mod corruption;
mod crash;
mod create;
mod drops;
mod faults;
mod follow;
mod full_disk;
mod golden;
mod lifetimes;
mod limits;
mod load;
mod local_wal;
#[cfg(target_os = "linux")]
mod locks;
mod losses;
mod lost_pages;
mod mismatches;
#[path = "../../../wal/tests/support/model.rs"]
mod model;
mod patched;
mod poison;
mod prefixes;
mod promises;
mod provider_dirs;
mod public;
mod raft_rs;
mod random;
mod random_async;
mod random_full;
mod read_costs;
mod read_races;
mod reads;
mod recorder;
mod recycling;
mod removed;
mod replay;
#[path = "../../../wal/tests/support/sample.rs"]
mod sample;
mod send_wal;
mod small_disk;
mod snapshot;
mod space;
mod spinning;
#[path = "../../../wal/tests/support/mod.rs"]
mod support;
mod switch;
mod threads;
mod tickets;
