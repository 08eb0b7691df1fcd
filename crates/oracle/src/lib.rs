//! Correctness checks for concurrent and replicated systems.
//!
//! | Entry point | Checks |
//! |---|---|
//! | [`History`] | that one object is linearizable, by its [`Specification`] |
//! | [`KvHistory`] | that a key-value store is linearizable |
//! | [`LogAgreement`] | that replicas commit the same entries |
//! | [`ReplicaHashes`] | that replicas have the same state after the same entry |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod clock;
mod history;
mod linearizability;
mod log;
mod replica;
mod search;
mod specification;

pub use clock::set_clock;
pub use history::{Call, CallId, History, KvHistory, OpenCall};
pub use linearizability::{Explanation, Verdict};
pub use log::{LogAgreement, LogDisagreement};
pub use replica::{ReplicaDivergence, ReplicaHashes, state_hash};
pub use specification::{Register, RegisterOperation, RegisterOutcome, Specification};

#[cfg(test)]
mod tests;
