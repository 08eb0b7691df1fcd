//! Runs one row. Each row has a process of its own, so that its CPU time can be counted.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a command: it times real processes"
)]

use std::collections::BTreeSet;
use std::error::Error;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;
use std::{env, fs};

use clap::Args;

use crate::ci::row::{Filter, Mode, Row};
use crate::ci::rows::ROWS;
use crate::ci::{cpu_time, tools};
use crate::lanes::{owner, package};
use crate::workspace::{print_line, remove_cargo_variables, root};

/// Arguments of the process of a row.
#[derive(Debug, Args)]
pub(crate) struct RowArgs {
    name: String,
    /// The packages whose tests or lanes run, separated by commas, unless all do
    #[arg(long)]
    tested: Option<String>,
}

/// Arguments of the runner that Cargo starts instead of a test binary.
#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// The packages whose tests run, separated by commas
    tested: String,
    /// The test binary and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Installs the tools of a row and runs its commands. Its last line has the times.
pub(crate) fn run_row(args: &RowArgs) -> Result<ExitCode, Box<dyn Error>> {
    let row = ROWS.iter().find(|row| row.name == args.name).ok_or("there is no such row")?;
    let root = root();
    let started = Instant::now();
    let path = tools::path(&root, row.needs.iter().chain(row.wants))?;
    let lock = log_dir().join("install.lock");
    for tool in row.needs {
        if !tool.provide(&root, &path, &lock)? {
            print_line(format_args!("SKIPPED {} needs {}: {}", row.name, tool.name, tool.advice))?;
            let is_required = env::var_os("SAMESTEP_REQUIRE").is_some_and(|value| value == "all");
            return Ok(if is_required { ExitCode::FAILURE } else { ExitCode::from(SKIPPED) });
        }
    }
    for tool in row.wants {
        if !tool.provide(&root, &path, &lock)? {
            print_line(format_args!("cannot install {}: {}", tool.name, tool.advice))?;
        }
    }
    let dir = row.workspace.map_or_else(|| root.clone(), |workspace| root.join(workspace.dir()));
    let mut has_passed = true;
    for words in commands(row, args.tested.as_deref())? {
        let mut command = command(&words, &dir);
        let ran = cpu_time::run(command.env("PATH", &path).envs(test_data(&root)));
        if !ran.map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))? {
            has_passed = false;
            break;
        }
    }
    let (wall, cpu) = (started.elapsed().as_secs(), cpu_time::seconds());
    print_line(format_args!("-- {:<24} {wall:>5} s {cpu:>5} CPU s", row.name))?;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The words of each command of `row`, for the packages in `tested` or else for all.
fn commands(row: &Row, tested: Option<&str>) -> Result<Vec<Vec<String>>, Box<dyn Error>> {
    let lines = row.commands.iter();
    Ok(match (row.filter, tested) {
        (Filter::Tests, Some(tested)) => {
            let runner = runner(tested)?;
            lines.flat_map(|line| expand(line, Some(&runner))).collect()
        }
        (Filter::Lanes, Some(tested)) => {
            let lock = fs::read_to_string(root().join("determinism.lock"))?;
            let mode = Mode::from_environment()?;
            lines.flat_map(|line| expand(&with_lanes(line, mode, tested, &lock), None)).collect()
        }
        (Filter::None, _) | (_, None) => lines.flat_map(|line| expand(line, None)).collect(),
    })
}

/// Adds the options to `line` that choose the lanes of the packages in `tested`, and those that only the whole binary has.
pub(super) fn with_lanes(line: &str, mode: Mode, tested: &str, lock: &str) -> String {
    let is_tested = |owner: &str| tested.split(',').any(|name| name == package(owner));
    let names = lock.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split(' ').next());
    let filters: BTreeSet<&str> = names
        .filter_map(|name| {
            // A prefix also selects a new lane, which the lock file lacks.
            let prefix = &name[..=name.find('/')?];
            if owner(prefix).is_none_or(is_tested) {
                Some(prefix)
            } else {
                owner(name).is_none().then_some(name)
            }
        })
        .collect();
    let is_long = mode == Mode::Long || line.contains("SAMESTEP_LONG=1");
    let start = if is_long { line.to_owned() } else { format!("{line} --short") };
    filters.iter().fold(start, |line, filter| format!("{line} --lane={filter}"))
}

/// Becomes the test binary if its package is among the tested ones.
pub(crate) fn run_test(args: &TestArgs) -> Result<ExitCode, Box<dyn Error>> {
    let package = env::var("CARGO_PKG_NAME").map_err(|_| "only Cargo may start this task")?;
    if !args.tested.split(',').any(|name| name == package) {
        return Ok(ExitCode::SUCCESS);
    }
    Err(Command::new(&args.command[0]).args(&args.command[1..]).exec().into())
}

/// The option that makes Cargo start each test binary through [`run_test`]. It changes no build.
fn runner(tested: &str) -> Result<String, Box<dyn Error>> {
    let program = env::current_exe()?;
    let program = program.to_str().ok_or("the path of the target directory must be UTF-8")?;
    let words = toml_edit::Array::from_iter([program, "ci-test", tested, "--"]);
    Ok(format!("--config=target.'cfg(all())'.runner={words}"))
}

/// The words of the commands for `line`. With a `runner`, `line` must be a `cargo test`.
pub(super) fn expand(line: &str, runner: Option<&str>) -> Vec<Vec<String>> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let with = |options: &[&str]| {
        let (before, after) =
            words.split_at(words.iter().position(|word| *word == "--").unwrap_or(words.len()));
        [before, options, after].concat().into_iter().map(ToOwned::to_owned).collect()
    };
    match runner {
        None => vec![with(&[])],
        Some(runner) if words.iter().any(|word| ["--lib", "--test"].contains(word)) => vec![with(&[runner])],
        // Some tests run examples, which only the first command builds. A runner would put all doctests in one process.
        Some(runner) => vec![with(&["--no-run"]), with(&["--tests", runner]), with(&["--doc"])],
    }
}

fn command(words: &[String], dir: &Path) -> Command {
    let variables: Vec<(&str, &str)> = words.iter().map_while(|word| word.split_once('=')).collect();
    let (program, args) = words[variables.len()..].split_first().expect("a command must have a program");
    let mut command =
        if program.contains('/') { Command::new(dir.join(program)) } else { Command::new(program) };
    remove_cargo_variables(&mut command);
    command.args(args).envs(variables).current_dir(dir);
    command
}

/// The variables for test data that the repository cannot have, if it lies beside the checkout or one level below.
fn test_data(root: &Path) -> impl Iterator<Item = (&'static str, PathBuf)> {
    let beside = root.parent().unwrap_or(root).to_owned();
    let mut dirs: Vec<PathBuf> =
        fs::read_dir(&beside).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    dirs.sort();
    dirs.insert(0, beside);
    TEST_DATA.into_iter().filter(|(key, _)| env::var_os(key).is_none()).filter_map(move |(key, file)| {
        let file = dirs.iter().map(|dir| dir.join(file)).find(|file| file.is_file())?;
        Some((key, file.parent()?.to_owned()))
    })
}

/// The directory of the output of each row.
pub(super) fn log_dir() -> PathBuf {
    root().join("target/ci")
}

/// The exit code of a row that lacks a tool.
pub(super) const SKIPPED: u8 = 77;

/// Piers that Vere wrote are too large, and histories with known verdicts are under other licences.
const TEST_DATA: [(&str, &str); 2] =
    [("SAMESTEP_PIERS", "piers/piers.json"), ("SAMESTEP_HISTORIES", "histories/verdicts.tsv")];
