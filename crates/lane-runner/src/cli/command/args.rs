//! The command line of `samestep-check`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum as _};

use crate::build::project::shell_word;
use crate::cli::args::{MergeArgs, RunArgs, WorkerArgs, parse_seconds};
use crate::command::cargo_test::DESCRIBE_COMMAND;
use crate::command::guard::PROBE_COMMAND;
use crate::command::job::Compare;
use crate::plan::factor::Override;
use crate::plan::shard::Shard;
use crate::report::ReportFile;
use crate::suite::is_lane_name;

/// Checks that a command or a Cargo test gives the same result in every run, and names the cause if it does not.
///
/// Each run works in a new copy of the project, with another time zone, locale, USER, umask, file system, paths, file
/// times and modes, heap contents, environment, terminal variables, CPU affinity and thread count. The exit code,
/// standard output, standard error and the written files must be equal in all runs.
///
/// On Linux x86-64, further runs on simulated nodes vary the date, the host name, the kernel release, the user, the
/// number of CPUs, the order of directory entries, inode numbers, addresses, random bytes and the order of threads.
///
/// Not varied: PATH, the installed programs and the CPU model.
#[derive(Debug, Parser)]
#[command(
    name = "samestep-check",
    version,
    after_help = AFTER_HELP,
    override_usage = "samestep-check [OPTIONS] -- COMMAND [ARGUMENTS]\n       \
                      samestep-check [OPTIONS] --test NAME [-- CARGO_OPTIONS]\n       \
                      samestep-check merge REPORTS",
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    arg_required_else_help = true
)]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) task: Option<Task>,
    #[command(flatten, next_help_heading = "The command")]
    pub(super) subject: Subject,
    #[command(flatten, next_help_heading = "The runs")]
    pub(super) runs: Runs,
}

/// Commands besides the check. The program starts itself with the hidden ones.
#[derive(Debug, Subcommand)]
pub(super) enum Task {
    /// Merge the JSON reports of all shards and judge the whole check
    Merge(MergeArgs),
    #[command(hide = true)]
    Worker(WorkerArgs),
    #[command(hide = true)]
    Reaper,
    #[command(hide = true, name = PROBE_COMMAND)]
    ProbeMounts,
    #[command(hide = true, name = DESCRIBE_COMMAND)]
    DescribeTests {
        program: PathBuf,
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
}

/// The options that determine the transcript.
#[derive(Debug, Args)]
pub(super) struct Subject {
    /// The program and its arguments, run without a shell. With --test: options of `cargo test`, such as `-p NAME`
    #[arg(last = true, value_name = "COMMAND", required_unless_present = "test")]
    pub(super) words: Vec<OsString>,
    /// Build the Cargo tests once, and check those with this name, or else those whose names contain it
    #[arg(long, value_name = "NAME")]
    pub(super) test: Option<String>,
    /// Compare this file or directory, which the command must write. A directory starts without its files. May be
    /// repeated [default: all files that the command writes, except in build directories]
    #[arg(long = "output", value_name = "PATH")]
    pub(super) outputs: Vec<OsString>,
    /// The results that must be equal
    #[arg(long, value_name = "RESULTS", value_enum, default_value_t)]
    pub(super) compare: Compare,
    /// Ignore text that matches this regular expression, in each line of the output and of the files. May be repeated
    #[arg(long = "mask", value_name = "REGEX", allow_hyphen_values = true)]
    pub(super) masks: Vec<String>,
    /// Ignore the paths of the copy, the home directory and the temporary directory
    #[arg(long)]
    pub(super) mask_paths: bool,
    /// Standard input of each run; `-` waits for the end of this program's [default: a file or pipe with data, or none]
    #[arg(long, value_name = "FILE")]
    pub(super) stdin: Option<PathBuf>,
    /// The directory to copy [default: the repository, or else the Cargo workspace, or else the current directory]
    #[arg(long, value_name = "DIR")]
    pub(super) project: Option<PathBuf>,
    /// Do not copy this file or directory, and do not compare it unless it is an --output. May be repeated
    #[arg(long = "exclude", value_name = "PATH")]
    pub(super) excluded: Vec<OsString>,
    /// Copy this file or directory as it is, even if it is an output directory, a build product or in a build directory.
    /// May be repeated
    #[arg(long = "include", value_name = "PATH")]
    pub(super) included: Vec<OsString>,
}

/// The options that a lane binary has too.
#[derive(Debug, Args)]
pub(super) struct Runs {
    /// Number of runs [default: 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    iterations: Option<u32>,
    /// Number of runs in parallel. Runs that share a port or a file outside the project disturb each other
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// Seconds after which a run, including its copy, is killed and the check fails [default: 60]
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    timeout: Option<Duration>,
    /// Run only this iteration, with the same conditions as in a whole check. May be repeated
    #[arg(long = "variation", value_name = "K", conflicts_with = "iterations")]
    variations: Vec<u32>,
    /// Make only the run of iteration K, and print its transcript
    #[arg(long, value_name = "K", conflicts_with_all = ["iterations", "variations", "bless", "reports"])]
    show: Option<u32>,
    /// With --show: take one condition from iteration K, as in `time-zone=1`. May be repeated
    #[arg(long = "vary", value_name = "NAME=K", requires = "show")]
    overrides: Vec<Override>,
    /// With --show: make the run on a simulated node
    #[arg(long, requires = "show")]
    simulated: bool,
    /// Make no simulated runs, so that the date, the host name and the kernel's other answers are not varied
    #[arg(long, conflicts_with = "simulated")]
    pub(super) native: bool,
    /// The name in reports and in the lock file, such as `site/build` [default: derived from the command]
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub(super) name: Option<String>,
    /// Require an entry in this lock file [default: compare with determinism.lock if it has an entry]
    #[arg(long, value_name = "PATH")]
    lock: Option<PathBuf>,
    /// Write the digest to the lock file, if the check passes
    #[arg(long)]
    bless: bool,
    /// Keep the transcripts of a failed check in this directory
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Write a report. The extension of FILE chooses the format: .html, .json, .xml (JUnit) or .txt. May be repeated
    #[arg(long = "report", value_name = "FILE")]
    reports: Vec<ReportFile>,
    /// Run only the i-th of n parts of the iterations, on one of n machines; `merge` joins their JSON reports
    #[arg(long, value_name = "i/n", requires = "reports", conflicts_with_all = ["bless", "variations"])]
    shard: Option<Shard>,
}

impl Subject {
    /// The options as a user would type them.
    pub(super) fn render(&self) -> String {
        self.render_with(shell_word)
    }

    /// The options, with each value in the form of `encode`.
    pub(super) fn render_with(&self, encode: fn(&std::ffi::OsStr) -> String) -> String {
        let mut words = Vec::new();
        let mut push = |option: &str, value: &std::ffi::OsStr| {
            let separator = if value.as_encoded_bytes().starts_with(b"-") { '=' } else { ' ' };
            words.push(format!("{option}{separator}{}", encode(value)));
        };
        let paths =
            [("--output", &self.outputs), ("--exclude", &self.excluded), ("--include", &self.included)];
        for (option, values) in paths {
            for value in values {
                push(option, value);
            }
        }
        self.masks.iter().for_each(|mask| push("--mask", mask.as_ref()));
        if let Some(value) = self.compare.to_possible_value().filter(|_| self.compare != Compare::All) {
            push("--compare", value.get_name().as_ref());
        }
        self.stdin.iter().for_each(|path| push("--stdin", path.as_ref()));
        self.project.iter().for_each(|path| push("--project", path.as_ref()));
        self.test.iter().for_each(|name| push("--test", name.as_ref()));
        words.extend(self.mask_paths.then(|| "--mask-paths".to_owned()));
        words.extend((!self.words.is_empty()).then(|| "--".to_owned()));
        words.extend(self.words.iter().map(|word| encode(word)));
        words.join(" ")
    }
}

impl From<Runs> for RunArgs {
    fn from(runs: Runs) -> Self {
        let Runs {
            iterations,
            jobs,
            timeout,
            variations,
            show,
            overrides,
            simulated,
            native: _,
            name: _,
            lock,
            bless,
            keep,
            reports,
            shard,
        } = runs;
        Self {
            iterations,
            jobs: Some(jobs),
            variations,
            show,
            overrides,
            simulated,
            timeout,
            lock,
            bless,
            keep,
            reports,
            shard,
            ..Self::default()
        }
    }
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    if is_lane_name(text) {
        Ok(text.to_owned())
    } else {
        Err("expected `group/name` with lower-case letters, digits and hyphens")
    }
}

const AFTER_HELP: &str = "\
Examples:
  samestep-check -- ./generate-report data.csv
  samestep-check --output dist -- python3 build.py
  samestep-check --mask 'took \\d+ ms' -- sh -c './import data.csv | sort'
  samestep-check --test snapshot_is_stable -- -p parser --release

`samestep check` and `samestep-check` are the same command. Use the one that you have installed.

Limits:
  the project            200,000 files and 1 GiB, without build directories and Git's history
  each standard stream   64 MiB
  each written file      2 GiB

Exit codes: 0 all runs agree, 1 they differ or the command failed, 2 the check could not run as requested";

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn command_line_is_consistent() {
        super::Cli::command().debug_assert();
    }
}
