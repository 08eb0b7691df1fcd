//! Checkers of recorded calls: one directory for each kind of system.

pub(crate) mod bank;
pub(crate) mod error;
mod evidence;
pub(crate) mod leases;
pub(crate) mod log;
pub(crate) mod queue;
pub(crate) mod registers;
pub(crate) mod sessions;
pub(crate) mod set;
pub(crate) mod transactions;

use std::fmt;

use self::error::CheckError;
use crate::recording::Recording;

/// Decides whether the calls of clients keep a guarantee.
pub trait Checker {
    /// An operation with its arguments.
    type Operation: Clone + fmt::Debug;
    /// The result of an operation that is done.
    type Outcome: Clone + fmt::Debug;

    /// Returns `Ok` only if the calls keep the guarantee, and enough of them are confirmed to show it.
    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError>;
}
