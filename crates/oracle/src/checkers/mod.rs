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

/// Decides whether a recording of client calls satisfies a consistency guarantee.
pub trait Checker {
    /// An operation with its arguments.
    type Operation: Clone + fmt::Debug;
    /// The result of a completed operation.
    type Outcome: Clone + fmt::Debug;

    /// Returns `Ok` only if the calls satisfy the guarantee, and enough of them are confirmed to make the
    /// check meaningful.
    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError>;
}
