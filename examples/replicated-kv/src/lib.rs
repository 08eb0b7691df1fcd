//! The parts of the server that run on any providers: on uring-rt in `main.rs`, and on sim in the tests.
//!
//! Read [`machine`] first, which is the replicated state. [`server`] serves the clients.

pub mod machine;
pub mod server;

/// A node's port for its peers is this much higher than that for its clients, as in a Redis cluster.
pub const PEER_PORT_OFFSET: i32 = 10_000;

/// Adds `offset` to the port of `address`. Returns `None` if there is no such port.
pub fn shift_port(address: &str, offset: i32) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    Some(format!("{host}:{}", u16::try_from(i32::from(port.parse::<u16>().ok()?) + offset).ok()?))
}
