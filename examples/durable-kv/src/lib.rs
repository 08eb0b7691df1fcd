//! The parts of the server that run on any providers: on uring-rt in `main.rs`, and on sim in the tests.
//!
//! Read [`store`] first. It keeps the keys of one shard durable. [`router`] sends each request of a client to the
//! shard that owns its key. [`clients`], [`connection`] and [`resp`] fit any server for Redis clients, and the example
//! replicated-kv uses them too.

pub mod clients;
pub mod connection;
pub mod resp;
pub mod router;
pub mod store;

/// Any error. It can be sent to another shard.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
