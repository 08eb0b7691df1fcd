//! The messages between nodes, and the connections that carry them.

pub(super) mod channel;
pub(super) mod history;
pub(super) mod lineage;
pub(super) mod link;
pub(super) mod transport;
pub(super) mod types;
