//! Connections between nodes, and from watchers. docs/replica-format.md has the protocol.

pub(crate) mod channel;
pub(crate) mod dialer;
mod handshake;
pub(crate) mod protocol;
pub(crate) mod queue;
