//! `samestep-uring`: shows the kernel features that a runtime uses on this machine, and measures the runtime.
#![forbid(unsafe_code)]

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    samestep_uring_rt::cli::run()
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!("samestep-uring: this command needs Linux, because io_uring exists only there");
    ExitCode::FAILURE
}
