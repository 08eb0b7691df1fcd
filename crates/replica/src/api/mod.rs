//! The handles to a node, and the client of a topic.

pub(crate) mod handle;
pub(crate) mod replica;
mod subscriber;
pub(crate) mod watch;
