//! Runs rounds of measurements, each in its own process.

use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use clap::ValueEnum;
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};

use crate::{Result, Row};

/// Measures all rows in alternating order, and prints a table of medians.
pub(crate) fn run(rounds: usize, quick: bool) -> Result<()> {
    let this = env::current_exe()?;
    let mut taken = vec![Vec::new(); ROWS.len()];
    for round in 0..rounds {
        for step in 0..ROWS.len() {
            let place = if round % 2 == 0 { step } else { ROWS.len() - 1 - step };
            let (row, size) = ROWS[place];
            taken[place].push(measure(&this, row, if quick { size.div_ceil(1000).max(2) } else { size })?);
        }
    }
    println!("| row | size | result | CPU s | CPU µs of one |\n|---|---:|---:|---:|---:|");
    for ((row, size), mut taken) in ROWS.into_iter().zip(taken) {
        taken.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        let Taken { result, seconds } = taken[taken.len() / 2];
        println!("| {} | {size} | {result} | {seconds:.2} | {:.1} |", name(row), seconds * 1e6 / size as f64);
    }
    Ok(())
}

/// Measures the requests with `baseline` and with this build, in pairs of alternating order, and prints the medians.
pub(crate) fn compare(baseline: &Path, rounds: usize) -> Result<()> {
    let programs = [baseline, &env::current_exe()?];
    println!("| row | baseline µs | this build µs | ratio | range of ratios |\n|---|---:|---:|---:|---:|");
    for (row, size) in ROWS.into_iter().filter(|(row, _)| matches!(row, Row::Echo | Row::Requests)) {
        let mut micros = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            for side in [round % 2, 1 - round % 2] {
                micros[side].push(measure(programs[side], row, size)?.seconds * 1e6 / size as f64);
            }
        }
        let [old, new] = micros;
        let ratios = old.iter().zip(&new).map(|(old, new)| new / old).collect();
        let mut columns = [old, new, ratios];
        columns.iter_mut().for_each(|column| column.sort_by(f64::total_cmp));
        let [old, new, ratio] = columns.each_ref().map(|column| column[rounds / 2]);
        let (least, most) = (columns[2][0], columns[2][rounds - 1]);
        println!("| {} | {old:.1} | {new:.1} | {ratio:.2} | {least:.2} to {most:.2} |", name(row));
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
struct Taken {
    result: u64,
    seconds: f64,
}

fn measure(program: &Path, row: Row, size: u64) -> Result<Taken> {
    // If a parent ends, its children become children of this process, so the CPU times of all descendants are counted.
    set_child_subreaper(Some(getpid()))?;
    let before = processor_seconds()?;
    let child =
        Command::new(program).args(["one", &name(row), &size.to_string()]).stdout(Stdio::piped()).spawn()?;
    let output = child.wait_with_output()?;
    while wait(WaitOptions::empty()).is_ok_and(|ended| ended.is_some()) {}
    let result = String::from_utf8(output.stdout)?.trim().parse();
    let result = result.map_err(|error| format!("{}: {error}, {}", name(row), output.status))?;
    Ok(Taken { result, seconds: processor_seconds()? - before })
}

fn name(row: Row) -> String {
    row.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

/// CPU time of the ended children of this process and of their children, in seconds.
fn processor_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').ok_or("a process has a name")?;
    // Fields 16 and 17 of proc_pid_stat(5). The name is field 2.
    let times =
        fields.split_whitespace().skip(13).take(2).map(str::parse::<f64>).collect::<Result<Vec<_>, _>>()?;
    Ok(times.iter().sum::<f64>() / rustix::param::clock_ticks_per_second() as f64)
}

const ROWS: [(Row, u64); 7] = [
    (Row::Stream, 1_000_000),
    (Row::Echo, 100_000),
    (Row::Requests, 10_000),
    (Row::TurmoilRequests, 10_000),
    (Row::TurmoilDefaultRequests, 10_000),
    (Row::Retries, 200),
    (Row::TurmoilRetries, 200),
];
