//! Tests of the in-memory world: the contract of the provider traits, and its own guarantees beyond it. Also tests
//! that the contract's suites detect violations.

mod contract;
mod defects;
mod deferred;
mod faults;
mod world;
