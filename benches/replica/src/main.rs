//! Three nodes of each system on loopback: replica beside openraft, replicated-kv beside etcd, and a floor for both.

mod clients;
mod cluster;
mod load;
mod nodes;
mod row;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use samestep_bench_harness::stats::{median, median_ratio};
use samestep_bench_harness::table::{self, count, digits};
use samestep_bench_harness::{Machine, counters, rounds};

use crate::cluster::{Cluster, System};
use crate::nodes::{Kind, Node};
use crate::row::{Call, Row};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Compares replica with openraft, and the example replicated-kv with etcd if that is installed.
#[derive(Parser)]
struct Arguments {
    /// Rows, each as CALL:SIZExCALLERS. For the library's calls propose, read, handle, forward, follow and watch, SIZE is
    /// the bytes of a command. For the server's calls set, get and subscribe, it is the requests in a pipeline.
    #[arg(long, value_delimiter = ',', default_value = ROWS)]
    rows: Vec<Row>,
    /// Rounds per row. Figures are medians over them.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The length of each measurement, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    millis: u64,
    /// Directory for the nodes' files, on the file system to measure.
    #[arg(long, default_value = "target")]
    dir: PathBuf,
    /// Directory with the two executables of another build of this package. It is the peer of rows without another.
    #[arg(long)]
    baseline: Option<PathBuf>,
    #[command(subcommand)]
    child: Option<Child>,
}

#[derive(clap::Subcommand)]
enum Child {
    #[command(hide = true)]
    Node(Node),
}

fn main() -> ExitCode {
    samestep_bench_harness::exit_code(run(Arguments::parse()))
}

fn run(arguments: Arguments) -> Result<()> {
    if let Some(Child::Node(node)) = arguments.child {
        return node.run();
    }
    let hard = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard })?;
    let build = std::env::current_exe()?.with_file_name("");
    println!("{}\n", Machine::detect(&arguments.dir));
    table::header(["Row", "System", "Rate/s", "Ours, relative to it", "CPU, µs", "Median, ms", "p99, ms"]);
    let mut clusters: Vec<Cluster> = Vec::new();
    for &row in &arguments.rows {
        let subjects = subjects(row, &build, arguments.baseline.as_deref());
        let samples = rounds::run(arguments.rounds, &subjects, |_, (_, system, row)| {
            if !clusters.iter().any(|cluster| cluster.system == *system) {
                let base_port = FIRST_PORT + 10 * clusters.len() as u16;
                clusters.push(Cluster::start(system.clone(), &arguments.dir, base_port, arguments.millis)?);
            }
            let cluster =
                clusters.iter_mut().find(|cluster| cluster.system == *system).expect("it has started");
            let (timing, cpu_seconds) = cluster.measure(*row, arguments.millis)?;
            let requests = timing.requests as f64;
            Result::Ok([
                requests / timing.seconds,
                cpu_seconds * 1e6 / requests,
                timing.median_millis,
                timing.p99_millis,
            ])
        })?;
        let of = |subject: usize, figure: usize| samples[subject].iter().map(move |sample| sample[figure]);
        for (subject, (name, ..)) in subjects.iter().enumerate() {
            let [rate, cpu, p50, p99] = [0, 1, 2, 3].map(|figure| median(of(subject, figure)));
            let ratio = median_ratio(of(0, 0), of(subject, 0)).filter(|_| subject > 0);
            let names =
                [(subject == 0).then(|| format!("`{row}`")), Some((*name).to_owned()), rate.map(count)];
            let figures = [ratio, cpu, p50, p99].map(|figure| figure.map(digits));
            table::row(names.into_iter().chain(figures).map(Option::unwrap_or_default));
        }
    }
    Ok(())
}

/// The measurements that a row compares, with their names. Ours is the first.
fn subjects(row: Row, build: &Path, baseline: Option<&Path>) -> Vec<(&'static str, System, Row)> {
    let nodes = |kind| System::Nodes(kind, build.into());
    let (ours, direct) = (("replica", nodes(Kind::Replica), row), Row { call: Call::Propose, ..row });
    let direct = ("`propose`", nodes(Kind::Replica), direct);
    match row.call {
        Call::Propose | Call::Read => {
            vec![ours, ("openraft", nodes(Kind::Openraft), row), ("floor", nodes(Kind::Floor), row)]
        }
        Call::Handle => vec![("replica", nodes(Kind::ReplicaOnTokio), row), direct],
        Call::Forward | Call::Follow => vec![ours, direct],
        Call::Watch => {
            let baseline =
                baseline.map(|build| ("baseline", System::Nodes(Kind::Replica, build.into()), row));
            [ours].into_iter().chain(baseline).collect()
        }
        Call::Set | Call::Get | Call::Subscribe => {
            let peer = if row.size == 1 {
                counters::is_installed("etcd").then_some(("etcd", System::Etcd, row))
            } else {
                baseline.map(|build| ("baseline", System::ReplicatedKv(build.into()), row))
            };
            let floor = (row.call != Call::Subscribe).then(|| ("floor", nodes(Kind::FloorServer), row));
            [("replicated-kv", System::ReplicatedKv(build.into()), row)]
                .into_iter()
                .chain(peer)
                .chain(floor)
                .collect()
        }
    }
}

const ROWS: &str = "propose:256x1,propose:256x64,propose:256x1024,propose:16x4096,propose:4096x64,propose:1048576x4,\
    read:0x64,handle:256x64,forward:256x64,follow:256x64,watch:256x1,watch:256x64,\
    set:1x1,set:1x64,set:32x64,subscribe:1x64,get:1x64";
const FIRST_PORT: u16 = 13_900;
const PATIENCE: Duration = Duration::from_secs(30);
