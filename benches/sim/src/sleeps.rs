//! The timer workload, the same for all simulators.

use samestep_bench_harness::Rng;

/// Returns the length of a sleep in microseconds, between one microsecond and one second.
pub(crate) fn sleep_micros(rng: &mut Rng) -> u64 {
    1 + rng.next_u64() % 1_000_000
}

/// Number of tasks that sleep.
pub(crate) const TASKS: u64 = 1000;
