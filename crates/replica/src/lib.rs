//! A replicated state machine with watches.
//!
//! | Entry point | Purpose |
//! |---|---|
//! | [`Machine`] | your state: `apply`, `snapshot` and `restore` |
//! | [`Replica`] | one node: `propose`, `read`, `watch`, and changes of membership |
//! | [`Options`] | its id, its addresses and the cluster's secret |
//! | [`Watch`] | the events of a topic, in any process |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// Values that all modules share.
mod entropy;
mod error;
mod machine;
mod members;
mod metrics;
mod options;
mod queue;
mod records;

/// Raft, the replicated state and the calls in flight, without I/O.
mod consensus;

/// The files of a node.
mod disk;

/// Authenticated connections.
mod net;

/// The tasks that connect the core to the disk and the network.
mod node;

mod replica;
mod watch;

pub use error::{CallError, Error, WatchError};
pub use machine::{Events, Machine};
pub use members::Member;
pub use metrics::Metrics;
pub use options::Options;
pub use replica::Replica;
pub use watch::Watch;

/// The parts of a node, for the tests of this repository.
#[doc(hidden)]
pub mod sans_io {
    pub use crate::consensus::Core;
    pub use crate::consensus::invariants::Invariants;
    pub use crate::consensus::state::{Header, Image, State};
    pub use crate::disk::Directory;
    pub use crate::members::Members;
}
