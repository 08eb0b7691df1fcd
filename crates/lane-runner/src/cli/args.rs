//! The command line of a lane binary.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use samestep_replay_traits::Seed;

use crate::build::bisect::BisectArgs;
use crate::build::sanitizer::Sanitizer;
use crate::command::guard::PROBE_COMMAND;
use crate::plan::factor::Override;
use crate::plan::shard::Shard;
use crate::report::ReportFile;
use crate::run::process::WorkerCommand;

/// Runs determinism lanes many times and compares their transcripts.
///
/// Each lane runs `--iterations` times, each time in a fresh process. The processes differ in everything that must not
/// change a transcript: hash seeds, address layout, heap contents, environment, user, locale, time zone, file system,
/// current directory, number of CPUs and threads. Every transcript must equal the first one byte for byte, and have the
/// digest in determinism.lock. After a mismatch, further runs find the condition and the source line that cause it.
#[derive(Debug, Parser)]
#[command(after_help = AFTER_HELP, args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) run: RunArgs,
}

/// Commands besides the check.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Take the same options and commands after this word, as in `cargo xtask determinism --list`
    Determinism(Box<CheckCli>),
    #[command(flatten)]
    Task(Task),
    /// Run a lane once (the runner starts itself with this command)
    #[command(hide = true)]
    Worker(WorkerArgs),
    /// Clean up after a check (the runner starts itself with this command)
    #[command(hide = true)]
    Reaper,
    /// Test whether mount namespaces work (a command's lane starts the program with this command)
    #[command(hide = true, name = PROBE_COMMAND)]
    ProbeMounts,
}

/// Runs determinism lanes many times and compares their transcripts.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP, args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub(crate) struct CheckCli {
    #[command(subcommand)]
    pub(crate) task: Option<Task>,
    #[command(flatten)]
    pub(crate) run: RunArgs,
}

/// Commands besides the comparison of runs.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Run a lane once and print only its transcript to standard output
    Show(ShowArgs),
    /// Merge the JSON reports of all shards and judge the whole check
    Merge(MergeArgs),
    /// Run new seeds on lanes that use random seeds, and save those that fail
    Soak(SoakArgs),
    /// Find the commit that changed a lane's transcript
    Bisect(BisectArgs),
}

/// Options of a check.
#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct RunArgs {
    /// Run only this lane, or all lanes that begin with NAME if it ends in `/`. May be repeated
    #[arg(long = "lane", value_name = "NAME")]
    pub(crate) lanes: Vec<String>,
    /// Leave out the long lanes, also those that --lane or SAMESTEP_LONG=1 selects
    #[arg(long, conflicts_with = "failed")]
    pub(crate) short: bool,
    /// Run only the lanes that failed in their last run
    #[arg(long, conflicts_with_all = ["lanes", "list", "builds"])]
    pub(crate) failed: bool,
    /// Number of runs per lane, each in a fresh process [default: 100; 4 with --builds, 2 with a sanitizer]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    pub(crate) iterations: Option<u32>,
    /// Seed of all lanes [default: the lane's seed in the lock file, or 1]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<Seed>,
    /// Number of processes that run in parallel [default: two per CPU, because runs often wait for a disk]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) jobs: Option<u16>,
    /// Run only this iteration, with the same variation as in a whole check. May be repeated
    #[arg(long = "variation", value_name = "K", conflicts_with = "iterations", requires = "lanes")]
    pub(crate) variations: Vec<u32>,
    /// Make only the run of iteration K, and print its transcript
    #[arg(long, value_name = "K", requires = "lanes")]
    #[arg(conflicts_with_all = ["iterations", "variations", "bless", "reports", "list"])]
    pub(crate) show: Option<u32>,
    /// With --show: take one condition from iteration K, as in `time-zone=1`. May be repeated
    #[arg(long = "vary", value_name = "NAME=K", requires = "show")]
    pub(crate) overrides: Vec<Override>,
    /// With --show: make the run on a simulated node. That needs `samestep` or `samestep-check` in PATH
    #[arg(long, requires = "show")]
    pub(crate) simulated: bool,
    /// Seconds after which a run is killed and counts as failed [default: 60; 600 in an emulator with --builds, 1800
    /// with a sanitizer]
    // Reports print commands with this option, `--worker` and `--lock`. The project's own command may have set them
    // already, so the last value counts.
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds, overrides_with = "timeout")]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) build: BuildArgs,
    /// Start workers with this command, split at spaces, instead of this program. Use it for another build of the same
    /// lanes, also in an emulator
    #[arg(long, value_name = "COMMAND", overrides_with = "worker")]
    pub(crate) worker: Option<WorkerCommand>,
    /// The lock file [default: determinism.lock, here or in the nearest directory above]
    #[arg(long, value_name = "PATH", overrides_with = "lock")]
    pub(crate) lock: Option<PathBuf>,
    /// Write the results to the lock file, if no lane failed. Lanes that did not run keep their lines
    #[arg(long)]
    pub(crate) bless: bool,
    /// Directory for the transcripts of failed lanes [default: target/determinism of the workspace]
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
    /// Write a report. The extension of FILE chooses the format: .html, .json, .xml (JUnit) or .txt. May be repeated
    #[arg(long = "report", value_name = "FILE")]
    pub(crate) reports: Vec<ReportFile>,
    /// Run only the i-th of n parts of the iterations, on one of n machines; `merge` joins their JSON reports
    #[arg(long, value_name = "i/n", requires = "reports", conflicts_with_all = ["bless", "variations"])]
    pub(crate) shard: Option<Shard>,
    /// List the lanes, one per line, with a description
    #[arg(long, conflicts_with_all = ["bless", "variations", "iterations"])]
    pub(crate) list: bool,
    /// This binary has only some of the lanes in the lock file: do not fail for the others
    #[arg(long)]
    pub(crate) partial: bool,
}

/// Other ways to build the lanes. The last of these options wins.
#[derive(Debug, Default, Args)]
pub(crate) struct BuildArgs {
    /// Build the lanes with ThreadSanitizer and run them: finds data races. Needs the component rust-src
    #[arg(long, overrides_with_all = ["asan", "builds"], conflicts_with = "worker")]
    pub(crate) race: bool,
    /// Build the lanes with AddressSanitizer and run them: finds invalid memory accesses
    #[arg(long, overrides_with_all = ["race", "builds"], conflicts_with = "worker")]
    pub(crate) asan: bool,
    /// Build the lanes in five ways: release, debug, small size, this CPU, and aarch64 in an emulator. Compare all of
    /// them with one lock file
    #[arg(long, overrides_with_all = ["race", "asan"], conflicts_with = "worker")]
    pub(crate) builds: bool,
}

/// How to build the lanes, if not like this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Sanitized(Sanitizer),
    Builds,
}

impl BuildArgs {
    /// How to build the lanes, if not like this program.
    pub(crate) fn mode(&self) -> Option<Mode> {
        match (self.race, self.asan, self.builds) {
            (true, ..) => Some(Mode::Sanitized(Sanitizer::Thread)),
            (_, true, _) => Some(Mode::Sanitized(Sanitizer::Address)),
            (.., true) => Some(Mode::Builds),
            _ => None,
        }
    }
}

/// Arguments of `show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The lane to run
    pub(crate) lane: String,
    /// Seed of the lane [default: its seed in the lock file, or 1]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<Seed>,
    /// The iteration whose conditions the run gets, such as time zone and CPUs
    #[arg(long, value_name = "K", default_value_t = 0)]
    pub(crate) variation: u32,
    /// Seconds after which the run is killed and counts as failed
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_seconds)]
    pub(crate) timeout: Duration,
    /// The lock file [default: determinism.lock, here or in the nearest directory above]
    #[arg(long, value_name = "PATH")]
    pub(crate) lock: Option<PathBuf>,
}

/// Arguments of `merge`.
#[derive(Debug, Args)]
pub(crate) struct MergeArgs {
    /// JSON reports of all shards, in any order
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Write a report on the whole check, like `--report` of a check. May be repeated
    #[arg(long = "report", value_name = "FILE")]
    pub(crate) reports: Vec<ReportFile>,
    /// Directory for the transcripts of failed lanes [default: target/determinism of the workspace]
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
}

/// Arguments of `soak`.
#[derive(Debug, Args)]
pub(crate) struct SoakArgs {
    /// How long to run new seeds, such as 90s, 30m or 2h. All saved seeds run first
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    pub(crate) time: Duration,
    /// Stop after this many new seeds, even if time is left [default: no limit]
    #[arg(long, value_name = "N")]
    pub(crate) max_seeds: Option<usize>,
    /// Run only this lane, or all lanes that begin with NAME if it ends in `/`. May be repeated
    #[arg(long = "lane", value_name = "NAME")]
    pub(crate) lanes: Vec<String>,
    /// Seed from which the new seeds derive [default: the current time]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<Seed>,
    /// Number of processes that run in parallel [default: the number of CPUs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) jobs: Option<u16>,
    /// Seconds after which a run is killed and counts as failed
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_seconds)]
    pub(crate) timeout: Duration,
    /// The file of saved seeds [default: determinism.seeds, in the workspace]
    #[arg(long, value_name = "PATH")]
    pub(crate) seeds: Option<PathBuf>,
}

/// Arguments of a worker, set by its parent process.
#[derive(Debug, Args)]
pub(crate) struct WorkerArgs {
    #[arg(long)]
    pub(crate) lane: String,
    #[arg(long)]
    pub(crate) seed: Seed,
    #[arg(long)]
    pub(crate) variation: u32,
    #[arg(long = "vary")]
    pub(crate) overrides: Vec<Override>,
    #[arg(long = "folder")]
    pub(crate) dir: PathBuf,
}

/// A number of seconds, which may have a fraction.
pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "expected a number of seconds".to_owned())?;
    let duration = Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())?;
    if duration.is_zero() { Err("expected a number of seconds above 0".to_owned()) } else { Ok(duration) }
}

/// Numbers with units, such as `90s` or `1h30m`, after an optional plus sign.
fn parse_time(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text.strip_prefix('+').unwrap_or(text))
        .map_err(|error| format!("expected a time such as 90s, 30m or 2h: {error}"))
}

const AFTER_HELP: &str = "\
Examples:
  (no arguments)                     run all lanes 100 times each
  --lane wal/ --short                run the lanes of one crate, without its long ones
  --lane wal/roll --iterations 1000  run one lane 1000 times
  --failed                           run only the lanes that failed in their last run
  --lane wal/roll --bless            accept the new transcript of a lane
  --lane wal/roll --seed 7 --variation 0 --variation 23
                                     reproduce a mismatch between iterations 0 and 23
  show wal/roll | less               read a lane's transcript
  --report out/report.html --report out/junit.xml
                                     write a web page, and JUnit XML for CI
  --shard 2/4 --report shard-2.json  run the second quarter of all iterations, on one of 4 machines
  --worker 'qemu-aarch64 -L /usr/aarch64-linux-gnu target/aarch64-unknown-linux-gnu/release/lanes'
                                     run the lanes of another architecture in an emulator
  soak --for 2h                      run new seeds; save those that fail in determinism.seeds
  merge shard-*.json --report report.html
                                     judge the results of all four machines
  bisect --good v1.2.0 --lane wal/roll
                                     find the commit that changed a lane's transcript

A canary is a lane that is nondeterministic on purpose. If all its runs agree, the check itself is broken and fails.
One canary is built in: canary/hash-order. It runs in every check, even with --lane, but not with --variation.

Environment:
  SAMESTEP_REQUIRE=all    count skipped lanes as failed
  SAMESTEP_LONG=1         also run the lanes that `--list` marks as long, unless --lane is given
  SAMESTEP_COMMAND        the command that reports print to reproduce a run
                          [default: the cargo command for this program]
  SAMESTEP_OTHER_TMPDIR   a directory on another file system, for half of the runs; empty for none
                          [default: /dev/shm or /var/tmp, if it is on another file system and has 1 GiB free]
  CI                      if set, print plain lines instead of a progress bar

Exit codes: 0 the check passed, 1 it failed, 2 it could not run as requested";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::{CommandFactory as _, Parser as _};

    use super::{Cli, Mode, parse_seconds, parse_time};
    use crate::build::sanitizer::Sanitizer;
    use crate::run::process::WorkerCommand;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for line in [
            "--iterations 1",
            "--jobs 0",
            "--variation 1",
            "--lane a/b --variation 1 --iterations 3",
            "--timeout 0",
            "--list --bless",
            "--seed x",
            "--report report.pdf",
            "--shard 2/4",
            "--shard 5/4 --report a.json",
            "--shard 1/4 --report a.json --bless",
            "--race --worker other",
            "--builds --failed",
            "merge",
            "determinism merge",
            "bisect --lane a/b",
        ] {
            assert!(Cli::try_parse_from(format!("lanes {line}").split(' ')).is_err(), "{line}");
        }
        for line in [
            "--lane a/b --variation 1 --variation 2",
            "show a/b --seed 3",
            "--bless --lane wal/",
            "determinism --lane a/b",
            "--shard 2/4 --report a.json --report a.html",
            "merge 1.json 2.json --report all.xml",
            "determinism merge 1.json 2.json",
            "determinism soak --for 1s",
            "determinism bisect --good v1 --lane a/b",
            "determinism --builds --bless",
        ] {
            assert!(Cli::try_parse_from(format!("lanes {line}").split(' ')).is_ok(), "{line}");
        }
    }

    #[test]
    fn the_last_way_to_build_counts() {
        let mode = |line: &str| {
            let cli = Cli::try_parse_from(line.split(' ')).unwrap();
            cli.run.build.mode()
        };
        assert_eq!(mode("lanes --race --builds --asan"), Some(Mode::Sanitized(Sanitizer::Address)));
        assert_eq!(mode("lanes --asan --builds"), Some(Mode::Builds));
        assert_eq!(mode("lanes --builds --race --bless"), Some(Mode::Sanitized(Sanitizer::Thread)));
        assert_eq!(mode("lanes --bless"), None);
    }

    /// An xtask may set these options, and the commands that reports print repeat them.
    #[test]
    fn the_last_value_of_a_repeated_option_counts() {
        let line = "lanes --lock a --lock b --timeout 1 --timeout 2 --worker one --worker two";
        let args = Cli::try_parse_from(line.split(' ')).unwrap().run;
        assert_eq!(args.lock.as_deref(), Some(Path::new("b")));
        assert_eq!(args.timeout.map(|timeout| timeout.as_secs()), Some(2));
        assert_eq!(args.worker.as_ref().and_then(WorkerCommand::typed), Some("two"));
    }

    #[test]
    fn seconds_may_have_a_fraction() {
        assert_eq!(parse_seconds("0.5").map(|seconds| seconds.as_millis()), Ok(500));
        for text in ["", "-1", "0", "NaN", "inf", "1e30"] {
            assert!(parse_seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_have_a_unit() {
        let seconds = |text: &str| parse_time(text).map(|time| time.as_secs()).ok();
        assert_eq!([seconds("90s"), seconds("30m"), seconds("2h")], [Some(90), Some(1800), Some(7200)]);
        assert_eq!(["0s", "+05m", "1h30m"].map(seconds), [Some(0), Some(300), Some(5400)]);
        assert_eq!(seconds("18446744073709551615s"), Some(u64::MAX));
        for text in ["", "h", "2", "2x", "-1s", "\u{20ac}", "99999999999999999999h", "5124095576030432h"] {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
