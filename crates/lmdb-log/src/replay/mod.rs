//! Replays a log into a state machine.

pub(crate) mod driver;
pub(crate) mod error;
pub(crate) mod observer;
pub(crate) mod options;
pub(crate) mod report;
pub mod snapshot;
pub(crate) mod state_machine;
