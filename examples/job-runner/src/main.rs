//! Runs a command on each file that standard input names, and prints a digest of its output.
#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
mod job;
#[cfg(target_os = "linux")]
mod lines;
#[cfg(target_os = "linux")]
mod runner;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    use std::io::Write;

    match runner::run(clap::Parser::parse()) {
        Ok(code) => code,
        Err(error) => {
            let _may_be_closed = writeln!(std::io::stderr(), "job-runner: {error}");
            std::process::ExitCode::FAILURE
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn main() {
    use std::io::Write;

    let _may_be_closed = writeln!(std::io::stderr(), "job-runner needs Linux");
}
