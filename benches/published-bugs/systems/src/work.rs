//! Measures how much work the runs of a search do while faults act.

use std::sync::atomic::Ordering::Relaxed;

use samestep_bench_harness::usage::tree_cpu_seconds;

use crate::run::{Define, Faults, Run, Settings, WorkBySeed};
use crate::search::Causes;
use crate::servers::{etcd, nats, postgres};
use crate::stores::{self, Fjall3};

const SYSTEMS: &[(&str, Define)] = &[
    ("etcd, one member", |test, run| etcd::define(test, run, "etcd-3.5.1", 1)),
    ("nats, three members", |test, run| nats::define(test, run, "nats-2.12.1", "nats.conf")),
    ("postgres", postgres::define),
    ("fjall", stores::define::<Fjall3>),
];

const HEADER: &[&str] = &[
    "System",
    "Seeds",
    "Without faults",
    "First quartile",
    "Median",
    "Third quartile",
    "CPU seconds",
    "Failures",
];

/// Prints the confirmed operations of each system. Returns whether all systems work without faults.
pub(crate) fn compare(filter: &str, settings: Settings, runs: usize) -> bool {
    let systems: Vec<_> = SYSTEMS.iter().filter(|(name, _)| name.contains(filter)).collect();
    assert!(!systems.is_empty(), "no system has {filter:?} in its name");
    crate::print_header(HEADER);
    systems.into_iter().filter(|(name, define)| !print_row(name, *define, settings, runs)).count() == 0
}

fn print_row(name: &str, define: Define, settings: Settings, runs: usize) -> bool {
    let (counts, failures) = measure(define, Settings { faults: Faults::None, ..settings }, 1);
    let [possible @ (1..)] = counts[..] else {
        eprintln!("{name} confirms nothing without faults. Failures: {failures}");
        return false;
    };
    let start = tree_cpu_seconds();
    let (counts, failures) = measure(define, settings, runs);
    let seconds = tree_cpu_seconds() - start;
    let quartiles = [1, 2, 3].map(|quarters| {
        let count = quantile(&counts, f64::from(quarters) / 4.0);
        format!("{count:.0} ({:.0} %)", 100.0 * count / possible as f64)
    });
    println!(
        "| {name} | {} | {possible} | {} | {seconds:.1} | {failures} |",
        counts.len(),
        quartiles.join(" | ")
    );
    true
}

/// Returns the confirmed operations of each seed, in ascending order. A run that fails counts until its failure.
fn measure(define: Define, settings: Settings, runs: usize) -> (Vec<u64>, Causes) {
    let work = WorkBySeed::default();
    // The search's own run without faults repeats the first seed, so it does not count.
    let check = settings.check(runs).shrink_runs_max(0);
    let report = check.report(|test| define(test, Run::new(settings).counted_in(&work)));
    let mut failures = Causes::default();
    report.failures().for_each(|failure| failures.add(&failure.to_string()));
    let work = work.lock().expect("no thread panics with this lock");
    let mut counts: Vec<u64> = work.values().map(|count| count.load(Relaxed)).collect();
    counts.sort_unstable();
    (counts, failures)
}

/// Interpolates between the two nearest values.
fn quantile(sorted: &[u64], fraction: f64) -> f64 {
    let position = (sorted.len() - 1) as f64 * fraction;
    let lower = sorted[position.floor() as usize] as f64;
    let upper = sorted[position.ceil() as usize] as f64;
    lower + (upper - lower) * position.fract()
}
