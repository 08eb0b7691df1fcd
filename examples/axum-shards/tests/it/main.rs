//! Tests of the program, and of `serve` on both drivers.
#![cfg(target_os = "linux")]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "real clients need threads and clocks"
)]

mod client;
mod frames;
mod gate;
mod options;
mod program;
mod serve;
mod server;
mod tls;
mod websockets;
