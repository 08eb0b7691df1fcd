//! Tests of the public behaviour.

mod bank;
mod jepsen;
mod linearizability;
mod log;
mod script;
mod set;
mod transactions;
mod verdicts;
