//! Counts the runs of a search by their strategies.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::run::request::Outcome;

/// The counters of a search. They do not depend on the number of cores.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// By the name of the strategy.
    pub strategies: BTreeMap<&'static str, StrategyTally>,
}

/// The runs of one strategy.
#[derive(Clone, Copy, Debug, Default)]
pub struct StrategyTally {
    /// Their number.
    pub runs: usize,
    /// Number of those with a failure that is not known.
    pub failed_runs: usize,
    /// Their events, with those of their starts.
    pub events: u64,
    /// Their simulated time.
    pub time: Duration,
}

impl Tally {
    pub(super) fn add(&mut self, outcome: &Outcome) {
        let strategy = self.strategies.entry(outcome.strategy.name()).or_default();
        strategy.runs += 1;
        strategy.failed_runs += usize::from(outcome.failure().is_some());
        strategy.events += outcome.report.events;
        strategy.time = strategy.time.saturating_add(outcome.simulated_time());
    }
}
