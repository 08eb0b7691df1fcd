//! Durable publish and subscribe, embedded in a tokio program or replicated by Raft.
//!
//! Start with [`Outbox::open`], [`Outbox::publish`] and [`Topic::subscribe`], which returns a [`Subscription`].
//! [`Outbox::open_with`] takes [`Options`].
//!
//! # Overview
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// From the bottom up: each module uses those above it.

mod command;
mod error;
mod event;
mod metrics;

/// The backlog with its files, on a thread of its own.
mod store;

#[cfg(feature = "openraft")]
mod cluster;

mod options;

/// `Outbox`, `Topic` and `Subscription`.
mod handle;

#[cfg(feature = "http")]
mod http;

#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;

#[cfg(feature = "openraft")]
pub use cluster::options::Cluster;
pub use error::Error;
pub use event::Event;
pub use handle::Outbox;
pub use handle::restore::Restored;
pub use handle::subscription::Subscription;
pub use handle::topic::Topic;
pub use metrics::{FollowerMetrics, MemberMetrics, Metrics, SubscriberMetrics, TopicMetrics};
pub use options::Options;
pub use samestep_emission::backlog::{Published, Refusal, Token};
pub use samestep_emission::{Origin, ProducerId};
