//! Builds the lanes in other ways than this program: with a sanitizer, with other settings, or at other commits. A lane
//! binary does this by itself, so every project that has one can use it.
#![expect(clippy::disallowed_methods, reason = "drivers: they find programs through the environment")]

pub(crate) mod alias;
pub(crate) mod bisect;
pub(crate) mod builds;
pub(crate) mod debug;
pub(crate) mod project;
mod rustflags;
pub(crate) mod sanitizer;

use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitCode, ExitStatus};

/// Arguments and settings for lanes that are built in another way.
#[derive(Clone, Debug)]
pub(crate) struct Forwarded {
    /// The arguments of this process, without the one that chose the build.
    pub(crate) args: Vec<OsString>,
    /// Whether the number of iterations is not set.
    pub(crate) wants_iterations: bool,
    /// Whether the timeout is not set.
    pub(crate) wants_timeout: bool,
    /// The command that users type for this process.
    pub(crate) command: String,
}

impl Forwarded {
    /// Runs the command with the arguments, and with these defaults for values that are not set.
    fn run(&self, command: &mut Command, iterations: &str, timeout_seconds: &str) -> io::Result<ExitCode> {
        command.args(&self.args).env(COMMAND_KEY, &self.command);
        if self.wants_iterations {
            command.args(["--iterations", iterations]);
        }
        if self.wants_timeout {
            command.args(["--timeout", timeout_seconds]);
        }
        status(command).map(exit_code)
    }
}

/// Runs a program to its end.
fn status(command: &mut Command) -> io::Result<ExitStatus> {
    command.status().map_err(|error| cannot_run(command, &error))
}

fn cannot_run(command: &Command, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot run {}: {error}", command.get_program().display()))
}

/// The exit code of a process; 1 if a signal ended it.
fn exit_code(status: ExitStatus) -> ExitCode {
    ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

/// The variable with the command that reports print to reproduce a run.
pub(crate) const COMMAND_KEY: &str = "SAMESTEP_COMMAND";
