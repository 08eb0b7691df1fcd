//! The parts of the server that run on any providers: on uring-rt in `main.rs`, and on sim in the tests.
//!
//! Read [`store`] first. It keeps the keys of one shard durable. [`connection`] sends each request of a client to the
//! shard that owns its key, and [`resp`] is the protocol of Redis.

pub mod connection;
pub mod resp;
pub mod store;

/// Any error. It can be sent to another shard.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
