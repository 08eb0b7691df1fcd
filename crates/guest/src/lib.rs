//! Deterministic simulation of Linux programs, at the level of system calls.
//!
//! | Entry point | Purpose |
//! |---|---|
//! | [`Program::new`], [`run`] | run a function of the test binary |
//! | [`Program::executable`] | runs an executable |
//! | [`Container`] | runs commands on the node of an executable |
//! | [`request`], [`Program::on_request`] | let a function ask its test |
//! | [`check_support`] | checks whether this host can run programs |
//!
//! A failed run returns a [`RunError`].
//!
#![doc = include_str!("../README.md")]

mod container;
mod error;
mod jobs;
mod program;
#[doc(hidden)]
pub mod service;
#[cfg_attr(
    not(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    expect(dead_code, reason = "no program starts on this system")
)]
mod settings;

#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
mod linux;
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
use linux as platform;
#[cfg(not(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")))]
#[path = "unsupported.rs"]
mod platform;

pub use container::Container;
pub use error::{RunError, Unsupported, WaitingThread};
pub use platform::check_support;
#[doc(hidden)]
pub use platform::{snapshots, tracks_dirty_pages};
// For samestep-compose, as `service` is.
#[doc(hidden)]
pub use platform::{Debugger, RootFiles};
pub use program::{Program, request, run};
