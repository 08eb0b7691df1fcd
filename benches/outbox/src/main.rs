//! Benchmarks of `samestep-outbox`. docs/benchmarks/outbox.md has the figures.

mod backlog;
mod engine;
mod publish;

use std::process::ExitCode;

use clap::Parser;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PAYLOAD: &[u8] = &[b'x'; 256];

#[derive(Parser)]
enum Bench {
    /// Durable publishes per second. Skips `redis-server` if it is not in PATH
    Publish {
        #[arg(long, default_value_t = 5)]
        rounds: usize,
        /// Duration of one measurement
        #[arg(long, default_value_t = 2000)]
        millis: u64,
    },
    /// Peak memory while a backlog is published, opened again and read. Needs 400 bytes of disk per event
    Backlog {
        #[arg(long, default_value_t = 10_000_000)]
        events: u64,
    },
}

fn main() -> Result<ExitCode> {
    // This executable also acts as the shipped server.
    if std::env::args().nth(1).is_some_and(|command| command == "serve") {
        return Ok(samestep_outbox::cli::main());
    }
    run().map(|()| ExitCode::SUCCESS)
}

#[tokio::main]
async fn run() -> Result<()> {
    match Bench::parse() {
        Bench::Publish { rounds, millis } => {
            publish::run(rounds, std::time::Duration::from_millis(millis)).await
        }
        Bench::Backlog { events } => backlog::run(events).await,
    }
}

/// On the disk of the working directory: the system's temporary directory may be in memory.
fn scratch() -> Result<tempfile::TempDir> {
    Ok(tempfile::tempdir_in(".")?)
}
