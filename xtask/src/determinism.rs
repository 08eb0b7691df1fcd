//! Builds and runs the determinism lanes. A lane binary does nearly everything itself. This module adds what only
//! this workspace has: several such binaries, the lanes that are known to use threads, and crates whose tests also
//! run with a sanitizer.

mod binaries;
mod sanitized;

use std::error::Error;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, ExitStatus};

use crate::determinism::binaries::Binary;
use crate::determinism::sanitized::Sanitizer;
use crate::process::{exit_code, status};
use crate::workspace::{cargo, print_line};

/// Runs the lanes with `args` in the caller's directory, and returns their exit code.
pub(crate) fn run(args: &[OsString]) -> Result<ExitCode, Box<dyn Error>> {
    match Sanitized::split(args) {
        Some((sanitized, rest)) if sanitized.scope != Scope::All || !selects_lanes(&rest) => {
            sanitized.run(&rest)
        }
        _ => run_lanes(args),
    }
}

/// Runs new seeds with the `soak` command of the lanes.
pub(crate) fn soak(args: &[OsString]) -> Result<ExitCode, Box<dyn Error>> {
    let mut words = vec![OsString::from("soak")];
    words.extend_from_slice(args);
    // A faster build tries more seeds.
    run_lanes_of(Profile::Release, &words)
}

/// Runs the lanes in the profile of this program and of the tests, so that little is left to build.
fn run_lanes(args: &[OsString]) -> Result<ExitCode, Box<dyn Error>> {
    run_lanes_of(Profile::Dev, args)
}

/// Builds the binary that has the chosen lanes, and runs it.
fn run_lanes_of(profile: Profile, args: &[OsString]) -> Result<ExitCode, Box<dyn Error>> {
    if args.first().is_some_and(|arg| arg == "--help" || arg == "-h") {
        print_line(format_args!("{OURS}\n"))?;
    }
    let binary = binaries::choose(args);
    let built = build(binary, profile)?;
    if !built.success() {
        return Ok(exit_code(built));
    }
    let mut lanes = Command::new(profile.dir()?.join(binary.name()));
    lanes.arg0(COMMAND).env(COMMAND_KEY, COMMAND);
    if binary != Binary::Whole && binaries::command(args).is_none() && !args.contains(&"--partial".into()) {
        lanes.arg("--partial");
    }
    Ok(exit_code(status(lanes.args(args))?))
}

/// Builds one binary and its dependencies. Cargo takes their features from all selected packages, so with the whole
/// workspace selected, the binaries share the builds of their dependencies.
fn build(binary: Binary, profile: Profile) -> Result<ExitStatus, Box<dyn Error>> {
    let mut command = cargo();
    command.args(["build", "--workspace", "--bin", &binary.name()]);
    if profile == Profile::Release {
        command.arg("--release");
    }
    status(&mut command)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Profile {
    Dev,
    Release,
}

impl Profile {
    /// The directory of the profile's programs. It is in the same target directory as this program.
    fn dir(self) -> io::Result<PathBuf> {
        let mut own = std::env::current_exe()?;
        own.pop();
        Ok(own.with_file_name(if self == Self::Release { "release" } else { "debug" }))
    }
}

/// A check with a sanitizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sanitized {
    sanitizer: Sanitizer,
    scope: Scope,
}

/// The part of the lanes and tests to run with a sanitizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    All,
    /// The lanes in which a sanitizer is most likely to find something.
    Short,
    /// No lanes, only the tests of crates with threads and unsafe code.
    Tests,
}

impl Sanitized {
    /// Removes the options for sanitizers from `args`, and returns the others for the lanes. The last such option wins.
    fn split(args: &[OsString]) -> Option<(Self, Vec<OsString>)> {
        let mut found = None;
        let mut rest = Vec::new();
        for arg in args {
            let (sanitizer, scope) = match arg.to_str() {
                Some("--race") => (Sanitizer::Thread, Scope::All),
                Some("--race=short") => (Sanitizer::Thread, Scope::Short),
                Some("--race=tests") => (Sanitizer::Thread, Scope::Tests),
                Some("--asan") => (Sanitizer::Address, Scope::All),
                Some("--asan=short") => (Sanitizer::Address, Scope::Short),
                Some("--asan=tests") => (Sanitizer::Address, Scope::Tests),
                Some("--builds") => return None,
                _ => {
                    rest.push(arg.clone());
                    continue;
                }
            };
            found = Some(Self { sanitizer, scope });
        }
        found.map(|found| (found, rest))
    }

    /// Runs the lanes with threads first, because they find most, then all lanes, then the tests.
    fn run(self, args: &[OsString]) -> Result<ExitCode, Box<dyn Error>> {
        let Self { sanitizer, scope } = self;
        let with = |chosen: &[&str], args: &[OsString]| {
            let mut words = vec![OsString::from(sanitizer.flag())];
            words.extend(chosen.iter().flat_map(|lane| ["--lane", lane].map(OsString::from)));
            words.extend_from_slice(args);
            run_lanes(&words)
        };
        if scope != Scope::Tests {
            let short =
                if selects_lanes(args) { with(&[], args) } else { with(THREADED, &with_iterations(args)) }?;
            if scope == Scope::Short || short != ExitCode::SUCCESS {
                return Ok(short);
            }
            let all = with(&[], args)?;
            if all != ExitCode::SUCCESS {
                return Ok(all);
            }
        }
        sanitizer.run_tests()
    }
}

/// Whether `args` choose lanes or a command. Then nothing is added to them.
fn selects_lanes(args: &[OsString]) -> bool {
    let is_other = |arg: &OsString| {
        let arg = arg.to_string_lossy();
        ["--list", "--help", "-h", "--lane", "--failed"].contains(&&*arg) || arg.starts_with("--lane=")
    };
    binaries::command(args).is_some() || args.iter().any(is_other)
}

/// Adds `--iterations` to `args`, unless they have it.
fn with_iterations(args: &[OsString]) -> Vec<OsString> {
    let mut args = args.to_vec();
    if !args.iter().any(|arg| arg.to_string_lossy().starts_with("--iterations")) {
        args.extend(["--iterations", THREADED_ITERATIONS].map(OsString::from));
    }
    args
}

/// Help on options that the lane binary does not have.
const OURS: &str = "\
cargo xtask determinism builds the lanes and runs them. It has options of its own:
  --race=short, --asan=short    run only the lanes that are known to use threads
  --race=tests, --asan=tests    run only the tests of uring-rt; --race and --asan run them last
All other options are the same in every project:";

const COMMAND: &str = "cargo xtask determinism";
/// The variable with the command that reports print to reproduce a run.
const COMMAND_KEY: &str = "SAMESTEP_COMMAND";

/// Lanes that use threads. `--race=short` runs only these, and `--race` runs them first.
const THREADED: &[&str] = &[
    "wal/writers-64-full",
    "wal/faces",
    "wal/process-death-full",
    "lmdb/ipc",
    "outbox/embedded",
    "sim/register-on-three-full",
    "uring/echo",
    "uring/wal-face",
    "emission/outbox-one-transcript-full",
];
const THREADED_ITERATIONS: &str = "6";

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::fs;

    use super::{Sanitized, Sanitizer, Scope, THREADED, selects_lanes, with_iterations};
    use crate::workspace::root;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    #[test]
    fn scopes_are_consumed_and_other_arguments_are_forwarded() {
        for (line, sanitizer, scope, rest) in [
            ("--race", Sanitizer::Thread, Scope::All, ""),
            ("--race=short --jobs 1", Sanitizer::Thread, Scope::Short, "--jobs 1"),
            ("--lane a/b --asan", Sanitizer::Address, Scope::All, "--lane a/b"),
            ("--race=tests", Sanitizer::Thread, Scope::Tests, ""),
            ("--race --asan=short", Sanitizer::Address, Scope::Short, ""),
        ] {
            assert_eq!(Sanitized::split(&words(line)), Some((Sanitized { sanitizer, scope }, words(rest))));
        }
        // The lane binary rejects unknown forms.
        for line in ["--lane a/b --bless", "--race=long", "--builds", "--race --builds"] {
            assert_eq!(Sanitized::split(&words(line)), None, "{line}");
        }
    }

    #[test]
    fn explicit_selection_is_not_changed() {
        for line in ["--lane a/b", "--jobs 1 --lane=a/b", "show a/b", "--list", "--help", "merge x.json"] {
            assert!(selects_lanes(&words(line)), "{line}");
        }
        for line in ["", "--bless", "--jobs 1", "--report report.html"] {
            assert!(!selects_lanes(&words(line)), "{line}");
        }
    }

    #[test]
    fn iterations_are_set_unless_they_are_given() {
        assert_eq!(with_iterations(&words("--jobs=1")), words("--jobs=1 --iterations 6"));
        for line in ["--iterations 9", "--iterations=9"] {
            assert_eq!(with_iterations(&words(line)), words(line));
        }
    }

    /// A renamed lane would not be found, and only the sanitizer job would notice.
    #[test]
    fn the_lanes_with_threads_are_lanes() {
        let lock = fs::read_to_string(root().join("determinism.lock")).unwrap();
        let names: Vec<&str> =
            lock.lines().filter_map(|line| line.split_once(' ')).map(|(name, _)| name).collect();
        for lane in THREADED {
            assert!(names.contains(lane), "{lane}");
        }
    }
}
