//! The command `samestep-outbox`: serves an outbox over HTTP, and operates it. Its code is in `samestep_outbox::cli`.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    samestep_outbox::cli::main()
}
