//! Measures ordinary programs on simulated nodes, and the same service on turmoil.
//!
//! Every measurement runs in its own process. Its figure is the CPU time of that process and all its descendants,
//! because the nodes of `samestep-guest` are processes.

mod guest;
mod measure;
mod on_turmoil;
mod replicas;
mod shop;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::on_turmoil::Latency;
use clap::{Parser, Subcommand, ValueEnum};

/// Result with any error.
pub(crate) type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Debug, Parser)]
#[command(about = "Measures ordinary programs on simulated nodes, and the same service on turmoil.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run all rows and print their medians.
    Run {
        /// Number of rounds. Figures are medians over them.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
        /// Use tiny sizes, to check that everything runs. The figures mean nothing.
        #[arg(long)]
        quick: bool,
    },
    /// Run guest's rows with this build and another one in turn, and print the ratios of their CPU times.
    Compare {
        /// This program, built at another commit with the same profile.
        baseline: PathBuf,
        /// Number of pairs. Figures are medians over them.
        #[arg(long, default_value = "9")]
        rounds: NonZeroUsize,
    },
    /// Run one measurement in this process.
    One {
        row: Row,
        /// Number of writes, requests or seeds.
        size: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// `size` writes of 64 bytes on one node, and as many reads on another.
    Stream,
    /// `size` requests of 64 bytes, with answers of the same length.
    Echo,
    /// `size` requests with reqwest to axum.
    Requests,
    /// The same service on turmoil, with the client library below reqwest.
    TurmoilRequests,
    /// The same on turmoil, with its default latencies.
    TurmoilDefaultRequests,
    /// `size` seeds of a customer that retries requests after a timeout, which is a bug. Prints how many seeds found
    /// it.
    Retries,
    /// The same service and customer on turmoil.
    TurmoilRetries,
    /// `size` short runs of three replicas, on tokio's runtime for the current thread.
    Replicas,
    /// The same with worker threads, as under `#[tokio::main]`.
    ReplicasWithWorkers,
    /// The same replicas on turmoil.
    TurmoilReplicas,
    /// The same on turmoil, with its default latencies.
    TurmoilDefaultReplicas,
}

impl Row {
    fn run(self, size: u64) -> u64 {
        match self {
            Self::Stream => guest::stream(size),
            Self::Echo => guest::echo(size),
            Self::Requests => guest::requests(size),
            Self::TurmoilRequests => on_turmoil::requests(size, Latency::Least),
            Self::TurmoilDefaultRequests => on_turmoil::requests(size, Latency::Default),
            Self::Retries => guest::retries(size),
            Self::TurmoilRetries => on_turmoil::retries(size),
            Self::Replicas => guest::replicas::<false>(size),
            Self::ReplicasWithWorkers => guest::replicas::<true>(size),
            Self::TurmoilReplicas => on_turmoil::replicas(size, Latency::Least),
            Self::TurmoilDefaultReplicas => on_turmoil::replicas(size, Latency::Default),
        }
    }
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Run { rounds, quick } => measure::run(rounds, quick),
        Command::Compare { baseline, rounds } => measure::compare(&baseline, rounds.get()),
        Command::One { row, size } => {
            println!("{}", row.run(size));
            Ok(())
        }
    };
    samestep_bench_harness::exit_code(outcome)
}
