//! The messages between nodes, and the connections that carry them.

pub(super) mod admission;
pub(super) mod authenticator;
pub(super) mod channel;
pub(super) mod cluster_identity;
pub(super) mod hello;
pub(super) mod history;
pub(super) mod identity;
pub(super) mod link;
pub(super) mod transport;
pub(super) mod types;
