//! The command line of `samestep crash`.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::{positive_duration, report};
use crate::Result;

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct CrashArgs {
    /// A shell command that runs after each crash, and must exit with 0 [default: each file has its old or its new contents, or the next run of the command repairs it, and that run ends as without a crash]
    #[arg(long, value_name = "COMMAND")]
    pub(crate) check: Option<String>,
    /// Leave out these faults, separated by commas
    #[arg(long, value_name = "FAULT", value_delimiter = ',')]
    without: Vec<Fault>,
    /// The model of a power cut
    #[arg(long, value_name = "MODEL", default_value = "ext4")]
    pub(crate) disk: Disk,
    /// Let the command see this path of the machine; can be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) share: Vec<PathBuf>,
    /// Stop after this real time, such as 90s or 10m; a pass needs time to try each pattern of calls once [default: try all points]
    #[arg(long, value_parser = positive_duration)]
    pub(crate) time: Option<Duration>,
    /// Stop at the first failure
    #[arg(long)]
    pub(crate) fail_fast: bool,
    /// Number of parallel runs [default: the number of cores]
    #[arg(short, long, value_name = "COUNT")]
    pub(crate) jobs: Option<NonZeroUsize>,
    /// Also write the result to a .json, .html or .md file, or as JUnit to an .xml file; can be repeated
    #[arg(long, value_name = "FILE", value_parser = report)]
    pub(crate) report: Vec<PathBuf>,
    /// After a failure, also print the table of faults
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// The directory for the files of failures
    #[arg(long, value_name = "DIRECTORY", default_value = RESULTS)]
    pub(crate) output: PathBuf,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    pub(crate) command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub(crate) enum Fault {
    Kill,
    PowerCut,
    FullDisk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Disk {
    /// Changes of directories become durable in their order
    Ext4,
    /// Each directory can also lose its unsynced entries alone; for code that must run on XFS, btrfs and others
    Posix,
}

impl CrashArgs {
    pub(crate) fn faults(&self) -> Result<Vec<Fault>> {
        let faults: Vec<Fault> =
            Fault::value_variants().iter().copied().filter(|it| !self.without.contains(it)).collect();
        if faults.is_empty() {
            Err("--without leaves no fault, which would test nothing: keep one".into())
        } else {
            Ok(faults)
        }
    }
}

impl Fault {
    /// As in `--without` and in JSON.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::PowerCut => "power_cut",
            Self::FullDisk => "full_disk",
        }
    }

    pub(crate) fn words(self) -> String {
        self.name().replace('_', " ")
    }
}

pub(crate) const RESULTS: &str = "sim-failures";

const HELP: &str = "\
Examples:
  samestep crash -- sed -i s/old/new/ notes.txt
  samestep crash --check 'git status && git log -p' -- git commit -am two
  samestep crash --disk posix --check 'sh check.sh' -- ./store put key value

The command runs on a simulated ext4, with copies of the current directory and of HOME, with your variables, and without a \
network. At each call that changes a file outside of the temporary directories, and after the exit, it is killed, loses power, \
or meets a full disk. The current directory can have at most 500,000 entries and 100 GiB.

The check gets these variables:
  SAMESTEP_STDOUT, SAMESTEP_STDERR  files with the command's output until the crash
  SAMESTEP_EXIT_CODE                its exit code; empty if it had not ended

Exit codes:
  0  passed
  1  a crash leaves a bad state
  2  an error in the arguments, or the command or the check fails without any fault
  3  inconclusive: only a check can judge a state, no file was checked, the search ended too early,
     a run had no verdict, or the check reads a file that the command writes in a temporary directory";
