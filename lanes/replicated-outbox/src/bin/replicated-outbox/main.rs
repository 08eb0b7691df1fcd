//! Three processes replicate a log over TCP, each with a copy on disk. A client subscribes, publishes, and kills the
//! leader again and again. Every event reaches the client, which processes each once.
//!
//! `cargo run --release -p samestep-replicated-outbox -- --kills 100`
//!
//! To run the same nodes and client in simulated worlds with more kinds of faults:
//!
//! `cargo run -p samestep-replicated-outbox -- --simulate 64`
//!
//! To run one script in all environments and compare the bytes:
//!
//! `cargo run -p samestep-replicated-outbox -- --transcript 1`

#![forbid(unsafe_code)]

mod demo;
mod processes;
mod simulate;
mod transcript;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use samestep_replicated_outbox::runtime::{RuntimeName, Server};
use samestep_replicated_outbox::service::{Result, server, stage};

use processes::ElectionsName;

#[derive(Debug, Parser)]
#[command(about = "Kills the leaders of a replicated log, and checks that the client loses no event", long_about = None)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    demo: demo::DemoArgs,
    #[command(flatten)]
    simulation: simulate::SimulateArgs,
    #[command(flatten)]
    transcript: transcript::TranscriptArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs one node; the demo starts three of these
    Node(NodeArgs),
}

/// The arguments of one node.
#[derive(Args, Debug)]
struct NodeArgs {
    /// Number of the node, from 1
    #[arg(long)]
    id: u64,
    /// Directory for its log and snapshots
    #[arg(long)]
    dir: PathBuf,
    /// Addresses of all nodes, in the order of their numbers
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<SocketAddr>,
    /// Runtime of the node
    #[arg(long, value_enum, default_value_t = RuntimeName::Tokio)]
    runtime: RuntimeName,
    /// How elections start
    #[arg(long, value_enum, default_value_t = ElectionsName::ByTime)]
    elections: ElectionsName,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let outcome = match (cli.command, cli.simulation.simulate, cli.transcript.transcript) {
        (Some(Command::Node(args)), ..) => run_node(args),
        (None, Some(seeds), _) => simulate::run(&cli.simulation, seeds),
        (None, None, Some(seed)) => transcript::run(cli.demo.dir.as_deref(), seed),
        (None, None, None) => demo::run(&cli.demo),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            let mut source = error.source();
            while let Some(cause) = source {
                eprintln!("  because: {cause}");
                source = cause.source();
            }
            ExitCode::FAILURE
        }
    }
}

fn run_node(args: NodeArgs) -> Result<()> {
    let settings = match args.elections {
        ElectionsName::ByTime => server::Settings::default(),
        ElectionsName::OnDemand => stage::directed(),
    };
    Server { id: args.id, nodes: args.nodes, settings, kill: None }.serve(args.runtime, &args.dir)
}
