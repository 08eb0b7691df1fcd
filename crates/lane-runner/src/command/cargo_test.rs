//! Builds the tests of a Cargo project once, and finds the commands that run some of them.
//!
//! Cargo starts this program as the runner of each test binary. So a test later gets the directory and the variables
//! that `cargo test` would give it, including those of build scripts and of `[env]`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use serde::{Deserialize, Serialize};

use crate::command::job::Step;
use crate::files::lock_file::workspace_root;

/// The hidden subcommand that runs [`describe`].
pub(crate) const DESCRIBE_COMMAND: &str = "describe-tests";

/// Masks for the parts of the harness's output that differ between runs, or when other tests are added.
pub(crate) const HARNESS_MASKS: [&str; 2] =
    [r"\d+ filtered out; finished in [\d.]+s$", r"\(\d+\) (panicked at|has overflowed)"];

/// Builds the tests, and returns a command for each binary that has tests for `name`.
///
/// If `name` is the whole name or the last part of the name of some tests, it selects those. Otherwise it selects all
/// tests whose names contain it.
pub(crate) fn find(name: &str, cargo_args: &[OsString]) -> Result<Vec<Step>, TestError> {
    let binaries = build(cargo_args)?;
    let is_exact =
        |test: &str| test.strip_suffix(name).is_some_and(|path| path.is_empty() || path.ends_with("::"));
    let has_exact = binaries
        .iter()
        .flat_map(|binary| binary.tests.iter().chain(&binary.ignored))
        .any(|test| is_exact(test));
    let is_chosen = |test: &&String| if has_exact { is_exact(test) } else { test.contains(name) };
    let inherited: BTreeMap<OsString, OsString> = env::vars_os().collect();
    let step = |binary: &Binary| {
        let chosen: Vec<OsString> = binary.tests.iter().filter(is_chosen).map(OsString::from).collect();
        // With one thread, the harness prints the tests in the order of their names.
        let options = ["--exact", "--nocapture", "--test-threads=1", "--color=never"].map(OsString::from);
        let is_from_cargo = |(key, value): &&(OsString, OsString)| {
            inherited.get(key) != Some(value) && !SHELL_KEYS.iter().any(|other| key == other)
        };
        (!chosen.is_empty()).then(|| Step {
            words: [binary.program.clone()].into_iter().chain(options).chain(chosen).collect(),
            directory: binary.directory.clone(),
            environment: binary.environment.iter().filter(is_from_cargo).cloned().collect(),
        })
    };
    let steps: Vec<Step> = binaries.iter().filter_map(step).collect();
    if !steps.is_empty() {
        return Ok(steps);
    }
    match binaries.iter().flat_map(|binary| &binary.ignored).find(is_chosen) {
        Some(test) => Err(TestError::Ignored { test: test.clone() }),
        None => Err(TestError::NoMatch {
            name: name.to_owned(),
            count: binaries.iter().map(|binary| binary.tests.len()).sum(),
        }),
    }
}

/// The line that describes a test binary to [`find`]. Cargo has set the directory and the environment of this process.
pub(crate) fn describe(program: &Path) -> Result<String, TestError> {
    // Another harness may ignore `--list` and run its tests, here in the user's files.
    let has_harness = fs::read(program)?
        .windows(HARNESS_MARK.len())
        .any(|bytes| bytes[0] == HARNESS_MARK[0] && bytes == HARNESS_MARK);
    if !has_harness {
        return Ok(String::new());
    }
    let list = |options: &[&str]| -> Result<BTreeSet<String>, TestError> {
        let text = stdout_of(Command::new(program).args(["--list", "--format=terse"]).args(options))?;
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(ToOwned::to_owned).collect())
    };
    let ignored = list(&["--ignored"])?;
    let binary = Binary {
        program: std::path::absolute(program)?.into(),
        directory: env::current_dir()?.into(),
        environment: env::vars_os().collect(),
        tests: &list(&[])? - &ignored,
        ignored,
    };
    Ok(serde_json::to_string(&binary).map_err(io::Error::from)? + "\n")
}

/// A test binary, as Cargo would start it.
#[derive(Debug, Serialize, Deserialize)]
struct Binary {
    program: OsString,
    directory: OsString,
    environment: Vec<(OsString, OsString)>,
    tests: BTreeSet<String>,
    ignored: BTreeSet<String>,
}

fn build(cargo_args: &[OsString]) -> Result<Vec<Binary>, TestError> {
    let cargo = || Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let version = stdout_of(cargo().arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default();
    // A list of strings in JSON is one in TOML too.
    let runner = serde_json::json!([env::current_exe()?.to_string_lossy(), DESCRIBE_COMMAND]);
    let has_any = |options: &[&str]| {
        cargo_args
            .iter()
            .any(|arg| options.iter().any(|option| arg.as_encoded_bytes().starts_with(option.as_bytes())))
    };
    let mut command = cargo();
    command.args(["test", "--quiet", "--config", &format!("target.\"{host}\".runner={runner}")]);
    if !has_any(&["--lib", "--bin", "--test", "--example", "--bench", "--all-targets"]) {
        command.arg("--tests");
    }
    let here = env::current_dir()?;
    if workspace_root(&here) == here && !has_any(&["-p", "--package", "--workspace", "--manifest-path"]) {
        command.arg("--workspace");
    }
    // If Cargo builds for another target, it does not use this runner, and must not run the tests either.
    let text = stdout_of(command.args(cargo_args).args(["--", "--list"]))?;
    Ok(text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Runs a program, whose errors go to the user.
fn stdout_of(command: &mut Command) -> Result<String, TestError> {
    let program =
        Path::new(command.get_program()).file_name().map_or_default(OsStr::to_string_lossy).into_owned();
    match command.stdin(Stdio::null()).stderr(Stdio::inherit()).output() {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(_) => Err(TestError::Failed { program }),
        Err(source) => Err(TestError::Start { program, source }),
    }
}

/// There is no test to run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TestError {
    #[error("cannot run {program}")]
    Start { program: String, source: io::Error },
    #[error("cannot build or list the tests: {program} failed")]
    Failed { program: String },
    #[error("none of the {count} tests matches {name:?}: `cargo test --tests -- --list` shows their names")]
    NoMatch { name: String, count: usize },
    #[error("the test {test} is ignored, and no other test matches: remove its `#[ignore]`")]
    Ignored { test: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Each binary with the standard harness contains this name of a variable.
const HARNESS_MARK: &[u8] = b"RUST_TEST_THREADS";
/// A shell script instead of `cargo` sets these.
const SHELL_KEYS: [&str; 4] = ["PWD", "OLDPWD", "SHLVL", "_"];
