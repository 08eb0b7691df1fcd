//! Tests of the public API, on io_uring and on threads.
#![cfg(target_os = "linux")]

mod arena;
mod cancel;
#[cfg(feature = "cli")]
mod cli;
mod coalescing;
mod contract;
mod cross_shard;
mod detach;
mod direct_calls;
mod drops;
mod fairness;
mod files;
mod generated;
mod hung_mount;
mod invalid_input;
mod joins;
mod killed;
mod listeners;
mod machine;
mod observability;
mod panics;
mod process;
mod queued_sends;
mod readers;
mod scheduled;
mod shards;
mod shares;
mod spinning;
mod streams;
mod unix;
mod waiting;
mod wakers;
mod yields;
