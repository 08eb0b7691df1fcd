//! The example durable-kv on one shard beside Redis with `appendfsync always`, under the load of redis-benchmark.
//!
//! Each measurement starts its server on an empty directory, and sets most keys before the clock starts.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use samestep_bench_harness::stats::{median, median_ratio};
use samestep_bench_harness::table::{self, count, digits};
use samestep_bench_harness::{Machine, Sample, counters, rounds, usage};

use crate::{Result, disk};

/// The server and the rounds.
#[derive(Args, Debug)]
pub(crate) struct KvArgs {
    /// The executable of examples/durable-kv, built with --release.
    #[arg(long)]
    server: PathBuf,
    /// Rows to run. Default: all.
    #[arg(long, value_delimiter = ',', value_parser = ROWS.map(|row| row.name))]
    rows: Vec<String>,
    /// Rounds per row. Figures are medians over them.
    #[arg(long, default_value_t = 9)]
    rounds: usize,
    /// Use tiny sizes and one round. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Directory for the servers' files, on the file system to measure. Default: target/ of this workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    command: &'static str,
    clients: u64,
    pipeline: u64,
    requests: u64,
}

/// A server that is killed when this is dropped.
struct Server {
    child: Child,
    port: String,
}

pub(crate) fn run(args: &KvArgs) -> Result<()> {
    if let Some(missing) = ["redis-server", "redis-benchmark"].iter().find(|it| !counters::is_installed(it)) {
        println!("Skipped: {missing} is not installed.");
        return Ok(());
    }
    let scratch = disk::scratch(args.dir.as_deref())?;
    println!("{}", Machine::detect(scratch.path()));
    let (rounds, divisor) = if args.quick { (1, 100) } else { (args.rounds, 1) };
    for row in ROWS.iter().filter(|row| args.rows.is_empty() || args.rows.iter().any(|it| it == row.name)) {
        let samples = rounds::run(rounds, &[None, Some(&*args.server)], |_, &ours| {
            let dir = disk::scratch(Some(scratch.path()))?;
            let server = Server::start(ours, dir.path())?;
            server.load(&Row { requests: 3 * KEYS / divisor, ..SET_PIPELINED })?;
            disk::sync_file_system(dir.path());
            server.load(&Row { requests: row.requests / divisor, ..*row })
        })?;
        println!("\n### {}: clients {}, pipeline {}\n", row.name, row.clients, row.pipeline);
        print_row(&samples[0], &samples[1]);
    }
    Ok(())
}

fn print_row(redis: &[Sample], ours: &[Sample]) {
    let rates = |samples: &[Sample]| samples.iter().map(Sample::rate).collect::<Vec<_>>();
    let cpu_us = |samples: &[Sample]| samples.iter().map(|it| it.cpu_nanos() / 1e3).collect::<Vec<_>>();
    let cells = |samples| {
        vec![
            median(rates(samples)).map(count),
            table::range(rates(samples), count),
            median_ratio(rates(samples), rates(redis)).map(digits),
            median(cpu_us(samples)).map(digits),
            median_ratio(cpu_us(samples), cpu_us(redis)).map(digits),
        ]
    };
    let titles = ["median/s", "min-max/s", "rate, of Redis", "CPU us/op", "CPU, of Redis"];
    table::print(&titles, &[("Redis".to_owned(), cells(redis)), ("durable-kv".to_owned(), cells(ours))]);
}

impl Server {
    /// Starts the executable `ours`, or else Redis, and waits until it answers.
    fn start(ours: Option<&Path>, dir: &Path) -> Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port().to_string();
        let mut command = Command::new(ours.unwrap_or("redis-server".as_ref()));
        if ours.is_some() {
            command.args(["--listen", &format!("127.0.0.1:{port}")]);
        } else {
            command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]);
            command.args(["--appendonly", "yes", "--appendfsync", "always", "--dir"]);
        }
        let mut server = Self { child: command.arg(dir).stdout(Stdio::null()).spawn()?, port };
        while !server.call("*1\r\n$4\r\nPING\r\n").is_ok_and(|reply| reply == "+PONG\r\n") {
            if let Some(status) = server.child.try_wait()? {
                return Err(format!("{command:?} ended with {status}").into());
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(server)
    }

    /// Returns the first line of the reply.
    fn call(&self, request: &str) -> Result<String> {
        let (mut stream, mut reply) =
            (TcpStream::connect(format!("127.0.0.1:{}", self.port))?, String::new());
        stream.write_all(request.as_bytes())?;
        BufReader::new(stream).read_line(&mut reply)?;
        Ok(reply)
    }

    /// redis-benchmark fails if a reply is an error. The CPU time is that of the server's threads and children.
    fn load(&self, row: &Row) -> Result<Sample> {
        let mut command = Command::new("redis-benchmark");
        command.args(["-q", "-h", "127.0.0.1", "-p", &self.port, "-t", row.command]);
        let numbers =
            [("-c", row.clients), ("-P", row.pipeline), ("-n", row.requests), ("-r", KEYS), ("-d", 64)];
        for (flag, number) in numbers {
            command.arg(flag).arg(number.to_string());
        }
        let (cpu_before, started) = (usage::tree_cpu_seconds_of(self.child.id()), Instant::now());
        rounds::last_line("redis-benchmark", &mut command)?;
        let wall = started.elapsed();
        let cpu = Duration::try_from_secs_f64(usage::tree_cpu_seconds_of(self.child.id()) - cpu_before)?;
        Ok(Sample { operations: row.requests, wall, cpu, extras: Vec::new() })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _has_ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

const ROWS: [Row; 5] = [
    Row { name: "set-50", command: "set", clients: 50, pipeline: 1, requests: 50_000 },
    Row { name: "set-8", command: "set", clients: 8, pipeline: 1, requests: 20_000 },
    Row { name: "set-1", command: "set", clients: 1, pipeline: 1, requests: 5_000 },
    Row { name: "get-50", command: "get", clients: 50, pipeline: 1, requests: 60_000 },
    SET_PIPELINED,
];
const SET_PIPELINED: Row =
    Row { name: "set-50-pipelined", command: "set", clients: 50, pipeline: 16, requests: 400_000 };
/// Number of keys from which each request draws one.
const KEYS: u64 = 10_000;
