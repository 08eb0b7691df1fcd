//! The command line of `samestep flaky`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::{SearchArgs, duration};

#[derive(Debug, Args)]
#[command(
    after_help = HELP,
    mut_arg("runs", |it| it.default_value("256")),
    mut_arg("shrink", |it| it.default_value("200").help("Runs for shrinking the failure, or a real time such as 2m; 0 turns it off")),
    mut_arg("repeat_every", |it| it.help("Repeat one in this many runs from its start, to check determinism and the snapshots [default: 16, or 128 if the runs skip the start-up of the test runner]")),
    mut_arg("fail_fast", |it| it.hide(true)),
    mut_arg("strict", |it| it.hide(true)),
    mut_arg("verbose", |it| it.help("Also print statistics")),
    mut_arg("output", |it| it.help("The directory for the files of failures [default: sim-failures]")),
)]
pub(crate) struct FlakyArgs {
    /// The longest total time for which one run may delay its threads, up to 1m; 0 varies only the order of threads
    #[arg(long, value_name = "TIME", value_parser = delay, default_value = "1s")]
    pub(crate) delay: Duration,
    /// The simulated time after which the test counts as hanging, from 1s to 1h
    #[arg(long, value_name = "TIME", value_parser = timeout, default_value = "2m")]
    pub(crate) timeout: Duration,
    /// Let the test see this path of the machine; can be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) share: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) search: SearchArgs,
    /// The command that runs the test, and exits with 0 if it passes
    #[arg(required = true, trailing_var_arg = true)]
    pub(crate) command: Vec<String>,
}

pub(super) fn delay(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|time| *time <= Duration::from_secs(60))
        .ok_or_else(|| "expected at most 1m".to_owned())
}

fn timeout(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|time| (1..=3600).contains(&time.as_secs()))
        .ok_or_else(|| "expected 1s to 1h".to_owned())
}

const HELP: &str = "\
Examples:
  samestep flaky -- pytest tests/test_pool.py::test_close
  samestep flaky -- go test -run TestForget ./singleflight
  samestep flaky --delay 20ms -- cargo test test_join
  samestep replay sim-failures/1 --gdb

The test runs on a simulated Linux, on a copy of the current directory, with your variables, and with only the loopback \
network. Each run has another order of threads, and most runs delay some threads. The search stops at the first failure, and \
reports the least delay that this failure needs. If that exceeds a timeout that your test should keep, lower --delay.

`cargo test` and `go test` build on this machine, and only their test binaries are simulated. After a fix, \
`samestep replay` searches for the failure again.

Exit codes:
  0  passed
  1  a run failed
  2  an error in the arguments or the build
  3  inconclusive: every run failed, no test ran, a run was abandoned, or a signal";
