//! Counts the runs of a search by their strategies, and by the faults that have acted.

mod code_coverage;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kernel::fault_log::effects::Effect;
use crate::run::request::Outcome;

/// The counters of a search. They do not depend on the number of cores.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// By the name of the strategy.
    pub strategies: BTreeMap<&'static str, StrategyTally>,
    /// For each service and each kind of fault, the number of runs in which one has acted.
    pub faults: BTreeMap<String, BTreeMap<Effect, usize>>,
    /// Each run that reached new checks or sequences of disk calls: its number, and their total so far.
    pub behaviours: Vec<[usize; 2]>,
    /// The machine's files that the runs have read. It has at least the mounted ones.
    pub files: BTreeSet<String>,
    /// Number of all combinations of varied values.
    pub combinations_max: usize,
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
    pub(super) fn note_behaviours(&mut self, run: usize, total: usize) {
        if total > self.behaviours.last().map_or(0, |[_, before]| *before) {
            self.behaviours.push([run, total]);
        }
    }

    pub(super) fn add(&mut self, outcome: &Outcome) {
        let new = outcome.report.diagnostics.files.difference(&self.files);
        self.files.extend(new.filter(|it| std::path::Path::new(it).is_file()).cloned().collect::<Vec<_>>());
        let strategy = self.strategies.entry(outcome.strategy.name()).or_default();
        strategy.runs += 1;
        strategy.failed_runs += usize::from(outcome.failure().is_some());
        strategy.events += outcome.report.events;
        strategy.time = strategy.time.saturating_add(outcome.simulated_time());
        self.combinations_max = outcome.parts.settings.iter().product();
        for (service, effects) in outcome.summary.iter().flat_map(|summary| &summary.effects) {
            let counts = self.faults.entry(service.clone()).or_default();
            for (effect, has_acted) in effects {
                *counts.entry(*effect).or_default() += usize::from(*has_acted);
            }
        }
    }
}
