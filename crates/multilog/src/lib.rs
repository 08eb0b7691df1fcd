//! Thousands of logs in one write-ahead log, with one fsync for all of them.
//!
//! | Entry point | Use |
//! |---|---|
//! | [`MultiLog`] | blocking calls from any number of threads, and `Send` futures for writes |
//! | [`LocalMultiLog`] | async calls from the tasks of one thread, on uring-rt or in the simulator |
//! | [`Batch`] | changes of several logs, which take effect together |
//!
// The first definition of a link applies, so this replaces the README's link to a file.
//! [multilog-format-page]: specification
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// Values that all modules share.
mod batch;
mod error;
mod location;

/// Bytes on disk.
mod format;

/// The state machines: the table of logs, the group commit, the policy of rewrites, and the recovery.
mod state;

/// Performs the I/O of the state machines on any log.
mod driver;

mod blocking;
mod local;

#[cfg(any(feature = "openraft", feature = "raft-rs"))]
mod stores;

pub use batch::Batch;
pub use blocking::MultiLog;
pub use error::Error;
pub use local::LocalMultiLog;
pub use samestep_wal::{Entry, Index, LogId, NewRecord, Options, StateRecord};
pub use state::Usage;
#[cfg(feature = "raft-rs")]
pub use stores::LocalLog;
#[cfg(any(feature = "openraft", feature = "raft-rs"))]
pub use stores::Log;

#[doc = include_str!("../docs/multilog-format.md")]
pub mod specification {}
