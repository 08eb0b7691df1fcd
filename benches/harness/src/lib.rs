//! The parts that all benchmarks share.
//!
//! A benchmark runs each measurement in a process of its own, in [`rounds`] of alternating order. The process times its
//! work with a [`Stopwatch`] and prints a [`Sample`]. The parent reduces the samples with [`stats`] and prints a
//! [`table`].

#![forbid(unsafe_code)]

pub mod counters;
mod machine;
mod rng;
pub mod rounds;
mod sample;
pub mod stats;
pub mod table;
pub mod usage;

use std::error::Error;
use std::process::ExitCode;

pub use crate::machine::Machine;
pub use crate::rng::Rng;
pub use crate::sample::{Sample, Stopwatch};

/// Converts the result of a benchmark into its exit code, and prints an error with its causes.
pub fn exit_code<E: Error + ?Sized>(result: Result<(), Box<E>>) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
        eprintln!("  because: {cause}");
    }
    ExitCode::FAILURE
}
