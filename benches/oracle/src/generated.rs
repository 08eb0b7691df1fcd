//! Measures the checkers on generated histories, each in a process of its own.

use std::process::{Command, Stdio};

use samestep_bench_harness::{stats, table, usage};

use crate::{Result, workloads};

pub fn run(filter: &str, sizes: &[usize], rounds: usize) -> Result<()> {
    let titles = sizes.iter().flat_map(|&calls| {
        [format!("CPU ms, {} calls", table::count(calls as f64)), "Peak MB, with the history".to_owned()]
    });
    table::header(["History".to_owned()].into_iter().chain(titles));
    for (index, row) in workloads::rows().iter().enumerate().filter(|(_, row)| row.name.contains(filter)) {
        let mut cells = vec![row.name.clone()];
        // The sizes alternate, so that a drift of the machine's speed affects them alike.
        let round = |_| sizes.iter().map(|&calls| spawn(index, calls)).collect::<Result<Vec<_>>>();
        let samples = (0..rounds).map(round).collect::<Result<Vec<_>>>()?;
        for size in 0..sizes.len() {
            cells.push(table::fixed(stats::median(samples.iter().map(|round| round[size].0)), 0));
            cells.push(table::fixed(stats::median(samples.iter().map(|round| round[size].1)), 0));
        }
        table::row(cells);
    }
    Ok(())
}

/// Prints the CPU milliseconds of one check, and the peak megabytes of this process.
pub fn run_one(row: usize, calls: usize) -> Result<()> {
    let rows = workloads::rows();
    let cpu_time = (rows.get(row).ok_or("no such row")?.measure)(calls)?;
    let peak_kib = usage::memory_kib("VmHWM").ok_or("the peak memory is unknown")?;
    println!("{} {}", cpu_time.as_secs_f64() * 1e3, peak_kib as f64 * 1024.0 / 1e6);
    Ok(())
}

fn spawn(row: usize, calls: usize) -> Result<(f64, f64)> {
    let mut command = Command::new(std::env::current_exe()?);
    let output =
        command.args(["one", &row.to_string(), &calls.to_string()]).stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8(output.stdout)?;
    let (millis, megabytes) = text.trim().split_once(' ').ok_or(format!("row {row}: {}", output.status))?;
    Ok((millis.parse()?, megabytes.parse()?))
}
