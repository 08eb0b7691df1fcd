//! The log in separate processes: the command, killed processes, and failures of real files.
//!
//! These tests have their own binary, and run one at a time. A new child process briefly inherits the locks of all open
//! logs, so another test could find its log in use.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(feature = "cli")]
mod cli;
mod dirs;
#[cfg(target_os = "linux")]
mod failed_fsync;
mod forks;
mod kills;
mod locks;
#[path = "../support/model.rs"]
#[expect(dead_code, reason = "the tests in memory use more of it")]
mod model;
#[cfg(target_os = "linux")]
mod power;
mod real_faults;
#[path = "../support/mod.rs"]
mod support;

/// Makes the other tests of this binary wait.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}
