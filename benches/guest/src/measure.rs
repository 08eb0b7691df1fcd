//! Runs rounds of measurements, each in its own process.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use clap::ValueEnum;
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};
use samestep_bench_harness::{rounds, stats, table, usage};

use crate::{Result, Row};

/// Measures all rows in alternating order, and prints a table of medians.
pub(crate) fn run(rounds: usize, quick: bool) -> Result<()> {
    let this = env::current_exe()?;
    let samples = rounds::run(rounds, &ROWS, |_, &(row, size)| {
        measure(&this, row, if quick { size.div_ceil(1000).max(2) } else { size })
    })?;
    table::header(["row", "size", "result", "CPU s", "CPU µs of one"]);
    for ((row, size), samples) in ROWS.into_iter().zip(samples) {
        let seconds = stats::median(samples.iter().map(|sample| sample.seconds)).ok_or("no rounds")?;
        let result = table::fixed(stats::median(samples.iter().map(|sample| sample.result as f64)), 0);
        println!("| {} | {size} | {result} | {seconds:.2} | {:.1} |", name(row), seconds * 1e6 / size as f64);
    }
    Ok(())
}

/// Measures guest's rows with `baseline` and with this build, in pairs of alternating order, and prints the medians.
pub(crate) fn compare(baseline: &Path, rounds: usize) -> Result<()> {
    let programs = [baseline, &env::current_exe()?];
    table::header(["row", "baseline µs", "this build µs", "ratio", "range of ratios"]);
    for (row, size) in ROWS.into_iter().filter(|(row, _)| !name(*row).starts_with("turmoil")) {
        let micros = rounds::run(rounds, &programs, |_, program| {
            measure(program, row, size).map(|sample| sample.seconds * 1e6 / size as f64)
        })?;
        let [old, new] = [0, 1].map(|side| micros[side].iter().copied());
        let ratios = old.clone().zip(new.clone()).map(|(old, new)| new / old);
        table::row([
            name(row),
            table::fixed(stats::median(old), 1),
            table::fixed(stats::median(new), 1),
            table::fixed(stats::median(ratios.clone()), 2),
            table::range(ratios, table::digits).unwrap_or_default(),
        ]);
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
struct Measurement {
    result: u64,
    seconds: f64,
}

fn measure(program: &Path, row: Row, size: u64) -> Result<Measurement> {
    // If a parent ends, its children become children of this process, so the CPU times of all descendants are counted.
    set_child_subreaper(Some(getpid()))?;
    let before = usage::reaped_cpu_seconds();
    let child =
        Command::new(program).args(["one", &name(row), &size.to_string()]).stdout(Stdio::piped()).spawn()?;
    let output = child.wait_with_output()?;
    while wait(WaitOptions::empty()).is_ok_and(|ended| ended.is_some()) {}
    let result = String::from_utf8(output.stdout)?.trim().parse();
    let result = result.map_err(|error| format!("{}: {error}, {}", name(row), output.status))?;
    Ok(Measurement { result, seconds: usage::reaped_cpu_seconds() - before })
}

fn name(row: Row) -> String {
    row.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

const ROWS: [(Row, u64); 11] = [
    (Row::Stream, 1_000_000),
    (Row::Echo, 100_000),
    (Row::Requests, 10_000),
    (Row::TurmoilRequests, 10_000),
    (Row::TurmoilDefaultRequests, 10_000),
    (Row::Retries, 200),
    (Row::TurmoilRetries, 200),
    (Row::Replicas, 300),
    (Row::ReplicasWithWorkers, 300),
    (Row::TurmoilReplicas, 300),
    (Row::TurmoilDefaultReplicas, 300),
];
