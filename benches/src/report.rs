//! Prints tables for people, and writes JSON for programs.

use std::time::Duration;

use samestep_bench_harness::table::{self, count, digits};
use samestep_bench_harness::{Machine, stats};
use serde_json::{Value, json};

use crate::Result;
use crate::rows::{Durability, Work};
use crate::run::{EngineResult, RowResult};

/// Prints the table of one row, as Markdown.
pub(crate) fn print_row(result: &RowResult, elapsed: Duration) {
    let row = &result.row;
    println!("\n### {}: {}\n", row.name, row.title);
    println!("Baseline: {}. {} records, {:.0} s in all.\n", row.baseline, row.records, elapsed.as_secs_f64());
    let columns = columns(row.work);
    let titles: Vec<&str> = columns.iter().map(|column| column.title).collect();
    let cells = |engine| columns.iter().map(|column| (column.cell)(engine, result)).collect();
    let rows: Vec<_> =
        result.engines.iter().map(|engine| (engine.engine.title().to_owned(), cells(engine))).collect();
    table::print(&titles, &rows);
    for engine in &result.engines {
        if let Some(failure) = &engine.failure {
            println!("\n{} failed: {failure}", engine.engine.title());
        }
    }
}

/// Returns all figures of every round, as JSON.
pub(crate) fn json(machine: &Machine, results: &[RowResult]) -> Result<String> {
    let rows: Vec<Value> = results
        .iter()
        .map(|result| {
            let engines: Vec<Value> = result
                .engines
                .iter()
                .map(|engine| {
                    json!({
                        "engine": engine.engine.to_string(),
                        "rounds": engine.rounds,
                        "instructions_per_op": engine.instructions,
                        "failure": engine.failure,
                    })
                })
                .collect();
            json!({
                "row": result.row.name,
                "records": result.row.records,
                "payload_bytes": result.row.payload_bytes,
                "writers": result.row.writers,
                "segment_bytes": result.row.segment_bytes,
                "engines": engines,
            })
        })
        .collect();
    let machine = json!({
        "cpu": machine.cpu,
        "cores": machine.cores,
        "kernel": machine.kernel,
        "file_system": machine.file_system,
        "compiler": machine.compiler,
        "commit": machine.commit,
    });
    Ok(serde_json::to_string_pretty(&json!({ "machine": machine, "rows": rows }))?)
}

struct Column {
    title: &'static str,
    cell: fn(&EngineResult, &RowResult) -> Option<String>,
}

fn columns(work: Work) -> Vec<Column> {
    let per_s = Column { title: "median/s", cell: |engine, _| Some(count(median(engine, "per_s")?)) };
    let range = Column { title: "min-max/s", cell: |engine, _| spread(engine, "per_s", count) };
    let to_limit = Column { title: "to the baseline", cell: |engine, row| Some(digits(ratio(engine, row)?)) };
    let p50 = Column { title: "p50 us", cell: |engine, _| Some(digits(median(engine, "p50_us")?)) };
    let p99 = Column { title: "p99 us", cell: |engine, _| Some(digits(median(engine, "p99_us")?)) };
    let p999 = Column { title: "p99.9 us", cell: |engine, _| Some(digits(median(engine, "p999_us")?)) };
    let p999_range = Column { title: "min-max us", cell: |engine, _| spread(engine, "p999_us", digits) };
    let max = Column { title: "max us", cell: |engine, _| Some(digits(median(engine, "max_us")?)) };
    let max_range = Column { title: "min-max us", cell: |engine, _| spread(engine, "max_us", digits) };
    let cpu = Column { title: "CPU us/op", cell: |engine, _| Some(digits(median(engine, "cpu_us_per_op")?)) };
    let allocs = Column {
        title: "allocations/op",
        cell: |engine, _| Some(format!("{:.5}", median(engine, "allocs_per_op")?)),
    };
    let instructions = Column { title: "instructions/op", cell: |engine, _| engine.instructions.map(count) };
    let open = Column { title: "open ms", cell: |engine, _| Some(digits(median(engine, "open_ms")?)) };
    let open_range = Column { title: "min-max ms", cell: |engine, _| spread(engine, "open_ms", digits) };
    let rss = Column { title: "resident MiB", cell: |engine, _| Some(digits(median(engine, "rss_mib")?)) };
    let peak = Column { title: "peak MiB", cell: |engine, _| Some(digits(median(engine, "peak_rss_mib")?)) };
    let disk = Column {
        title: "disk/payload",
        cell: |engine, _| Some(format!("{:.3}", median(engine, "disk_per_payload")?)),
    };
    match work {
        Work::Append(Durability::Synced) => vec![per_s, range, to_limit, p50, p99, cpu, allocs],
        Work::Append(Durability::Unsynced) => vec![per_s, range, to_limit, cpu, instructions, allocs],
        Work::Prune => vec![per_s, to_limit, p50, p99, p999, p999_range, max, max_range],
        Work::Replay => vec![per_s, range, to_limit, open, cpu, rss, peak],
        Work::Open(_) => vec![open, open_range, rss, peak, disk],
    }
}

/// Median over the rounds of the ratio to the baseline of the same round.
fn ratio(engine: &EngineResult, row: &RowResult) -> Option<f64> {
    stats::median_ratio(values(engine, "per_s"), values(row.engines.first()?, "per_s"))
}

fn median(engine: &EngineResult, name: &str) -> Option<f64> {
    stats::median(values(engine, name))
}

fn spread(engine: &EngineResult, name: &str, format: fn(f64) -> String) -> Option<String> {
    table::range(values(engine, name), format)
}

fn values(engine: &EngineResult, name: &str) -> impl Iterator<Item = f64> {
    engine.rounds.iter().filter_map(move |figures| figures.get(name).copied())
}
