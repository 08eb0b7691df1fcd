//! The parts of the server that run on any providers: on uring-rt in `main.rs`, and on sim in the tests.
//!
//! Read [`machine`] first, which is the replicated state. [`operation`] has its encoding, and [`server`] serves the
//! clients.

pub mod machine;
pub mod operation;
pub mod server;
mod subscriptions;

/// A node's address for its peers. The port is 10,000 higher than that for its clients, as in a Redis cluster.
pub fn peer_address(for_clients: &str) -> Result<String, String> {
    let shift = |(host, port): (&str, &str)| {
        Some(format!("{host}:{}", port.parse::<u16>().ok()?.checked_add(10_000)?))
    };
    for_clients
        .rsplit_once(':')
        .and_then(shift)
        .ok_or(format!("{for_clients} is no host with a port below 55536"))
}
