//! Adapters from the provider traits to tokio, futures, hyper and axum. Each adapter is a Cargo feature.
//!
#![cfg_attr(
    any(feature = "futures-io", feature = "hyper", feature = "tokio-io"),
    doc = "- [`PollStream`] gives a connection the stream traits of tokio, futures or hyper."
)]
#![cfg_attr(feature = "hyper", doc = "- [`HyperExecutor`] and [`HyperTimer`] run hyper's tasks and timers.")]
#![cfg_attr(
    feature = "serve",
    doc = "- [`serve()`] serves an axum `Router`, or any other tower service. [`ServeOptions`] adds TLS and limits."
)]
//!
// The README's program needs the feature, and is a doc test.
#![cfg_attr(feature = "tokio-io", doc = include_str!("../README.md"))]
//!
//! # Limits of this crate
//!
//! The crate cannot turn a stream of tokio, futures or hyper into a
//! [`TcpStream`](samestep_provider_traits::TcpStream).

#![deny(unsafe_code)]

#[cfg(feature = "futures-io")]
mod futures_io;
#[cfg(feature = "hyper")]
mod hyper;
#[cfg(any(feature = "futures-io", feature = "hyper", feature = "tokio-io"))]
#[expect(unsafe_code, reason = "a provider receives into the uninitialised memory of a reader")]
mod lent;
#[cfg(any(feature = "futures-io", feature = "hyper", feature = "tokio-io"))]
mod operation;
#[cfg(feature = "serve")]
mod serve;
#[cfg(any(feature = "futures-io", feature = "hyper", feature = "tokio-io"))]
mod stream;
#[cfg(feature = "tokio-io")]
mod tokio_io;

#[cfg(feature = "hyper")]
pub use hyper::{HyperExecutor, HyperTimer};
#[cfg(feature = "serve")]
pub use serve::{RequestBody, ServeOptions, serve};
#[cfg(any(feature = "futures-io", feature = "hyper", feature = "tokio-io"))]
pub use stream::PollStream;
