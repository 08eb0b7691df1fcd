//! The processes of the library's rows. Each takes orders on its standard input, and answers each with a line of JSON.

mod floor;
mod openraft;
mod replica;

use std::path::PathBuf;

use clap::ValueEnum;
use serde::Serialize;

use crate::Result;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Kind {
    Replica,
    ReplicaOnTokio,
    Watchers,
    Openraft,
    Floor,
    FloorServer,
}

#[derive(clap::Args)]
pub(crate) struct Node {
    kind: Kind,
    dir: PathBuf,
    /// Node `id` listens on the port `base_port + id`.
    base_port: u16,
    id: u16,
}

#[derive(Serialize, serde::Deserialize)]
pub(crate) enum Order {
    /// The answer is whether the node leads.
    Leads,
    /// Run this row for so many milliseconds. The answer is a `Timing`.
    Run(String, u64),
    /// Start the watches.
    Watch,
    /// Wait until each watch has so many events. The answer is the seconds that this took.
    Await(usize),
    /// Release what the last row has left behind.
    Clean,
}

impl Node {
    pub(crate) fn run(self) -> Result<()> {
        match self.kind {
            Kind::Replica => replica::run(&self),
            Kind::ReplicaOnTokio => replica::run_on_tokio(&self),
            Kind::Watchers => replica::run_watchers(&self),
            Kind::Openraft => openraft::run(&self),
            Kind::Floor | Kind::FloorServer => floor::run(&self),
        }
    }

    fn address(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + id)
    }
}

/// Blocks until the next order. The process exits with its parent.
fn next_order() -> Order {
    let line = std::io::stdin().lines().next().and_then(std::io::Result::ok);
    serde_json::from_str(&line.unwrap_or_else(|| std::process::exit(0)))
        .expect("the parent sends only orders")
}

fn answer(value: impl Serialize) {
    println!("{}", serde_json::json!(value));
}

/// The bytes of a command.
fn payload(len: usize) -> Vec<u8> {
    let mut rng = samestep_bench_harness::Rng::new(1);
    (0..len).map(|_| rng.below(256) as u8).collect()
}
