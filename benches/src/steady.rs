//! Logs in their steady state: durable appends through many segments, while the oldest ones are pruned.
//!
//! Each log stays open for all rows and keeps its newest 128 MiB. The clock starts when it already recycles its files.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use samestep_bench_harness::{Sample, rounds, stats, table};

use crate::{Result, disk};

mod logs;

use self::logs::{Kind, Log};

/// The rows and rounds to run.
#[derive(Args, Debug)]
pub(crate) struct SteadyArgs {
    /// Rows, each as BYTESxIN_FLIGHT. A suffix adds a follower (+follower), gives each append in flight a thread
    /// (+threads), or begins with an empty log and never prunes (+growing).
    #[arg(long, value_delimiter = ',', default_value = ROWS)]
    rows: Vec<Row>,
    /// Rounds per row. Figures are medians over them.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Use tiny sizes and one round. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Directory for the logs, on the file system to measure. Needs 2 GiB. Default: target/ of this workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Debug)]
struct Row {
    name: String,
    bytes: usize,
    in_flight: usize,
    variant: Variant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Plain,
    Follower,
    Threads,
    Growing,
}

impl FromStr for Row {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let (size, suffix) = name.split_once('+').unwrap_or((name, ""));
        let variant = match suffix {
            "" => Variant::Plain,
            "follower" => Variant::Follower,
            "threads" => Variant::Threads,
            "growing" => Variant::Growing,
            _ => return Err(format!("`+{suffix}` is not a known suffix")),
        };
        let numbers =
            size.split_once('x').and_then(|(bytes, count)| bytes.parse().ok().zip(count.parse().ok()));
        match numbers {
            Some((bytes @ 8..=0x40_0000, in_flight @ 1..)) if in_flight <= (16 << 20) / bytes => {
                Ok(Self { name: name.to_owned(), bytes, in_flight, variant })
            }
            _ => {
                Err("a row is BYTESxIN_FLIGHT, with 8 bytes to 4 MiB, and at most 16 MiB in flight"
                    .to_owned())
            }
        }
    }
}

impl Row {
    /// The number of times that each of the appends in flight is made.
    fn turns(&self, quick: bool) -> usize {
        let (bytes, turns) = match self.variant {
            _ if quick => (1 << 20, 10),
            Variant::Threads => (32 << 20, 1500),
            _ => (256 << 20, 8000),
        };
        (bytes / (self.bytes * self.in_flight)).clamp(1, turns)
    }

    /// Bytes that no disk can compress well.
    fn payload(&self) -> Vec<u8> {
        (0..self.bytes).map(|at| (at.wrapping_mul(2_654_435_761) >> 19).to_le_bytes()[0] | 1).collect()
    }
}

pub(crate) fn run(args: &SteadyArgs) -> Result<()> {
    let scratch = disk::scratch(args.dir.as_deref())?;
    let warm_up: Row = "16384x16".parse()?;
    let mut logs = Vec::new();
    for kind in Kind::ALL {
        let mut log = logs::open(kind, &scratch.path().join(format!("{kind:?}")), false)?;
        for _ in 0..2 {
            log.append(&warm_up, warm_up.turns(args.quick))?;
        }
        logs.push(log);
    }
    table::header([
        "Row",
        "raft-engine, appends/s",
        "Baseline",
        "`Wal`",
        "`LocalWal`",
        "CPU of `Wal`",
        "Of `LocalWal`",
        "p99.9 of raft-engine, ms",
        "Of `Wal`",
        "Of `LocalWal`",
    ]);
    for row in &args.rows {
        let mut samples = [const { Vec::new() }; Kind::ALL.len()];
        for round in 0..if args.quick { 1 } else { args.rounds as usize } {
            for at in rounds::order(round, logs.len()).filter(|at| Kind::ALL[*at].runs(row)) {
                disk::sync_file_system(scratch.path());
                samples[at].push(if row.variant == Variant::Growing {
                    let dir = tempfile::tempdir_in(scratch.path())?;
                    measure(&mut *logs::open(Kind::ALL[at], &dir.path().join("log"), true)?, row, args.quick)?
                } else {
                    measure(&mut *logs[at], row, args.quick)?
                });
            }
        }
        print(row, &samples);
    }
    println!("\nRates and CPU are relative to raft-engine in the same round.");
    Ok(())
}

fn measure(log: &mut dyn Log, row: &Row, quick: bool) -> Result<Sample> {
    let (turns, mut latencies) = (row.turns(quick), Ok(Vec::new()));
    let sample = Sample::measure(|| {
        latencies = log.append(row, turns);
        (turns * row.in_flight) as u64
    });
    let mut latencies: Vec<Duration> = latencies?;
    latencies.sort_unstable();
    Ok(sample.with("tail", latencies[latencies.len() * 999 / 1000].as_secs_f64() * 1e3))
}

fn print(row: &Row, [peer, baseline, threads, tasks]: &[Vec<Sample>; 4]) {
    let ratio = |of: &[Sample], figure: fn(&Sample) -> f64| {
        table::fixed(stats::median_ratio(of.iter().map(figure), peer.iter().map(figure)), 2)
    };
    let tail = |of: &Vec<Sample>| table::fixed(stats::median(of.iter().filter_map(|of| of.extra("tail"))), 2);
    let mut cells =
        vec![row.name.clone(), table::count(stats::median(peer.iter().map(Sample::rate)).unwrap_or(0.0))];
    cells.extend([baseline, threads, tasks].map(|of| ratio(of, Sample::rate)));
    cells.extend([threads, tasks].map(|of| ratio(of, Sample::cpu_nanos)));
    cells.extend([peer, threads, tasks].map(tail));
    table::row(cells);
}

const ROWS: &str = "256x1,256x64,100x200,4096x64,65536x1,1048576x1,4096x16+follower,256x64+threads,4096x1+growing,1048576x1+growing";
