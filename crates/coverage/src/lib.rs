#![doc = include_str!("../README.md")]

// From the bottom up: the formats of a binary, the counts of one run, and those of a search.
#[doc(hidden)]
pub mod llvm;
#[doc(hidden)]
pub mod map;
#[doc(hidden)]
pub mod sink;
mod sys;

#[doc(hidden)]
pub mod run;

mod ranking;
mod summary;
mod totals;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use {
    ranking::{Correlation, Ranking},
    summary::{FunctionCounts, LineCount, Summary},
    totals::{Ending, Totals},
};
