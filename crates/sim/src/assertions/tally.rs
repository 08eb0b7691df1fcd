//! Statistics of one site.

use std::collections::BTreeMap;

/// Statistics of one check. Checks with the same name are counted together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AssertionStats {
    /// Number of times the check was executed.
    pub total_checks: u64,
    /// Number of times the check passed.
    pub successes: u64,
    /// For a check of two numbers, such as `assert_always_less_than!`: the smallest and the largest `left - right` so
    /// far. `None` for other checks.
    pub margins: Option<(i64, i64)>,
    /// For `assert_sometimes_all!`: the largest number of conditions that held at the same time. 0 for other checks.
    pub frontier: u32,
    /// For `assert_sometimes_each!`: the number of times that each combination of values was seen. Empty for other
    /// checks.
    pub buckets: BTreeMap<Vec<i64>, u64>,
}

impl AssertionStats {
    /// The percentage of executions in which the check passed. 0 if it was never executed.
    #[expect(clippy::cast_precision_loss, reason = "a percentage for people need not be exact")]
    pub fn success_rate(&self) -> f64 {
        if self.total_checks == 0 { 0.0 } else { self.successes as f64 * 100.0 / self.total_checks as f64 }
    }

    pub(crate) fn add(&mut self, holds: bool) {
        self.total_checks += 1;
        self.successes += u64::from(holds);
    }

    pub(crate) fn add_margin(&mut self, margin: i64) {
        let (least, most) = self.margins.unwrap_or((margin, margin));
        self.margins = Some((least.min(margin), most.max(margin)));
    }

    pub(crate) fn absorb(&mut self, other: &Self) {
        self.total_checks += other.total_checks;
        self.successes += other.successes;
        if let Some((least, most)) = other.margins {
            self.add_margin(least);
            self.add_margin(most);
        }
        self.frontier = self.frontier.max(other.frontier);
        for (values, count) in &other.buckets {
            // Clones the values only for a new bucket.
            match self.buckets.get_mut(values) {
                Some(known) => *known += count,
                None => drop(self.buckets.insert(values.clone(), *count)),
            }
        }
    }
}

/// The full record of one site.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) stats: AssertionStats,
    /// For a `buggify` site: whether it is active in this run, and the value of its knob.
    pub(crate) active: Option<bool>,
    pub(crate) knob: Option<u64>,
    /// Number of runs in which it was active.
    pub(crate) active_runs: u64,
}

impl Tally {
    pub(crate) fn absorb(&mut self, other: &Self) {
        self.stats.absorb(&other.stats);
        self.active_runs += other.active_runs;
    }
}
