//! Measures our runtime, other runtimes, and bare loops, which are the baseline.
//!
//! Every measurement runs in its own process. The order alternates between rounds, and each figure is divided by the
//! baseline of its own round. If a device or the kernel's TCP hides the runtimes, compare the CPU time. Instructions
//! (callgrind) and system calls (strace) are counted at two sizes. Their difference does not contain the start-up, and
//! does not depend on other load of the machine.

mod calls;
mod client;
mod cross_core;
mod enters;
mod files;
mod http;
mod idle;
mod net;
mod one;
mod ordinary;
mod pages;
mod peers;
mod raw;
mod report;
mod rows;
mod run;
mod system;
mod tasks;
mod websocket;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::rows::{ROWS, Row, Subject};

/// Result with any error.
pub(crate) type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Debug, Parser)]
#[command(about = "Measures samestep-uring-rt beside other runtimes, bare loops and fio.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the rows, each with its baseline.
    Rows,
    /// Run rows and print their medians as Markdown.
    Run(run::Options),
    /// Run one measurement in this process. `run` starts it; use it directly with a profiler.
    One {
        /// The row's name; see `rows`.
        #[arg(value_parser = row_named)]
        row: &'static Row,
        /// The subject: `limit` (the baseline), `ours`, or a peer's name.
        #[arg(value_parser = subject_named)]
        subject: Subject,
        /// The size of the work. Default: the size that `run` uses.
        size: Option<u64>,
        /// Directory for the files. They are kept for the next run.
        #[arg(long = "folder", default_value = "target/files")]
        dir: PathBuf,
        /// Size of the data file in blocks of 4 KiB, if it has to be created.
        #[arg(long, default_value_t = run::BLOCKS)]
        blocks: u64,
    },
    /// Serve idle and busy connections on one shard, with the rights and limits of the current user.
    Idle(idle::Options),
    /// Load a server. Measurements of servers start it.
    Load { kind: client::Kind, port: u16, connections: u64, requests: u64 },
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Rows => {
            report::print_rows();
            Ok(())
        }
        Command::Run(options) => run::run(&options),
        Command::Idle(options) => idle::run(options),
        Command::Load { kind, port, connections, requests } => client::run(kind, port, connections, requests),
        Command::One { row, subject, size, dir, blocks } => one(row, subject, size, dir, blocks),
    };
    samestep_bench_harness::exit_code(outcome)
}

fn one(row: &Row, subject: Subject, size: Option<u64>, dir: PathBuf, blocks: u64) -> Result<()> {
    if !row.work.is_supported_by(subject) {
        return Err(format!("{subject} does not do {}", row.name).into());
    }
    system::raise_descriptors();
    std::fs::create_dir_all(&dir)?;
    let dir = dir.canonicalize()?;
    files::prepare(&dir.join(one::DATA), blocks)?;
    let figures = one::measure(row, subject, size.unwrap_or(row.size.0), &dir)?;
    println!("{figures}");
    Ok(())
}

fn row_named(name: &str) -> Result<&'static Row, String> {
    let names = || ROWS.iter().map(|row| row.name).collect::<Vec<_>>().join(", ");
    Row::named(name).ok_or_else(|| format!("there is no such row; there are {}", names()))
}

fn subject_named(name: &str) -> Result<Subject, String> {
    let names = || rows::ALL.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Subject::named(name).ok_or_else(|| format!("there is no such peer; there are {}", names()))
}
