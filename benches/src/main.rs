//! Measures our write-ahead log, other engines, and a baseline on the same machine within the same minute.
//!
//! Every measurement runs in its own process, so that no engine inherits another's memory, threads or settings. The
//! order of engines alternates between rounds. Each figure is divided by the baseline of its own round. All written
//! records are read back and compared, so a fast log that lost a record fails.

#![deny(unsafe_code)]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use crate::engines::Engine;
use crate::worker::Step;

#[expect(unsafe_code, reason = "a global allocator is an unsafe trait")]
mod alloc;
mod callgrind;
mod disk;
mod emission;
mod engines;
mod export;
mod kv;
mod lmdb;
mod logs;
mod mapped;
mod payload;
mod report;
mod rows;
mod run;
mod steady;
mod worker;

/// Result with any error.
pub(crate) type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

#[derive(Debug, Parser)]
#[command(about, long_about = LONG_ABOUT, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run rows of the write-ahead log comparison and print their tables.
    #[command(after_help = EXAMPLES)]
    Wal(WalArgs),
    /// Append to logs that rotate and prune all the time, compared with raft-engine and a bare direct write.
    Steady(steady::SteadyArgs),
    /// Write, read and open many logs with JSON entries, compared with raft-engine's default configuration.
    Logs(logs::LogsArgs),
    /// List the rows, each with its engines and its baseline.
    Rows,
    /// Load the example durable-kv and Redis with redis-benchmark.
    Kv(kv::KvArgs),
    /// Walk, verify and replay event logs in LMDB, compared with LMDB's own library.
    Lmdb(lmdb::LmdbArgs),
    /// Run one measurement of `lmdb` in this process.
    LmdbOne(lmdb::LmdbOneArgs),
    /// Export an event log in LMDB while a writer commits, compared with a plain copy.
    Export(export::ExportArgs),
    /// Measure the outbox: events, snapshots, and canonical lines compared with a copy and a hash of the same bytes.
    Emission(emission::EmissionArgs),
    /// Run one step of one measurement in this process. `wal` starts it; use it directly with a profiler.
    #[command(after_help = ONE_EXAMPLES)]
    One(OneArgs),
}

/// The rows, engines and rounds to run.
#[derive(Args, Debug)]
pub(crate) struct WalArgs {
    /// Rows to run, by name; see `rows`. Default: all.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// Engines to run; the row's baseline always runs. Default: all that the row has.
    #[arg(long, value_delimiter = ',')]
    engines: Vec<Engine>,
    /// Rounds per row. Figures are medians over them. Default: 5, with --quick 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Use tiny sizes and one round. Checks within seconds that every row runs; the figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Write all raw figures to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Directory for the logs, on the file system to measure. A subdirectory is created and removed afterwards. Needs 8
    /// GiB. Default: target/ of this workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Do not count instructions. Counting needs valgrind, and is skipped with a note if valgrind is missing.
    #[arg(long)]
    no_instructions: bool,
}

/// The step to run.
#[derive(Args, Debug)]
pub(crate) struct OneArgs {
    /// The row's name.
    #[arg(long)]
    row: String,
    /// The engine to measure.
    #[arg(long)]
    engine: Engine,
    /// The step to run. Rows that read a log need `prepare` first.
    #[arg(long, default_value = "measure")]
    step: Step,
    /// The log's directory.
    #[arg(long)]
    dir: PathBuf,
    /// Use the sizes of `wal --quick`.
    #[arg(long)]
    quick: bool,
    /// Number of records. Default: the row's own number.
    #[arg(long)]
    records: Option<u64>,
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Wal(args) => run::run(&args),
        Command::Steady(args) => steady::run(&args),
        Command::Logs(args) => logs::run(&args),
        Command::Rows => {
            rows::print();
            Ok(())
        }
        Command::One(args) => worker::run(&args),
        Command::Kv(args) => kv::run(&args),
        Command::Lmdb(args) => lmdb::run(&args),
        Command::Export(args) => export::run(&args),
        Command::Emission(args) => emission::run(&args),
        Command::LmdbOne(args) => lmdb::run_one(&args),
    };
    samestep_bench_harness::exit_code(outcome)
}

const LONG_ABOUT: &str = "\
Measures samestep-wal beside raft-engine, okaywal and walrus-rust, and beside a baseline: bare system
calls on the same disk in the same minute. Absolute figures belong to one machine and one day; compare the
ratios. Each measurement is a process of its own, rounds alternate their order, a ratio is taken within its round,
and everything written is read back and compared.";

const EXAMPLES: &str = "\
Examples:
  cargo run --release -- wal                                  everything, about ten minutes, 8 GiB of disk
  cargo run --release -- wal --quick                          a smoke test of a few seconds
  cargo run --release -- wal --rows synced-256,replay-256     two rows
  cargo run --release -- wal --engines ours --rounds 3        ours beside the baseline
  cargo run --release -- rows                                 list the rows";

const ONE_EXAMPLES: &str = "\
Example, an instruction profile of an append:
  valgrind --tool=callgrind target/release/samestep-benches one --row unsynced-256 --engine ours \\
    --step count --records 100000 --dir target/profile
  callgrind_annotate callgrind.out.*";
