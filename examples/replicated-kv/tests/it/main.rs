//! The server on sim, and its executable on Linux.

#[path = "../../../durable-kv/tests/it/client.rs"]
mod client;
mod cluster;
#[path = "../../../durable-kv/tests/it/connections.rs"]
mod connections;
mod executable;
mod requests;
mod simulated;

#[cfg(target_os = "linux")]
use cluster::lone_server;
