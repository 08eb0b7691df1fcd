//! Three nodes of replicated-kv and three of etcd, on loopback. One thread makes the same load for both.

mod etcd;
mod ours;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use samestep_bench_harness::stats::{median, median_ratio};
use samestep_bench_harness::table::{self, count, digits};
use samestep_bench_harness::{Machine, Rng, counters, rounds, usage};
use tokio::time::{sleep, timeout};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Compares the example replicated-kv with etcd. Each measurement starts a new cluster, and calls its leader.
#[derive(Parser)]
struct Arguments {
    /// The executable of examples/replicated-kv, built with --release.
    #[arg(long)]
    server: PathBuf,
    /// Rows to run. Default: all.
    #[arg(long, value_delimiter = ',', value_parser = ROWS.map(|row| row.name))]
    rows: Vec<String>,
    /// Rounds per row. Figures are medians over them.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The length of each measurement, in milliseconds.
    #[arg(long, default_value_t = 4000)]
    millis: u64,
    /// Directory for the nodes' files, on the file system to measure.
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    clients: u64,
    reads: bool,
    has_watcher: bool,
}

/// A client's connection to one node.
trait Client: Sized + Send + 'static {
    /// The command that runs node `id`, from 1 to 3.
    fn node(server: &Path, dir: &Path, id: u16) -> Result<Command>;
    /// Fails unless the node leads.
    async fn connect(id: u16) -> Result<Self>;
    fn put(&mut self, key: &str, value: &[u8]) -> impl Future<Output = Result<()>> + Send;
    /// A linearizable read, whose reply must end with `value`.
    fn get(&mut self, key: &str, value: &[u8]) -> impl Future<Output = Result<()>> + Send;
    /// Starts a watch of all keys, and a task that counts its events.
    async fn watch(self, events: Arc<AtomicUsize>) -> Result<()>;
}

/// The nodes are killed when this is dropped.
struct Cluster(Vec<Child>);

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.0 {
            let _may_have_ended = node.kill().and_then(|()| node.wait());
        }
    }
}

fn main() -> ExitCode {
    samestep_bench_harness::exit_code(run(&Arguments::parse()))
}

fn run(arguments: &Arguments) -> Result<()> {
    if !counters::is_installed("etcd") {
        println!("Skipped: etcd is not installed.");
        return Ok(());
    }
    println!("{}\n", Machine::detect(&arguments.dir));
    table::header([
        "Row",
        "etcd/s",
        "ours/s",
        "rate",
        "CPU of etcd, us",
        "ours",
        "CPU",
        "p99 of etcd, ms",
        "ours",
    ]);
    for row in ROWS
        .into_iter()
        .filter(|row| arguments.rows.is_empty() || arguments.rows.iter().any(|name| name == row.name))
    {
        let samples = rounds::run(arguments.rounds, &[false, true], |_, is_ours| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            if *is_ours {
                runtime.block_on(measure::<ours::Ours>(arguments, row))
            } else {
                runtime.block_on(measure::<etcd::Etcd>(arguments, row))
            }
        })?;
        let of = |system: usize, figure: usize| samples[system].iter().map(move |sample| sample[figure]);
        let both =
            |figure, format: fn(f64) -> String| [0, 1].map(|system| median(of(system, figure)).map(format));
        let ratio = |figure| [median_ratio(of(1, figure), of(0, figure)).map(digits)];
        let cells = [&both(0, count)[..], &ratio(0), &both(1, digits), &ratio(1), &both(2, digits)].concat();
        table::row([row.name.to_owned()].into_iter().chain(cells.into_iter().flatten()));
    }
    Ok(())
}

/// Returns the requests per second, the CPU of all nodes per request in µs, and the 99th percentile in ms.
async fn measure<C: Client>(arguments: &Arguments, row: Row) -> Result<[f64; 3]> {
    let dir = tempfile::tempdir_in(&arguments.dir)?;
    let mut cluster = Cluster(Vec::new());
    for id in 1..=3 {
        cluster.0.push(
            C::node(&arguments.server, dir.path(), id)?
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?,
        );
    }
    let find_leader = async {
        for id in (1..=3).cycle() {
            if C::connect(id).await.is_ok() {
                return id;
            }
            sleep(Duration::from_millis(20)).await;
        }
        unreachable!("the cycle has no end")
    };
    let leader = timeout(PATIENCE, find_leader).await.map_err(|_| "the cluster has no leader")?;
    // Each client first sets its share of the keys.
    let (mut clients, events) = (Vec::new(), Arc::new(AtomicUsize::new(0)));
    for number in 0..64 {
        let mut client = C::connect(leader).await?;
        clients.push(tokio::spawn(async move {
            for key in (number..KEYS).step_by(64) {
                client.put(&format!("key {key}"), &VALUE).await?;
            }
            Result::Ok(client)
        }));
    }
    let mut ready = Vec::new();
    for client in clients {
        ready.push(client.await??);
    }
    if row.has_watcher {
        C::connect(leader).await?.watch(Arc::clone(&events)).await?;
    }

    let cpu = || cluster.0.iter().map(|node| usage::tree_cpu_seconds_of(node.id())).sum::<f64>();
    let (cpu_before, began) = (cpu(), Instant::now());
    let end = began + Duration::from_millis(arguments.millis);
    let load = |(number, mut client): (u64, C)| {
        tokio::spawn(async move {
            let (mut rng, mut latencies) = (Rng::new(number), Vec::new());
            while Instant::now() < end {
                let now = Instant::now();
                let key = format!("key {}", rng.below(KEYS));
                if row.reads {
                    client.get(&key, &VALUE).await?
                } else {
                    client.put(&key, &VALUE).await?
                }
                latencies.push(now.elapsed());
            }
            Result::Ok(latencies)
        })
    };
    let mut latencies = Vec::new();
    for task in (0..row.clients).zip(ready).map(load).collect::<Vec<_>>() {
        latencies.extend(task.await??);
    }
    while row.has_watcher && events.load(Ordering::Relaxed) != latencies.len() {
        if end.elapsed() > PATIENCE {
            return Err(format!("the watcher got {events:?} events for {} writes", latencies.len()).into());
        }
        sleep(Duration::from_millis(1)).await;
    }
    let (requests, seconds, cpu_seconds) =
        (latencies.len() as f64, began.elapsed().as_secs_f64(), cpu() - cpu_before);
    latencies.sort_unstable();
    Ok([
        requests / seconds,
        cpu_seconds * 1e6 / requests,
        latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3,
    ])
}

const ROWS: [Row; 6] = [
    Row { name: "write-1", clients: 1, reads: false, has_watcher: false },
    Row { name: "write-1-watched", clients: 1, reads: false, has_watcher: true },
    Row { name: "write-64", clients: 64, reads: false, has_watcher: false },
    Row { name: "write-64-watched", clients: 64, reads: false, has_watcher: true },
    Row { name: "read-1", clients: 1, reads: true, has_watcher: false },
    Row { name: "read-64", clients: 64, reads: true, has_watcher: false },
];
const KEYS: u64 = 4096;
const VALUE: [u8; 256] = [b'v'; 256];
const PATIENCE: Duration = Duration::from_secs(30);
