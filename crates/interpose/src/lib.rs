//! Hooks for functions of the C library.
//!
//! Build a table of [`Hooks`], and pass it to [`register`], as in the program below.
//!
#![doc = include_str!("../README.md")]
#![cfg(all(target_os = "linux", target_pointer_width = "64"))]

mod functions;
mod hooks;

pub use functions::{NewThread, StartRoutine};
pub use hooks::{CLOCK_REALTIME, Hooks, register};
