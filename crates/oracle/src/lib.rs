//! Correctness checks for concurrent and replicated systems.
//!
//! | Entry point | Checks |
//! |---|---|
//! | [`Registers`], [`Set`], [`Log`], [`Transactions`], [`Bank`], [`Queue`], [`Sessions`], [`Leases`] | a [`Recording`] of calls, each as a [`Checker`] |
//! | [`jepsen`] | nothing; it reads and writes a recording as JSON lines |
//! | [`History`] | that one object is linearizable with respect to its [`Specification`] |
//! | [`KvHistory`] | that a key-value store is linearizable |
//! | [`LogAgreement`] | that replicas commit the same entries |
//! | [`ReplicaHashes`] | that replicas have the same state after the same entry |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod checkers;
mod clock;
mod history;
pub mod jepsen;
mod linearizability;
mod log;
mod recording;
mod replica;
mod specification;
mod verdict;

pub use checkers::Checker;
pub use checkers::bank::{Bank, BankOperation, BankOutcome};
pub use checkers::error::{Anomaly, CheckError, Violation};
pub use checkers::leases::{LeaseOperation, LeaseOutcome, Leases};
pub use checkers::log::{Log, LogOperation, LogOutcome};
pub use checkers::queue::{Queue, QueueOperation, QueueOutcome};
pub use checkers::registers::Registers;
pub use checkers::sessions::Sessions;
pub use checkers::set::{Set, SetOperation, SetOutcome};
pub use checkers::transactions::{Isolation, ListOperation, Transactions};
pub use clock::set_clock;
pub use history::{Call, CallId, History, KvHistory, OpenCall};
pub use log::{LogAgreement, LogDisagreement};
pub use recording::{Answer, RecordedCall, Recording};
pub use replica::{ReplicaDivergence, ReplicaHashes, state_hash};
pub use specification::{Register, RegisterOperation, RegisterOutcome, Specification};
pub use verdict::{Explanation, Verdict};

#[cfg(test)]
mod tests;
