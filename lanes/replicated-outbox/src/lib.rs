//! An outbox on a cluster of Raft nodes, with samestep-wal as their log.
//!
//! - [`node`] is one replica, without a clock, a network or tasks.
//! - [`service`] puts nodes and a client on a network. It is generic over `Providers`.
//! - [`runtime`] runs the service on tokio and on uring-rt.
//!
//! The program `replicated-outbox` and the lanes `emission/raft-*` use this library.
//!
//! # Limits
//!
//! The service has no TLS, no discovery and no change of membership.

#![forbid(unsafe_code)]

pub mod node;
pub mod runtime;
pub mod service;
