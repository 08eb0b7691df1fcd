//! The command `samestep-outbox`.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

mod address;
mod admin;
mod client;
mod connections;
mod failure;
mod members;
mod operations;
mod restore;
mod routes;
mod secrets;
mod serve;
mod signals;
mod text;
mod tls;

use failure::{Context, Failure};

/// Serves a durable outbox over HTTP, alone or as a node of a cluster, and operates it.
#[derive(Parser)]
#[command(name = "samestep-outbox", version, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Serve(Box<serve::Arguments>),
    #[command(flatten)]
    Operation(operations::Operation),
    Restore(restore::Arguments),
}

/// Runs the command `samestep-outbox` with the arguments of this process.
pub fn main() -> ExitCode {
    let command = Arguments::parse().command;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let outcome = runtime.context("cannot start the runtime").and_then(|runtime| {
        let outcome = runtime.block_on(async {
            match command {
                Command::Serve(arguments) => arguments.run().await.map(|()| ExitCode::SUCCESS),
                Command::Operation(operation) => operation.run().await.map(|()| ExitCode::SUCCESS),
                Command::Restore(arguments) => arguments.run().await,
            }
        });
        // A lookup of a host name may still block a thread.
        runtime.shutdown_background();
        outcome
    });
    match outcome {
        Ok(code) => code,
        Err(Failure(message)) => {
            let _nowhere_to_report = writeln!(io::stderr(), "error: {}", text::escape(&message));
            ExitCode::FAILURE
        }
    }
}

const EXAMPLES: &str = "\
Example:
  head -c 24 /dev/urandom | base64 > token
  export SAMESTEP_OUTBOX_ADMIN_TOKEN_FILE=token
  samestep-outbox serve --directory outbox &
  samestep-outbox wait
  curl -d 'order 1' 127.0.0.1:3000/topics/orders
  samestep-outbox peek orders
  samestep-outbox backup outbox.backup
  curl -N 127.0.0.1:3000/topics/orders/subscribers/billing

The exit code is 0 for success, 1 for a failure, 2 for wrong arguments, and 3 for a restore that has lost changes.
In the repository, docs/outbox-operations.md has a procedure for each task.";
