//! The decisions of the core. Each is a struct without I/O that knows neither raft-rs's node nor the other structs.

pub(crate) mod batching;
pub(crate) mod election;
pub(crate) mod peers;
pub(crate) mod recovery;
