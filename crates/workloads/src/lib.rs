//! Workloads that generate the calls to a system, record them and check them.
//!
//! | Entry point | Purpose |
//! |---|---|
//! | [`Workload`] | adds the clients and the check to a test |
//! | [`Client`] | the adapter to a blocking client library, or to an embedded store |
//! | [`AsyncClient`] | the adapter for a client that is a task of the simulator |
//! | [`Watcher`] | the adapter to a stream of all writes |
//! | [`Checker`] | judges the history that clients in any language record |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// From the bottom up.
mod client;
mod connector;
mod generators;
mod history;

mod driver;
mod guest;

mod workload;

pub use client::{AsyncClient, Client, Fallible, Watcher, refused};
pub use driver::padded;
pub use generators::Model;
pub use history::{Checker, ParseCheckerError};
/// The checkers, with their operations and outcomes.
#[doc(no_inline)]
pub use samestep_oracle as oracle;
pub use workload::Workload;
