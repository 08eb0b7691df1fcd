//! Statistics of simulations.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::assertions::{AssertionStats, BuggifySite, ContractViolation, buggify_listing};
use crate::campaign::{CampaignReport, FailedRun};
use crate::kernel::fault_log::FaultFamily;

/// The time and the number of events that one run took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SimulationMetrics {
    /// The real time that the run took.
    pub wall_time: Duration,
    /// The simulated time that passed in the run.
    pub simulated_time: Duration,
    /// Number of events in the run.
    pub events_processed: u64,
}

/// The results of several runs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SimulationReport {
    /// Number of runs.
    pub iterations: usize,
    /// Number of runs that passed.
    pub successful_runs: usize,
    /// Number of runs that failed.
    pub failed_runs: usize,
    /// The sums of the metrics of all runs.
    pub metrics: SimulationMetrics,
    /// For each run, in order: its metrics, or the reason of its failure.
    pub individual_metrics: Vec<Result<SimulationMetrics, String>>,
    /// The seeds of all runs, in order.
    pub seeds_used: Vec<u64>,
    /// The seeds of the runs that failed.
    pub seeds_failing: Vec<u64>,
    /// The replay lines of the runs that failed.
    pub replays: Vec<String>,
    /// Statistics of the test's checks, by the name of the check.
    pub assertion_results: BTreeMap<String, AssertionStats>,
    /// Descriptions of the checks that failed.
    pub assertion_violations: Vec<String>,
    /// Descriptions of the checks that never passed, or that no run executed.
    pub coverage_violations: Vec<String>,
    /// Number of faults that took effect, by family.
    pub faults: BTreeMap<FaultFamily, u64>,
    /// Families of faults that were enabled in some run, but never took effect.
    pub inert_families: Vec<FaultFamily>,
    /// The `buggify` sites that were executed, with their statistics.
    pub buggify_sites: Vec<BuggifySite>,
}

impl SimulationReport {
    pub(crate) fn of(report: &CampaignReport) -> Self {
        let failure_of = |seed: u64| {
            let run = report.failed.iter().find(|run| run.seed == seed);
            run.and_then(|run| run.failures.first()).map_or_default(ToString::to_string)
        };
        let mut metrics = SimulationMetrics::default();
        let mut individual_metrics = Vec::new();
        for seed in &report.seeds {
            let one = SimulationMetrics {
                wall_time: seed.wall,
                simulated_time: seed.simulated,
                events_processed: seed.events,
            };
            metrics.wall_time += one.wall_time;
            metrics.simulated_time += one.simulated_time;
            metrics.events_processed += one.events_processed;
            individual_metrics.push(if seed.has_failed { Err(failure_of(seed.seed)) } else { Ok(one) });
        }
        let (violations, coverage): (Vec<_>, Vec<_>) =
            report.violations().into_iter().partition(ContractViolation::is_failure);
        Self {
            iterations: report.seeds.len(),
            successful_runs: report.seeds.len() - report.failed.len(),
            failed_runs: report.failed.len(),
            metrics,
            individual_metrics,
            seeds_used: report.seeds.iter().map(|seed| seed.seed).collect(),
            seeds_failing: report.failed.iter().map(|run| run.seed).collect(),
            replays: report.failed.iter().map(FailedRun::line).collect(),
            assertion_results: report.assertions(),
            assertion_violations: violations.iter().map(ToString::to_string).collect(),
            coverage_violations: coverage.iter().map(ToString::to_string).collect(),
            faults: report.acted.clone(),
            inert_families: report.inert(),
            buggify_sites: buggify_listing(&report.checks),
        }
    }

    /// The percentage of runs that passed. 0 if there were no runs.
    #[expect(clippy::cast_precision_loss, reason = "a percentage for people need not be exact")]
    pub fn success_rate(&self) -> f64 {
        if self.iterations == 0 { 0.0 } else { self.successful_runs as f64 * 100.0 / self.iterations as f64 }
    }

    /// The mean simulated time of a run.
    pub fn average_simulated_time(&self) -> Duration {
        let runs = u32::try_from(self.iterations.max(1)).unwrap_or(u32::MAX);
        self.metrics.simulated_time / runs
    }
}

impl fmt::Display for SimulationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { iterations, failed_runs, metrics, .. } = self;
        let (simulated, events) = (metrics.simulated_time, metrics.events_processed);
        writeln!(f, "{iterations} runs, {failed_runs} failed; {simulated:?} simulated, {events} events")?;
        for (seed, why) in self.seeds_used.iter().zip(&self.individual_metrics) {
            if let Err(why) = why {
                writeln!(f, "seed {seed}: {why}")?;
            }
        }
        for (family, count) in &self.faults {
            writeln!(f, "{family}: {count}")?;
        }
        for violation in self.assertion_violations.iter().chain(&self.coverage_violations) {
            writeln!(f, "{violation}")?;
        }
        Ok(())
    }
}

/// Panics if a check that must always hold has failed.
///
/// # Panics
///
/// If such a check has failed. The message lists all of them.
pub fn panic_on_assertion_violations(report: &SimulationReport) {
    let violations = &report.assertion_violations;
    assert!(violations.is_empty(), "these checks must always hold, but failed:\n{}", violations.join("\n"));
}
