//! The runner as its users see it: a program with lanes in it, run from a directory with a lock file.

mod browser;
mod command;
mod expected;
mod golden;
mod missing;
mod planted;
#[allow(dead_code, reason = "`check` uses the rest")]
mod project;
mod reports;
mod soak;
mod subjects;
mod unruly;
