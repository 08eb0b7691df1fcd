//! Rows with WebSockets: one axum `Router` that echoes messages, served by our `serve` and by `axum::serve`.

pub(crate) mod client;
#[cfg(feature = "peers")]
pub(crate) mod server;

/// The route that upgrades a connection.
const ECHO_PATH: &str = "/echo";
/// The client requests this route after the last upgrade. It starts the clock.
const START_PATH: &str = "/start";
/// The client requests this route after the last echo. It stops the clock and the server.
const STOP_PATH: &str = "/stop";
