//! Searches with the default settings. Only their length differs.

use samestep_bench_harness::usage;
use samestep_sim::{Check, Test};

use crate::Bug;

/// Prints the runs and CPU seconds of each search. Returns whether all searches found their bug.
pub(crate) fn find_all(bugs: &[&Bug], seconds: f64, searches: u64) -> bool {
    println!("| Bug | Runs to the find | CPU seconds |\n|---|---|---|");
    let mut is_ok = true;
    for bug in bugs {
        let results: Vec<Search> = (0..searches).map(|number| find(bug, number, seconds)).collect();
        let column = |show: fn(&Search) -> String| results.iter().map(show).collect::<Vec<_>>().join(", ");
        let runs =
            column(|search| format!("{}{}", if search.is_found { "" } else { "none in " }, search.runs));
        println!("| {} | {runs} | {} |", bug.name, column(|search| format!("{:.1}", search.seconds)));
        is_ok &= results.iter().all(|search| search.is_found);
    }
    is_ok
}

/// Returns whether all workloads pass.
pub(crate) fn pass_all(bugs: &[&Bug], seeds: usize) -> bool {
    bugs.iter().filter(|bug| !passes(bug.name, seeds, bug.define)).count() == 0
}

/// Prints and returns whether a test passes.
pub(crate) fn passes(name: &str, seeds: usize, define: impl Fn(&mut Test) + Send + Sync) -> bool {
    let report = check(seeds).stop_at_first_failure().report(define);
    match report.failures().next() {
        Some(failure) => eprintln!("{name} FAILS in run {}: {failure}", report.runs()),
        None => eprintln!("{name} passes {} runs", report.runs()),
    }
    report.is_ok()
}

/// A search on one core, without the shrinking that follows a find.
pub(crate) fn check(seeds: usize) -> Check {
    Check::new()
        .seeds(seeds)
        .jobs(1)
        .shrink_runs_max(0)
        .ignore_environment()
        .without_regressions()
        .without_process()
}

struct Search {
    is_found: bool,
    runs: usize,
    seconds: f64,
}

/// Searches in batches, so that it can stop after `seconds_max`. A find after that time is a miss.
fn find(bug: &Bug, number: u64, seconds_max: f64) -> Search {
    let start = usage::tree_cpu_seconds();
    let mut search = Search { is_found: false, runs: 0, seconds: 0.0 };
    let mut master_seed = number << 32;
    while !search.is_found && search.seconds < seconds_max {
        let report = check(BATCH_RUNS).master_seed(master_seed).stop_at_first_failure().report(bug.define);
        search.runs += report.runs();
        search.seconds = usage::tree_cpu_seconds() - start;
        if let Some(failure) = report.failures().next().map(ToString::to_string) {
            if bug.symptoms.iter().any(|symptom| failure.contains(symptom)) {
                search.is_found = search.seconds <= seconds_max;
            } else {
                // One release can have several of the bugs.
                eprintln!("{} failed in another way, in run {}: {failure}", bug.name, search.runs);
            }
        }
        master_seed += 1;
    }
    search
}

const BATCH_RUNS: usize = 256;
