//! The decisions of a node. Each is a struct without I/O that knows neither raft-rs's node nor the other structs.

pub(crate) mod addresses;
pub(crate) mod batching;
pub(crate) mod clock;
pub(crate) mod election;
pub(crate) mod generations;
pub(crate) mod hashes;
pub(crate) mod peers;
pub(crate) mod recovery;
