//! Shows how much work the runs of a search do while faults act.

use samestep_bench_harness::usage::tree_cpu_seconds;

use crate::run::{Define, Settings};
use crate::search::Causes;
use crate::servers::{etcd, nats, postgres};
use crate::stores::{self, Fjall3};

const SYSTEMS: &[(&str, Define)] = &[
    ("etcd, one member", |test, settings| etcd::define(test, settings, "etcd-3.5.1", 1)),
    ("nats, three members", |test, settings| nats::define(test, settings, "nats-2.12.1", "nats.conf")),
    ("postgres", postgres::define),
    ("fjall", stores::define::<Fjall3>),
];

/// Prints the work that each search reports. Returns whether all of them report confirmed writes.
pub(crate) fn compare(filter: &str, settings: Settings, runs: usize) -> bool {
    let systems: Vec<_> = SYSTEMS.iter().filter(|(name, _)| name.contains(filter)).collect();
    assert!(!systems.is_empty(), "no system has {filter:?} in its name");
    crate::print_header(&["System", "Work", "CPU seconds", "Failures"]);
    systems.into_iter().filter(|(name, define)| !print_row(name, *define, settings, runs)).count() == 0
}

fn print_row(name: &str, define: Define, settings: Settings, runs: usize) -> bool {
    let start = tree_cpu_seconds();
    let report = settings.check(runs).shrink_runs_max(0).report(|test| define(test, settings));
    let seconds = tree_cpu_seconds() - start;
    let mut failures = Causes::default();
    report.failures().for_each(|failure| failures.add(&failure.to_string()));
    let work =
        report.text().lines().find(|line| line.starts_with("work of the median run")).unwrap_or("none");
    println!("| {name} | {work} | {seconds:.1} | {failures} |");
    work.contains("confirmed writes")
}
