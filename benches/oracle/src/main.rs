//! Benchmarks of `samestep-oracle`.

mod generated;
mod recorded;
mod workloads;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Parser)]
enum Bench {
    /// CPU time of the verdicts on Porcupine's test data, without parsing
    Recorded {
        /// Has `jepsen/*.log` and `kv/*.txt`
        directory: PathBuf,
        #[arg(long, default_value_t = 5)]
        rounds: usize,
    },
    /// CPU time and peak memory for generated histories, in which 5 % of the calls time out
    Generated {
        /// Runs only the rows whose name contains this text
        #[arg(default_value = "")]
        filter: String,
        #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
        calls: Vec<usize>,
        #[arg(long, default_value_t = 3)]
        rounds: usize,
    },
    #[command(hide = true)]
    One { row: usize, calls: usize },
}

fn main() -> ExitCode {
    samestep_bench_harness::exit_code(match Bench::parse() {
        Bench::Recorded { directory, rounds } => recorded::run(&directory, rounds),
        Bench::Generated { filter, calls, rounds } => generated::run(&filter, &calls, rounds),
        Bench::One { row, calls } => generated::run_one(row, calls),
    })
}
