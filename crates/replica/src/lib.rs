//! A replicated state machine with watches.
//!
//! | Entry point | Purpose |
//! |---|---|
//! | [`Machine`] | your state: `apply`, `snapshot` and `restore` |
//! | [`Options`] | a node's id, its addresses and the cluster's secret |
//! | [`Replica`] | one node, for the tasks of its thread: `propose`, `read`, `follow`, `backup`, and membership changes |
//! | [`Handle`] | the same calls for any thread, such as the handlers of axum |
//! | [`Watch`] | a durable subscription to a topic, from any process and across its restarts |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// Values that all modules share.
mod entropy;
mod error;
mod follow;
mod intake;
mod machine;
mod members;
mod metrics;
mod options;
mod records;

/// The decisions of the core, such as batching and recovery.
mod mechanisms;

/// Raft, the replicated state and the calls in flight, without I/O.
mod consensus;

/// The files of a node.
mod disk;

/// Encrypted connections.
mod net;

/// The tasks that connect the core to the disk and the network.
mod node;

/// The types that a program calls.
mod api;

pub use api::handle::Handle;
pub use api::replica::Replica;
pub use api::watch::Watch;
pub use error::{CallError, Error, WatchError};
pub use follow::{Event, Follower};
pub use machine::{Events, Machine};
pub use members::Member;
pub use metrics::{Metrics, Progress};
pub use options::Options;

/// The parts of a node, for the tests of this repository.
#[doc(hidden)]
pub mod sans_io {
    pub use crate::consensus::Core;
    pub use crate::consensus::invariants::Invariants;
    pub use crate::consensus::state::{Header, Image, State};
    pub use crate::disk::Directory;
    pub use crate::members::Members;
}
