//! Many logs, reads by index, and one log, beside raft-engine with its default configuration. The entries are JSON.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

use clap::Args;
use samestep_bench_harness::{Rng, Sample, Stopwatch, rounds, stats, table};

use crate::{Result, disk};

mod stores;

use self::stores::{Kind, Step, Store};

/// The rows and rounds to run.
#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// Rows: `many:LOGS:BUSY` appends 256 bytes to each of BUSY logs per step. `pruned:LOGS:BUSY` also prunes them, while
    /// a tenth is idle. `one:BYTES:BATCH` appends to one log that keeps 128 MiB. `reads:BYTES:BATCH` reads random entries
    /// of one log of 256 MiB, and `many-reads:LOGS:BYTES` those of many. `open:LOGS:BYTES` opens 2 GiB.
    #[arg(long, value_delimiter = ',', default_value = ROWS)]
    rows: Vec<Row>,
    /// Rounds per row. Figures are medians over them.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Use tiny sizes and one round. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Directory for the logs, on the file system to measure. Needs 8 GiB. Default: target/ of this workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Debug)]
struct Row {
    name: String,
    work: Work,
    logs: u64,
    /// Number of entries per step.
    batch: u64,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Append,
    Prune,
    Read,
    Open,
}

impl FromStr for Row {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let number = |text: &str| text.parse::<u64>().ok().filter(|number| (1..=1 << 20).contains(number));
        let fields = match name.split(':').collect::<Vec<_>>()[..] {
            [kind, first, second] => number(first).zip(number(second)).map(|numbers| (kind, numbers)),
            _ => None,
        };
        let (work, logs, batch, bytes) = match fields {
            Some(("many", (logs, busy))) => (Work::Append, logs, busy, 256),
            Some(("pruned", (logs, busy))) => (Work::Prune, logs, busy, 256),
            Some(("one", (bytes @ 24.., batch))) => (Work::Prune, 1, batch, bytes),
            Some(("reads", (bytes @ 24.., batch))) => (Work::Read, 1, batch, bytes),
            Some(("many-reads", (logs, bytes @ 24..))) => (Work::Read, logs, logs, bytes),
            Some(("open", (logs, bytes @ 24..))) => (Work::Open, logs, logs, bytes),
            _ => return Err("a row is KIND:NUMBER:NUMBER; see --help".to_owned()),
        };
        Ok(Self { name: name.to_owned(), work, logs, batch, bytes: bytes as usize })
    }
}

/// One contender in one row.
struct Run<'a> {
    row: &'a Row,
    kind: Kind,
    dir: PathBuf,
    store: Option<Box<dyn Store>>,
    json: &'a [u8],
    /// For each log, the index of its next entry.
    next: Vec<u64>,
    turn: u64,
    /// Number of logs at the front that get no further entries.
    idle: u64,
}

pub(crate) fn run(args: &LogsArgs) -> Result<()> {
    let (json, scratch) = (json(), disk::scratch(args.dir.as_deref())?);
    let ours = [
        "Threads",
        "Tasks",
        "CPU of threads",
        "Of tasks",
        "p99 of raft-engine, µs",
        "Of threads",
        "Of tasks",
    ];
    table::header(
        ["Row", "raft-engine, per second"]
            .into_iter()
            .chain(ours)
            .chain(["MiB of raft-engine", "Of threads"]),
    );
    for row in &args.rows {
        let dir = tempfile::tempdir_in(scratch.path())?;
        // Both handles open with the same code.
        let kinds = &Kind::ALL[..if row.work == Work::Open { 2 } else { 3 }];
        let prepare = |kind: &Kind| Run::prepare(row, *kind, dir.path(), &json, args.quick);
        let mut runs = kinds.iter().map(prepare).collect::<Result<Vec<_>>>()?;
        let mut samples = [const { Vec::new() }; 3];
        for round in 0..if args.quick { 1 } else { args.rounds as usize } {
            for at in rounds::order(round, runs.len()) {
                disk::sync_file_system(dir.path());
                samples[at].push(runs[at].measure(args.quick)?);
            }
        }
        runs.iter_mut().try_for_each(Run::check)?;
        print(row, &samples);
    }
    println!("\nRates and CPU are relative to raft-engine in the same round.");
    Ok(())
}

impl<'a> Run<'a> {
    fn prepare(row: &'a Row, kind: Kind, parent: &Path, json: &'a [u8], quick: bool) -> Result<Self> {
        let dir = parent.join(format!("{kind:?}"));
        let store = Some(stores::open(kind, &dir, row.logs)?);
        let mut run =
            Self { row, kind, dir, store, json, next: vec![1; row.logs as usize], turn: 0, idle: 0 };
        let bytes = match row.work {
            _ if quick => 1 << 20,
            Work::Append => 4 << 20,
            Work::Prune | Work::Read => 256 << 20,
            Work::Open => 2 << 30,
        };
        // Larger steps fill our logs sooner, and leave the same records. The peer compresses each step as a whole.
        let batch =
            if row.work == Work::Read && kind != Kind::RaftEngine { row.batch.max(1000) } else { row.batch };
        let steps = (bytes / (row.bytes as u64 * batch)).max(row.logs.div_ceil(batch));
        for step in 0..steps {
            run.idle = if row.work == Work::Prune && step > steps / 10 { row.logs / 10 } else { 0 };
            run.step(batch, matches!(row.work, Work::Append | Work::Prune))?;
        }
        if matches!(row.work, Work::Read | Work::Open) {
            run.reopen()?;
        }
        if row.work == Work::Read {
            run.measure(quick)?;
        }
        Ok(run)
    }

    fn measure(&mut self, quick: bool) -> Result<Sample> {
        let (mut latencies, mut rng) = (Vec::new(), Rng::new(self.turn));
        let duration = Duration::from_millis(if quick { 10 } else { 700 });
        if self.row.work == Work::Open {
            self.store = None;
        }
        let (stopwatch, mut operations) = (Stopwatch::start(), 0);
        let mut start = Instant::now();
        let first = start;
        while start - first < duration {
            operations += match self.row.work {
                Work::Append | Work::Prune => self.step(self.row.batch, true).map(|()| self.row.batch)?,
                Work::Read => {
                    let log = rng.below(self.row.logs);
                    self.read(log, 1 + rng.below(self.next[log as usize] - 1)).map(|()| 1)?
                }
                Work::Open => self.reopen().map(|()| 1)?,
            };
            let end = Instant::now();
            latencies.push(end - std::mem::replace(&mut start, end));
            if self.row.work == Work::Open {
                break;
            }
        }
        let sample = stopwatch.stop(operations);
        self.turn += u64::from(self.row.work == Work::Read);
        latencies.sort_unstable();
        let p99 = latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e6;
        Ok(sample.with("p99", p99).with("MiB", (disk::used_bytes(&self.dir) >> 20) as f64))
    }

    /// Appends `batch` entries to the next logs in turn. A log of a row with pruning keeps its share of 128 MiB.
    fn step(&mut self, batch: u64, is_durable: bool) -> Result<()> {
        let kept = ((128 << 20) / self.row.bytes as u64 / self.row.logs).max(4);
        let mut step = Step { appends: Vec::with_capacity(batch as usize), prunes: Vec::new(), is_durable };
        for _ in 0..batch {
            let log = self.idle + self.turn % (self.row.logs - self.idle);
            let index = self.next[log as usize];
            step.appends.push((log, index, self.payload(log, index)));
            if self.row.work == Work::Prune && index > kept && (index + log).is_multiple_of(kept / 4) {
                step.prunes.push((log, index - kept));
            }
            self.next[log as usize] += 1;
            self.turn += 1;
        }
        self.store.as_mut().ok_or("the store is closed")?.write(&step)
    }

    fn payload(&self, log: u64, index: u64) -> &'a [u8] {
        let count = (self.json.len() / self.row.bytes) as u64;
        &self.json[((index * self.row.logs + log) % count) as usize * self.row.bytes..][..self.row.bytes]
    }

    /// The peer keeps an entry's index in its first eight bytes.
    fn read(&mut self, log: u64, index: u64) -> Result<()> {
        let expected = &self.payload(log, index)[8..];
        let is_right = &|found: &[u8]| {
            found.len() == 8 + expected.len() && found.last_chunk::<16>() == expected.last_chunk()
        };
        if self.store.as_mut().ok_or("the store is closed")?.read(log, index, is_right)? {
            return Ok(());
        }
        Err(format!("{:?} has a wrong entry {index} in log {log}", self.kind).into())
    }

    fn check(&mut self) -> Result<()> {
        (0..self.row.logs).try_for_each(|log| self.read(log, self.next[log as usize] - 1))
    }

    fn reopen(&mut self) -> Result<()> {
        self.store = None;
        self.store = Some(stores::open(self.kind, &self.dir, self.row.logs)?);
        Ok(())
    }
}

/// 16 MiB of orders with random ids, amounts and times, which LZ4 shrinks about three times.
fn json() -> Vec<u8> {
    let (mut rng, mut all) = (Rng::new(1), Vec::new());
    while all.len() < 16 << 20 {
        let id = format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64());
        let [kind, city, minute, second, milli, customer, sku, quantity, price] =
            [4, 5, 60, 60, 1000, 1_000_000, 5000, 5, 200].map(|end| rng.below(end) as usize);
        let kind = ["order.created", "order.paid", "order.shipped", "cart.updated"][kind];
        let city = ["Lisbon", "Osaka", "Nairobi", "Toronto", "Quito"][city];
        let order = format!(
            r#"{{"id":"{id}","type":"{kind}","time":"2027-01-09T15:{minute:02}:{second:02}.{milli:03}Z","customer":{{"id":{customer},"city":"{city}","tier":"standard"}},"items":[{{"sku":"SKU-{sku:05}","quantity":{quantity},"price":{price}.99,"currency":"EUR"}}],"schema_version":3}}"#
        );
        all.extend(order.bytes());
    }
    all
}

fn print(row: &Row, [peer, threads, tasks]: &[Vec<Sample>; 3]) {
    let ratio = |of: &[Sample], figure: fn(&Sample) -> f64| {
        table::fixed(stats::median_ratio(of.iter().map(figure), peer.iter().map(figure)), 2)
    };
    let extra = |of: &[Sample], name| {
        stats::median(of.iter().filter_map(|of| of.extra(name))).map_or_else(|| "-".to_owned(), table::digits)
    };
    let mut cells =
        vec![row.name.clone(), table::digits(stats::median(peer.iter().map(Sample::rate)).unwrap_or(0.0))];
    cells.extend([threads, tasks].map(|of| ratio(of, Sample::rate)));
    cells.extend([threads, tasks].map(|of| ratio(of, Sample::cpu_nanos)));
    cells.extend([peer, threads, tasks].map(|of| extra(of, "p99")));
    cells.extend([peer, threads].map(|of| extra(of, "MiB")));
    table::row(cells);
}

const ROWS: &str = "many:64:64,many:1000:64,many:1000:1000,pruned:1000:900,open:1000:1024,reads:300:20,reads:4000:1,\
    many-reads:1000:300,one:300:200,one:1500:32,one:20000:24";
