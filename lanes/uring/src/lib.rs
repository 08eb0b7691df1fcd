//! `uring/*`: a program has the same transcript on the io_uring runtime as on other implementations.

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
mod driver;
#[cfg(target_os = "linux")]
mod echo;
#[cfg(not(target_os = "linux"))]
mod unsupported;
#[cfg(target_os = "linux")]
mod wal_async;

use samestep_replay_traits::Lane;

/// The lanes of every check.
#[cfg(target_os = "linux")]
pub const LANES: &[&dyn Lane] = &[&echo::ECHO, &wal_async::WAL_ASYNC];
/// The lanes of every check.
#[cfg(not(target_os = "linux"))]
pub const LANES: &[&dyn Lane] = &[&unsupported::ECHO, &unsupported::WAL_ASYNC];
