//! Runs a program, and passes on its exit code.

use std::error::Error;
use std::process::{Command, ExitCode, ExitStatus};

/// Runs a program to its end.
pub(crate) fn status(command: &mut Command) -> Result<ExitStatus, Box<dyn Error>> {
    let program = command.get_program().to_owned();
    command.status().map_err(|error| format!("cannot run {}: {error}", program.display()).into())
}

/// The exit code of a process; 1 if a signal ended it.
pub(crate) fn exit_code(status: ExitStatus) -> ExitCode {
    ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}
