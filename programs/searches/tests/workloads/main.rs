//! Workloads on small systems, with and without bugs.

mod embedded;
mod executables;
mod large_values;
mod memory;
mod models;
mod phases;
mod servers;
mod watches;

use samestep_sim::{Check, Test};
use samestep_test_support::{Capability, Missing};

fn search(seeds: usize) -> Check {
    Check::new().seeds(seeds).ignore_environment().without_regressions().without_process().shrink_runs_max(0)
}

/// Runs each seed twice, and returns the report.
#[track_caller]
fn assert_passes(seeds: usize, define: impl Fn(&mut Test) + Send + Sync) -> String {
    let report = search(seeds).check_every(1).report(define);
    assert!(report.is_ok(), "{}", report.text());
    report.text().to_owned()
}

/// Returns the first failure, which must contain `text`.
#[track_caller]
fn assert_finds(seeds: usize, text: &str, define: impl Fn(&mut Test) + Send + Sync) -> String {
    let report = search(seeds).stop_at_first_failure().report(define);
    let failure = report.failures().next().map_or_default(ToString::to_string);
    assert!(failure.contains(text), "expected {text:?}: {}", report.text());
    failure
}

fn guest_support() -> Result<(), Missing> {
    samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error))
}
