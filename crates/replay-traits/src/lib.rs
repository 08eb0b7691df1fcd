//! Interfaces for replay and determinism checks.
//!
//! - [`Transcript`] collects each [`Event`] as a canonical line, with a rolling [`Digest`], as the example below shows.
//! - [`Lane`] is a named scenario that turns a [`Seed`] into a transcript, the same in every run.
//! - [`ReplaySource`] lends each [`Record`] of a log from oldest to newest, without copying.
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod contract;
mod event;
mod lane;
mod record;
mod seed;
mod transcript;

pub use event::Event;
pub use lane::{Expectation, Lane, LaneContext, LaneError, Seeding};
pub use record::{Index, Record, ReplaySource};
pub use seed::Seed;
pub use transcript::{Digest, ParseDigestError, Transcript};
