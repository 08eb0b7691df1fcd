//! The command `samestep-uring`.

mod disk;
mod latency;
mod load;
mod preempt;
mod soak;
mod tune;

use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use crate::{
    CallError, DriverChoice, Machine, Placement, PropertiesError, Runtime, ShardsError, ShutdownError,
    StartError,
};

/// Shows the kernel features that a runtime uses on this machine, and measures the runtime.
#[derive(Debug, Parser)]
#[command(name = "samestep-uring", version, about)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts a runtime and prints its driver, the kernel, and each kernel feature: whether it is used, and why.
    ///
    /// Also prints the processors of the machine, those that this process may use, and where shards would be placed.
    Info {
        /// The driver to start.
        #[arg(long, value_enum, default_value_t = DriverName::Ring)]
        driver: DriverName,
    },
    /// Measures how soon a running task is asked to yield: by an event, and by a queue whose turn is due.
    Preempt {
        /// The number of measurements of each kind, from which the percentiles are computed.
        #[arg(long, default_value_t = 2000)]
        events: usize,
    },
    /// Measures the device of a directory, and prints its properties for `RuntimeBuilder::io_properties`.
    ///
    /// Writes a file, reads and writes it in several ways, and removes it.
    Tune {
        /// A directory on the device.
        #[arg(long = "folder")]
        dir: PathBuf,
        /// How long to measure after the file is written: seconds, or a number with the unit s, m or h.
        #[arg(long = "for", value_parser = parse_duration, default_value = "30s")]
        duration: Duration,
        /// The size of the file. Make it larger than every cache between the program and the disk, or you measure the
        /// cache.
        #[arg(long, default_value_t = 1024)]
        size_mib: u64,
        /// The file for the properties. Default: stdout.
        #[arg(long)]
        out: Option<PathBuf>,
        /// The driver to use.
        #[arg(long, value_enum, default_value_t = DriverName::Ring)]
        driver: DriverName,
    },
    /// Measures the latency of short reads, and how far the I/O scheduler protects them from a bulk load.
    ///
    /// The short reads belong to a class with many shares. They are measured alone, beside a bulk load that saturates
    /// the disk, and beside the same load when both are scheduled.
    Latency {
        /// A directory on the device.
        #[arg(long = "folder")]
        dir: PathBuf,
        /// The properties of the device, as written by `tune`.
        #[arg(long)]
        properties: PathBuf,
        /// The total time of all measurements: seconds, or a number with the unit s, m or h.
        #[arg(long = "for", value_parser = parse_duration, default_value = "45s")]
        duration: Duration,
        /// How many times to repeat the three measurements.
        #[arg(long, default_value_t = 9)]
        rounds: u32,
        /// The size of the file.
        #[arg(long, default_value_t = 1024)]
        size_mib: u64,
        /// The operations of the bulk load.
        #[arg(long, value_enum, default_value_t = latency::Bulk::Both)]
        bulk: latency::Bulk,
    },
    /// Runs a mixed load of files, sockets, timers and calls between shards, and fails if anything is leaked.
    ///
    /// Operations are cancelled at random. The test compares memory, descriptors, tasks and operations before and after
    /// the load.
    Soak {
        /// How long to run: seconds, or a number with the unit s, m or h.
        #[arg(long = "for", value_parser = parse_duration, default_value = "1h")]
        duration: Duration,
        /// The number of shards.
        #[arg(long, default_value_t = 2)]
        shards: usize,
        /// The driver to use.
        #[arg(long, value_enum, default_value_t = DriverName::Ring)]
        driver: DriverName,
        /// The seed of the random numbers. Timing varies too, so no two runs are the same.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// The directory in which to create the directory for the test's files.
        #[arg(long = "folder", default_value = ".")]
        dir: PathBuf,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DriverName {
    Ring,
    Threads,
    RingOrThreads,
}

impl DriverName {
    fn choice(self) -> DriverChoice {
        match self {
            Self::Ring => DriverChoice::Ring,
            Self::Threads => DriverChoice::Threads,
            Self::RingOrThreads => DriverChoice::RingOrThreads,
        }
    }
}

/// Runs the program `samestep-uring` with the command-line arguments of this process.
///
/// Exit codes: 0 success; 1 failure, with the reason and the remedy on stderr; 2 wrong usage.
pub fn run() -> ExitCode {
    let done = match Arguments::parse().command {
        Command::Info { driver } => info(driver.choice()),
        Command::Preempt { events } => preempt::run(events),
        Command::Tune { dir, duration, size_mib, out, driver } => {
            tune::run(&tune::Plan { duration, driver: driver.choice(), dir, size_mib, out })
        }
        Command::Latency { dir, properties, duration, rounds, size_mib, bulk } => {
            latency::run(&latency::Plan { duration, dir, size_mib, properties, rounds, bulk })
        }
        Command::Soak { duration, shards, driver, seed, dir } => {
            soak::run(&soak::Plan { duration, shards, driver: driver.choice(), seed, dir })
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("samestep-uring: {error}");
            ExitCode::FAILURE
        }
    }
}

fn info(driver: DriverChoice) -> Result<(), CommandError> {
    let runtime = Runtime::builder().driver(driver).build()?;
    // Creates the arena, so that its line shows the real one.
    drop(runtime.alloc_dma(1));
    print(format_args!("{}\n", runtime.info()))?;
    let machine = Machine::here()?;
    print(&machine)?;
    for (name, placement) in [("spread", Placement::Spread), ("pack", Placement::Pack)] {
        let cpus: Vec<String> =
            machine.place(&placement, machine.shards())?.iter().flatten().map(u32::to_string).collect();
        print(format_args!("{name:<10}on cpus {}, in this order\n", cpus.join(" ")))?;
    }
    Ok(())
}

/// Prints to stdout. If the reader has gone, as with `| head`, the text is lost, and the command goes on.
fn print(text: impl Display) -> Result<(), CommandError> {
    let mut out = io::stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(CommandError::new(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(()),
    }
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Shutdown(#[from] ShutdownError),
    #[error(transparent)]
    Shards(#[from] ShardsError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Properties(#[from] PropertiesError),
    /// A problem that the command found itself.
    #[error("{finding}")]
    Found { finding: String },
}

impl CommandError {
    fn new(finding: impl Into<String>) -> Self {
        Self::Found { finding: finding.into() }
    }
}

/// Whole seconds, or numbers with units such as `1h30m`, after an optional plus sign.
fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => humantime::parse_duration(text.strip_prefix('+').unwrap_or(text))
            .map_err(|error| format!("{text:?} is not a duration such as 90s, 5m or 1h: {error}"))?,
    };
    if duration < Duration::from_secs(1) {
        return Err(format!("{text:?} is too short: expected at least 1s"));
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::parse_duration;

    #[test]
    fn durations_are_numbers_with_units() {
        let seconds = |text| parse_duration(text).map(|duration: Duration| duration.as_secs());
        assert_eq!(["90", "90s", "5m", "1h"].map(seconds), [Ok(90), Ok(90), Ok(300), Ok(3600)]);
        assert_eq!(["+7", "+05m", "1h30m"].map(seconds), [Ok(7), Ok(300), Ok(5400)]);
        for text in ["", "m", "1x", "999ms", "-1s", "0", "99999999999999999h"] {
            seconds(text).unwrap_err();
        }
    }
}
