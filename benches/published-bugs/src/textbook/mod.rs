//! Textbook thread bugs, on a simulated node and under shuttle. Both compile the same source, with their own types.

use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use samestep_bench_harness::usage;
use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};

use crate::search;
use crate::threads::single_program;

#[path = "."]
mod ordinary {
    use std::{sync, thread};
    pub(super) mod programs;
}

#[path = "."]
mod replaced {
    use shuttle::{sync, thread};
    #[expect(clippy::duplicate_mod, reason = "the same programs with shuttle's types")]
    pub(super) mod programs;
}

/// A program with a bug, and the same one without it.
struct Program {
    name: &'static str,
    faulty: fn(),
    corrected: fn(),
}

/// Prints a table of finds. Returns whether each bug was found, and each corrected program passed.
pub(crate) fn compare(filter: &str, runs: usize, corrected_runs: usize) -> bool {
    println!("Finds per 1,000 runs, and per CPU second.\n");
    println!("| Bug | Samestep | shuttle, random | shuttle, PCT 3 |\n|---|---:|---:|---:|");
    let mut is_ok = true;
    for (ours, theirs) in ordinary::programs::ALL.iter().zip(replaced::programs::ALL) {
        if !ours.name.contains(filter) {
            continue;
        }
        let mut finds = 0;
        let samestep = rates(runs, || {
            finds = search::check(runs).report(|test| single_program(test, ours.faulty)).failed_seeds().len();
            finds
        });
        let random = rates(runs, || shuttle(theirs.faulty, runs, RandomScheduler::new_from_seed));
        let pct = rates(runs, || {
            shuttle(theirs.faulty, runs, |seed, runs| PctScheduler::new_from_seed(seed, 3, runs))
        });
        println!("| {} | {samestep} | {random} | {pct} |", ours.name);
        is_ok &= finds > 0;
        is_ok &= corrected_runs == 0
            || search::passes(ours.name, corrected_runs, |test| single_program(test, ours.corrected));
    }
    is_ok
}

fn rates(runs: usize, count_finds: impl FnOnce() -> usize) -> String {
    let start = usage::tree_cpu_seconds();
    let finds = count_finds() as f64;
    format!(
        "{:.0}, {:.0}",
        finds * 1000.0 / runs as f64,
        finds / (usage::tree_cpu_seconds() - start).max(0.01)
    )
}

/// The number of failures in `runs` runs. shuttle stops at a failure, so each one begins a new search.
fn shuttle<S: Scheduler + 'static>(program: fn(), runs: usize, scheduler: impl Fn(u64, usize) -> S) -> usize {
    let (started, mut finds) = (Arc::new(AtomicUsize::new(0)), 0);
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    while let left @ 1.. = runs - started.load(Ordering::Relaxed) {
        let mut config = shuttle::Config::new();
        config.failure_persistence = shuttle::FailurePersistence::None;
        config.silence_warnings = true;
        let runner = shuttle::Runner::new(scheduler(finds as u64, left), config);
        let started = Arc::clone(&started);
        let run = move || {
            started.fetch_add(1, Ordering::Relaxed);
            program();
        };
        finds += usize::from(panic::catch_unwind(AssertUnwindSafe(|| runner.run(run))).is_err());
    }
    panic::set_hook(hook);
    finds
}
