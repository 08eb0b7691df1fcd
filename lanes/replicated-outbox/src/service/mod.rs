//! Nodes, a client, and the messages between them, generic over `Providers`. They run on real sockets and files, and
//! in simulated worlds.

pub mod addresses;
pub mod client;
mod link;
mod oracle;
pub mod script;
pub mod server;
pub mod simulation;
pub mod stage;
#[cfg(test)]
mod tests;
mod wire;

use std::error::Error;

/// The result of code that may fail in many ways. The error is a message.
pub type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;
