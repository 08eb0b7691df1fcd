//! Each behaviour of the program `samestep-check`.

#[path = "../it/command.rs"]
#[allow(dead_code, reason = "`it` uses the rest")]
mod command;
mod project;

mod binaries;
mod causes;
mod copies;
mod limits;
mod originals;
mod products;
#[cfg(target_os = "linux")]
mod simulated;
mod subjects;
mod written;
