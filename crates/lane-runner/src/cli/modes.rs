//! Runs lanes that are built in other ways than this program, and finds the command that builds it.
#![expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::build::bisect::{self, BisectArgs};
use crate::build::project::{Project, shell_word};
use crate::build::{COMMAND_KEY, Forwarded, builds};
use crate::cli::args::{Mode, RunArgs};

/// Builds the lanes as `mode` requires, and runs them with all other arguments of this process.
pub(crate) fn run(mode: Mode, args: &RunArgs) -> Result<ExitCode, Box<dyn Error>> {
    let (program, project) = find_project()?;
    let project = project.ok_or(NoProject)?;
    let flag = match mode {
        Mode::Sanitized(sanitizer) => sanitizer.flag(),
        Mode::Builds => "--builds",
    };
    let is_mode = |arg: &std::ffi::OsString| ["--race", "--asan", "--builds"].iter().any(|mode| arg == mode);
    let forwarded = Forwarded {
        args: env::args_os().skip(1).filter(|arg| !is_mode(arg)).collect(),
        wants_iterations: args.iterations.is_none()
            && args.variations.is_empty()
            && args.show.is_none()
            && !args.list,
        wants_timeout: args.timeout.is_none(),
        command: format!("{} {flag}", command()),
    };
    match mode {
        Mode::Sanitized(sanitizer) => Ok(sanitizer.run(&project, &forwarded)?),
        Mode::Builds => Ok(builds::run(&project, &program, &forwarded)?),
    }
}

/// Finds the commit that changed a lane's transcript.
pub(crate) fn bisect(args: &BisectArgs) -> Result<ExitCode, Box<dyn Error>> {
    bisect::run(&find_project()?.1.ok_or(NoProject)?, args)
}

/// The command that users type to run these lanes. It builds them first if their source is available.
pub(crate) fn command() -> String {
    if let Ok(command) = env::var(COMMAND_KEY) {
        return command;
    }
    let built = || {
        let (program, project) = find_project().ok()?;
        Some(project?.command(&program, &env::current_dir().ok()?))
    };
    let typed = || Some(shell_word(&env::args_os().next()?));
    built().or_else(typed).unwrap_or_else(|| "lanes".to_owned())
}

/// This program, and its source if that is found.
fn find_project() -> std::io::Result<(PathBuf, Option<Project>)> {
    let program = env::current_exe()?;
    let program = program.canonicalize().unwrap_or(program);
    let project = Project::find(&program, &env::current_dir()?);
    Ok((program, project))
}

/// The source of this program was not found.
#[derive(Debug, thiserror::Error)]
#[error(
    "the source of this program was not found: start the program with `cargo run` in its Cargo workspace"
)]
struct NoProject;
