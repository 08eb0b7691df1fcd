//! The checks that a change must pass. `.ci/run` starts this task.
//!
//! `rows` has the table of checks, `changes` finds the reach of a change, `queues` runs the rows side by side, and
//! `execute` runs one of them.

mod changes;
mod cpu_time;
mod execute;
mod packages;
mod queues;
mod row;
mod rows;
mod tools;

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::ci::changes::{Changes, Include};
pub(crate) use crate::ci::execute::{RowArgs, TestArgs, run_row, run_test};
use crate::ci::packages::Package;
use crate::ci::row::{Job, Mode, Row, is_global};
use crate::ci::rows::ROWS;
use crate::workspace::{print_line, root};

/// Arguments of `ci`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct CiArgs {
    /// Run only the rows that the changes since this commit can affect. Uncommitted and untracked files count
    #[arg(long, value_name = "REV")]
    since: Option<String>,
    /// Run only the quick tier: the rows that find the most for their time
    #[arg(long)]
    quick: bool,
    /// Run only this row. May be repeated
    #[arg(long, value_name = "ROW", value_parser = row_names(), hide_possible_values = true)]
    only: Vec<String>,
    /// Leave out this row, because another job runs it. May be repeated
    #[arg(long, value_name = "ROW", value_parser = row_names(), hide_possible_values = true)]
    except: Vec<String>,
    /// Print the chosen rows with their commands, and run nothing
    #[arg(long)]
    list: bool,
}

/// Runs the chosen rows, and names the others.
pub(crate) fn run(args: &CiArgs) -> Result<ExitCode, Box<dyn Error>> {
    let root = root().canonicalize()?;
    let mode = Mode::from_environment()?;
    if args.quick && mode == Mode::Long {
        return Err("the long mode has no quick tier: unset SAMESTEP_LONG, or leave out --quick".into());
    }
    let packages = packages::read(&root)?;
    let reads = changes::reads(&root)?;
    let changes = args.since.as_ref().map(|rev| Changes::since(rev, &root, &reads, &packages)).transpose()?;
    let mut jobs = Vec::new();
    let mut left_out: Vec<(&str, Vec<&str>)> = Vec::new();
    for row in ROWS {
        match choose(row, args, mode, &packages, changes.as_ref()) {
            Ok(job) => jobs.push(job),
            Err(reason) => match left_out.iter_mut().find(|(known, _)| *known == reason) {
                Some((_, names)) => names.push(row.name),
                None => left_out.push((reason, vec![row.name])),
            },
        }
    }
    let mut notes: Vec<String> =
        left_out.iter().map(|(reason, names)| format!("{reason}: {}", names.join(", "))).collect();
    let files = changes.iter().flat_map(|changes| &changes.files);
    for file in files.filter(|file| root.join(file).exists() && !belongs_to_a_row(file, &reads, &packages)) {
        notes.push(format!(
            "no row checks {}: add it to one, if you commit it",
            file.to_string_lossy().escape_debug()
        ));
    }
    if args.list {
        jobs.iter().try_for_each(print_line)?;
        notes.iter().try_for_each(print_line)?;
        return Ok(ExitCode::SUCCESS);
    }
    if jobs.is_empty() {
        return Err("the options leave no row to run: add --list to see why".into());
    }
    queues::run(&jobs, &notes)
}

/// The job for `row`, or the reason to leave it out.
fn choose(
    row: &'static Row,
    args: &CiArgs,
    mode: Mode,
    packages: &[Package],
    changes: Option<&Changes>,
) -> Result<Job, &'static str> {
    let is_in = |names: &[String]| names.iter().any(|name| name == row.name);
    if is_in(&args.except) || !args.only.is_empty() && !is_in(&args.only) {
        return Err("left out on request");
    }
    match row.only_in {
        Some(Mode::Long) if mode == Mode::Default => Err("only with SAMESTEP_LONG=1"),
        Some(Mode::Default) if mode == Mode::Long => Err("part of other rows in the long mode"),
        _ if args.quick && !row.is_quick => Err("not in the quick tier"),
        _ => row.job(packages, changes).ok_or("not affected by the changes"),
    }
}

/// Whether a row checks `file`. Rows that run always count only if they name it.
fn belongs_to_a_row(file: &Path, reads: &[Include], packages: &[Package]) -> bool {
    let has_package = |package: &Package| {
        let is_its_file =
            file.starts_with(&package.dir) || file == package.workspace.dir().join("Cargo.lock");
        is_its_file && ROWS.iter().any(|row| !row.runs_always && (row.packages)(package))
    };
    let is_read = reads.iter().any(|read| file.starts_with(&read.path));
    is_global(file)
        || is_read
        || ROWS.iter().any(|row| row.has_file(file))
        || packages.iter().any(has_package)
}

fn row_names() -> PossibleValuesParser {
    PossibleValuesParser::new(ROWS.iter().map(|row| row.name))
}

const AFTER_HELP: &str = "\
Examples:
  .ci/run                        run all rows
  .ci/run --quick                run the quick tier
  .ci/run --since main           check a branch
  .ci/run --since HEAD --list    show the rows that the uncommitted changes need
  .ci/run --only clippy          repeat one row

Environment:
  SAMESTEP_LONG=1         run all cases of tests and lanes, all programs, the fuzzers and the benchmarks
  SAMESTEP_REQUIRE=all    count a skipped row or test as failed

Exit codes: 0 all rows passed or were skipped, 1 a row failed, 2 the checks could not run";

#[cfg(test)]
mod tests;
