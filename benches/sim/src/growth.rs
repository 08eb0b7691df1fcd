//! Measures how the time per timer grows with the number of timers.

use samestep_bench_harness::{Sample, rounds, stats, table};

use crate::Result;
use crate::run::Plan;

/// Measures each count of timers and a bare heap of as many deadlines, and prints a table.
pub(crate) fn run(rounds: usize, counts: &[u64]) -> Result<()> {
    println!();
    table::header(["timers set", "heap, ns/timer", "ours, ns/timer", "times the heap's"]);
    for count in counts {
        let plans = ["heap-many-timers", "many-timers"].map(|row| Plan::own_timers(row, sleeps_each(*count)));
        let samples = rounds::run(rounds, &plans, |_, plan| plan.measure(*count))?;
        let nanos = |index: usize| samples[index].iter().map(Sample::cpu_nanos);
        table::row([
            count.to_string(),
            table::fixed(stats::median(nanos(0)), 0),
            table::fixed(stats::median(nanos(1)), 0),
            table::fixed(stats::median_ratio(nanos(1), nanos(0)), 2),
        ]);
    }
    Ok(())
}

/// How often each of `count` tasks sleeps. Most of the time must go into timers, not into starting tasks.
pub(crate) fn sleeps_each(count: u64) -> u64 {
    SLEEPS / count.clamp(1, SLEEPS)
}

pub(crate) const COUNTS: [u64; 4] = [1_000, 10_000, 100_000, 1_000_000];
/// Number of sleeps of all tasks together.
const SLEEPS: u64 = 8_000_000;
