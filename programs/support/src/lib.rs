//! Shared code of all program tests: seeds, faults, and a client for the line protocol.

mod client;
mod run;

pub use client::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, ask};
pub use run::{check, check_finds};
