//! The runner as its users see it: a program with lanes in it, run from a directory with a lock file.

mod binaries;
mod browser;
mod causes;
mod command;
mod copies;
mod expected;
mod golden;
mod limits;
mod originals;
mod planted;
mod products;
mod project;
mod reports;
#[cfg(all(feature = "check", target_os = "linux"))]
mod simulated;
mod soak;
mod subjects;
mod unruly;
mod written;
