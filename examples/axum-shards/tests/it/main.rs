//! Tests of the program, and of `serve` on both drivers.
#![cfg(target_os = "linux")]

mod client;
mod program;
mod serve;
