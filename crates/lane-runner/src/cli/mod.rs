//! The command line: its arguments, and the commands that need more than a line.

pub(crate) mod args;
pub(crate) mod check;
pub(crate) mod command;
mod keep;
mod missing;
pub(crate) mod modes;
pub(crate) mod progress;
pub(crate) mod soak;
pub(crate) mod soak_count;
