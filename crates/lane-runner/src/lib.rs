//! Runs determinism lanes many times in fresh processes and compares their transcripts. The processes differ in
//! everything that must not change a transcript, such as time zone and address layout.
//!
//! | Task | Entry point |
//! |---|---|
//! | Check a list of lanes | [`main`], or [`main_with_long`] if some are slow |
//! | Make a lane of any command | [`CommandLane`] |
//! | Check one command or test, without any code | the program `samestep-check` |
//!
//! A [`Lane`] is a scenario that turns a seed into a transcript. A lane binary is a list of them:
//!
//! ```no_run
//! use std::process::ExitCode;
//!
//! use samestep_replay_traits::{Event, Lane, LaneContext, LaneError, Transcript};
//!
//! struct Sorting;
//!
//! impl Lane for Sorting {
//!     fn name(&self) -> &str {
//!         "demo/sorting"
//!     }
//!
//!     fn about(&self) -> &str {
//!         "sorts seeded numbers"
//!     }
//!
//!     fn run(&self, context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
//!         let mut numbers = ["a", "b", "c"].map(|name| context.seed().fork(name).get());
//!         numbers.sort_unstable();
//!         numbers.iter().for_each(|number| transcript.event(&Event::new("sorted").field("number", number)));
//!         Ok(())
//!     }
//! }
//!
//! fn main() -> ExitCode {
//!     samestep_lane_runner::main(&[&Sorting])
//! }
//! ```
//!
//! The binary starts itself once per run, as a worker. `--help` describes its options.
//!
//! # What differs from run to run
//!
//! The operating system varies these in each process: hash seeds, address layout, process ids and wall time.
//!
//! The runner varies these by the number of the iteration, so that `--variation` can reproduce them:
//!
//! - time zone, locale, umask, and the user name in `USER` and `LOGNAME`;
//! - the file system and the paths of the current, home and temporary directories, also in `PWD` and `XDG_*`;
//! - for commands, the modification times, modes and creation order of the project's files;
//! - contents and holes of the heap;
//! - CPU affinity, and so `available_parallelism`;
//! - the terminal in `COLUMNS`, `LINES`, `TERM` and `NO_COLOR`;
//! - the thread counts that thread pools read from the environment, and further variables.
//!
//! The first two iterations differ in each of these, and a hundred combine each pair of their values. If a machine has
//! only one choice, such as one CPU or no locale but `C`, the report names it in a line `not varied`.
//!
//! # When a check passes
//!
//! Every transcript must equal the first one byte for byte, and have the digest in `determinism.lock`. A lane fails if
//! it writes nothing, or if only some of its runs are skipped.
//!
//! A lane that only the lock file has counts as skipped, unless you pass `--partial`. A whole check or a merge fails if
//! it has no lane except canaries.
//!
//! Lanes that expect [`Expectation::Differ`] are canaries: if their runs agree, the check itself is broken and fails.
//! One canary is built in. It runs in every check, even if you choose lanes. Only `--variation`, which repeats single
//! iterations of a mismatch, runs without it.
//!
//! # Results
//!
//! The check prints one line per lane, the details of each failure and the time per lane, and returns an exit code.
//! `--report` writes the same as an HTML page, JUnit XML, JSON or text. After a mismatch, further runs change one
//! condition at a time, and the report names the cause. The check then bisects over the lane's hash seeds, random
//! numbers, clock reads, variables, CPU counts and directory listings, and reports each call that matters with its file
//! and line. If `samestep` or `samestep-check` is in `PATH`, runs on simulated nodes also give two commands that
//! reproduce the mismatch exactly.
//!
//! - `--shard i/n` runs a part of the iterations on one of n machines. `merge` then gives the verdicts of the whole
//!   check.
//! - `soak` draws new seeds for lanes with [`Seeding::Random`].
//! - `--worker` starts another program as worker: another build of the same lanes, possibly in an emulator.
//!
//! `--race`, `--asan` and `--builds` build the lanes with other settings, and `bisect` builds them at other commits.
//! They need the workspace that the program was built in. They look for it in the current directory, and in the one
//! whose `cargo run` started the program.
//!
//! # Features
//!
//! `check` builds the program `samestep-check`, which contains the simulator. A lane binary does not need it.
//!
//! # Limits
//!
//! - While the runs of a lane agree, it does not shift the clock. The first and the last run start more than a second
//!   apart, so the check catches wall times in whole seconds. Different time zones catch local dates. A value that
//!   changes once a day in UTC passes one check; `determinism.lock` catches it on the next day.
//! - The host name, the user id and the number of installed CPUs also vary only in simulated runs. `samestep-check`
//!   makes those for each command and test.
//! - It varies CPUs on Linux only. It does not build on Windows.
//! - It tries only a few thread schedules. To find a race that shows once in a million runs, use a simulator's search.
//! - It does not vary the order of inherited environment variables: the standard library sorts them.
//!
//! [`Lane`]: samestep_replay_traits::Lane
//! [`Expectation::Differ`]: samestep_replay_traits::Expectation::Differ
//! [`Seeding::Random`]: samestep_replay_traits::Seeding::Random

#![forbid(unsafe_code)]

// From the bottom up: each module uses those above it.

mod as_text;
mod stdout;

/// The lanes of a binary, and the canary that is built in.
mod canary;
mod suite;

/// `determinism.lock` and `determinism.seeds`.
mod files;

/// The runs to make, and the variation of each.
mod plan;

/// The verdict on the runs of a lane.
mod verdict;

/// Worker processes.
mod run;

/// Commands and tests as lanes.
mod command;

/// Results as data: the JSON report, and the merge of several.
mod record;

/// Results as text, HTML, JSON and JUnit XML.
mod report;

/// Builds of the lanes with other settings, or at other commits.
mod build;

/// The commands.
mod cli;

// The simulated runs of `samestep-check`, for a program that embeds it.
#[cfg(all(feature = "__program", target_os = "linux"))]
extern crate self as samestep_lane_runner;
#[cfg(all(feature = "__program", target_os = "linux"))]
#[path = "bin/samestep-check/node/mod.rs"]
mod node;

use std::error::Error;
use std::process::ExitCode;

use clap::Parser as _;
use samestep_replay_traits::Lane;

use crate::cli::args::{Cli, Command, RunArgs, Task};
pub use crate::command::CommandLane;
#[doc(hidden)]
pub use crate::report::junit;
#[doc(hidden)]
pub use crate::run::simulator::NodeRequest;
use crate::stdout::escape_controls;
use crate::suite::Suite;

/// Runs a lane binary: reads the command line, runs the lanes and reports the results.
///
/// Call this function first in `main`, before any other thread exists. The binary also starts itself as a worker, once
/// per run. A worker limits itself to some of the CPUs, and threads that already exist would keep all of them.
///
/// The exit code is 0 if the check [passed](crate#when-a-check-passes), 1 if it failed, and 2 if it could not run as
/// requested.
pub fn main(lanes: &[&dyn Lane]) -> ExitCode {
    main_with_long(lanes, &[])
}

/// Does the same as [`main`], with further lanes that take too long to run in every check.
///
/// A check runs `long_lanes` only if you choose them with `--lane` or set `SAMESTEP_LONG=1`, for example in a nightly
/// job. For each long lane, `lanes` should have a short one that does a sample of the same work. `soak` draws seeds for
/// lanes of both lists.
pub fn main_with_long(lanes: &[&dyn Lane], long_lanes: &[&dyn Lane]) -> ExitCode {
    let cli = Cli::parse();
    exit_code(dispatch(lanes, long_lanes, &cli))
}

/// The `main` function of `samestep-check`.
#[doc(hidden)]
pub fn check_main() -> ExitCode {
    let code = exit_code(cli::command::main());
    run::interrupt::raise_caught();
    code
}

/// Runs `samestep-check` if the first argument is `check`, or one with which that program starts itself.
#[cfg(feature = "__program")]
#[doc(hidden)]
pub fn check_subcommand() -> Option<ExitCode> {
    if let Some((request, words)) = NodeRequest::parse(std::env::args_os().skip(1)) {
        #[cfg(target_os = "linux")]
        return Some(request.answer(node::run(&request, &words)));
        #[cfg(not(target_os = "linux"))]
        return Some(request.answer(Err(format!("{}: {words:?} needs Linux", NodeRequest::NO_SIMULATOR))));
    }
    cli::command::is_addressed().then(check_main)
}

fn exit_code(result: Result<ExitCode, Box<dyn Error>>) -> ExitCode {
    result.unwrap_or_else(|error| {
        let mut message = format!("error: {error}");
        let mut source = error.source();
        while let Some(cause) = source {
            message = format!("{message}: {cause}");
            source = cause.source();
        }
        eprintln!("{}", escape_controls(&message));
        ExitCode::from(2)
    })
}

fn dispatch(lanes: &[&dyn Lane], long_lanes: &[&dyn Lane], cli: &Cli) -> Result<ExitCode, Box<dyn Error>> {
    let suite = Suite::with_long(lanes, long_lanes)?;
    match &cli.command {
        None => check(&suite, &cli.run),
        Some(Command::Determinism(cli)) => match &cli.task {
            None => check(&suite, &cli.run),
            Some(task) => do_task(&suite, task),
        },
        Some(Command::Task(task)) => do_task(&suite, task),
        Some(Command::Worker(args)) => {
            run::worker::run(suite.find(&args.lane)?, args.seed, args.variation, &args.overrides, &args.dir)?;
            Ok(ExitCode::SUCCESS)
        }
        Some(Command::ProbeMounts) => Ok(command::guard::probe_mounts().map(|()| ExitCode::SUCCESS)?),
        Some(Command::Reaper) => {
            run::reaper::reap(std::io::stdin().lock());
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn check(suite: &Suite<'_>, args: &RunArgs) -> Result<ExitCode, Box<dyn Error>> {
    if let Some(mode) = args.build.mode() {
        // The builds take minutes, and would all end with this error.
        suite.select(&args.lanes)?;
        return cli::modes::run(mode, args);
    }
    let outcome = if args.list { cli::check::list(suite, args) } else { cli::check::check(suite, args) };
    outcome.map(ExitCode::from)
}

fn do_task(suite: &Suite<'_>, task: &Task) -> Result<ExitCode, Box<dyn Error>> {
    let outcome = match task {
        Task::Show(args) => cli::check::show(suite, args),
        Task::Merge(args) => cli::check::merge(args),
        Task::Soak(args) => cli::soak::soak(suite, args),
        Task::Bisect(args) => return cli::modes::bisect(args),
    };
    outcome.map(ExitCode::from)
}

/// The program in the README compiles.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
