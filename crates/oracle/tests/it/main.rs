//! Tests of the public behaviour.

mod bank;
mod jepsen;
mod leases;
mod linearizability;
mod log;
mod queue;
mod script;
mod sessions;
mod set;
mod transactions;
mod verdicts;
