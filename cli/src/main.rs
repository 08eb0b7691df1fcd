//! `samestep`: finds and replays bugs of one command, of a flaky test, or of the system in a Compose file.
//!
//! samestep-compose and samestep-sim do the search. This crate parses arguments, and reports the verdict.

#![forbid(unsafe_code)]

mod args;
mod crash;
mod ending;
mod files;
mod flaky;
mod merge;
mod recheck;
mod replay;
mod report;
mod search;
mod signals;
mod subject;
mod terminal;
mod up;
mod variables;

use std::error::Error;
use std::process::ExitCode;

use clap::Parser;

use crate::args::{Cli, ReplayArgs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    if let Some(code) = samestep_lane_runner::check_subcommand() {
        return code;
    }
    report_refused_threads();
    let result = match Cli::try_parse().unwrap_or_else(|error| args::with_upgrade_step(error).exit()) {
        Cli::Test(args) => search::run(&args),
        Cli::Up(args) => up::run(&args),
        Cli::Crash(args) => crash::run(&args),
        Cli::Flaky(args) => flaky::run(&args),
        Cli::RecordTest { command } => flaky::record_test(&command),
        Cli::Replay(args) if flaky::is_failure(args.failure.as_ref()) => flaky::replay(args),
        Cli::Replay(ReplayArgs { delay: Some(_), .. }) => {
            Err("--delay applies only to a failure of `samestep flaky`: remove it".into())
        }
        Cli::Replay(args) if crash::is_failure(args.failure.as_ref()) => crash::replay(&args),
        Cli::Replay(args) => replay::run(args),
        Cli::Merge(args) => merge::run(&args),
        Cli::Check => unreachable!("lane-runner must take this subcommand"),
    };
    ExitCode::from(result.unwrap_or_else(|error| {
        let causes: Vec<String> = std::iter::successors(Some(&*error), |error| (*error).source())
            .map(ToString::to_string)
            .collect();
        for line in causes.join(": ").lines() {
            // An indented line continues an error with text to copy.
            let prefix = if line.starts_with("  ") { "" } else { "error: " };
            terminal::note(&format!("{prefix}{line}"));
        }
        2
    }))
}

/// The standard library panics if the host refuses a thread. That is no verdict.
fn report_refused_threads() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if info.to_string().contains("failed to spawn thread") {
            terminal::print(
                "INCONCLUSIVE: the host allows no more processes or threads. Raise `ulimit -u` or `pids.max`, or lower --jobs",
            );
            std::process::exit(report::INCONCLUSIVE.into());
        }
        default(info);
    }));
}
