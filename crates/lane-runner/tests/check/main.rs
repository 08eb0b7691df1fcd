//! Each behaviour of the program `samestep-check`. `it::subjects` has a sample that runs by default.

#[path = "../it/command.rs"]
#[allow(dead_code, reason = "`it` uses the rest")]
mod command;
#[path = "../it/project.rs"]
mod project;

mod binaries;
mod causes;
mod copies;
mod limits;
mod originals;
mod products;
#[cfg(target_os = "linux")]
mod simulated;
mod written;
