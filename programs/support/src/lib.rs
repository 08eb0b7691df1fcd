//! Shared code of all program tests: seeds, faults, and a client for the line protocol.

mod client;
mod run;
mod workload;

pub use client::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, ask};
pub use run::{SetUp, check, check_alone, check_finds, check_with, guest_support, run};
#[doc(hidden)]
pub use samestep_test_support::require;
pub use workload::{check_store, check_store_finds, check_store_finds_on_ext4, check_workload};
