//! The log for multi-threaded runtimes and for Raft libraries.

#[cfg(feature = "openraft")]
pub(crate) mod openraft;
#[cfg(feature = "raft-rs")]
pub(crate) mod raft_rs;
pub(crate) mod send_follower;
pub(crate) mod send_wal;
mod worker;
