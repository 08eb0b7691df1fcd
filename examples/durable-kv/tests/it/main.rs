//! The server on sim, and its executable on Linux.

mod client;
mod connections;
mod executable;
mod protocol;
mod simulated;

/// The server that the module `connections` tests.
#[cfg(target_os = "linux")]
fn lone_server(dir: &std::path::Path) -> std::process::Command {
    executable::command(dir, "2")
}
