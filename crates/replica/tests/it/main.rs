//! Clusters in memory, on a simulated clock. examples/replicated-kv has the searches under faults.
#![expect(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod calls;
mod cluster;
mod copies;
mod follows;
mod golden;
mod handles;
mod machines;
mod members;
mod operations;
mod restores;
mod snapshots;
mod upgrades;
mod watches;
