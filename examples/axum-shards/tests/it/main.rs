//! Tests of the program, and of `serve` on both drivers.
#![cfg(target_os = "linux")]
#![expect(clippy::disallowed_methods, reason = "real clients and servers need threads and pauses")]

mod client;
mod frames;
mod gate;
mod options;
mod program;
mod serve;
mod server;
mod tls;
mod websockets;
