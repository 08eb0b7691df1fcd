//! The runner as its users see it: a program with lanes in it, run from a directory with a lock file.

mod browser;
#[allow(dead_code, reason = "`check` uses the rest")]
mod command;
mod expected;
mod golden;
mod missing;
mod planted;
mod reports;
mod soak;
mod unruly;
