// The README's program needs the feature, and is a doc test.
#![cfg_attr(feature = "tokio-io", doc = include_str!("../README.md"))]
#![cfg_attr(
    not(feature = "tokio-io"),
    doc = "Adapts samestep-provider-traits to other async ecosystems. Each adapter is a feature."
)]
//!
//! # Limits of this crate
//!
//! It cannot turn a stream of tokio, futures or hyper into
//! a [`TcpStream`](samestep_provider_traits::TcpStream).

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
pub use serve::serve;
#[cfg(any(feature = "futures-io", feature = "hyper", feature = "tokio-io"))]
pub use stream::PollStream;
