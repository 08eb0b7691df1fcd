//! Tests of the public API, on io_uring and on threads.
#![cfg(target_os = "linux")]

mod arena;
mod at_once;
mod cancel;
#[cfg(feature = "cli")]
mod cli;
mod contract;
mod cross_shard;
mod drops;
mod fairness;
mod files;
mod hostile;
mod killed;
mod listeners;
mod machine;
mod preempt;
mod process;
mod scheduled;
mod shards;
mod streams;
mod unix;
mod visible;
mod waiting;
