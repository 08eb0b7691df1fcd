//! How often runs fail, and how many must pass to show that a bug has changed.

/// The failures among the runs that are similar to a saved one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct Rate {
    /// Number of runs that failed with the saved cause.
    pub failed: u16,
    /// Number of all runs.
    pub runs: u16,
}

impl Rate {
    /// The length of the longest measurement.
    pub(crate) const RUNS_MAX: u16 = 512;

    /// The number of runs in which an unchanged bug appears with a probability of 95 %. `None` if no run has failed.
    pub(crate) fn runs_needed(self) -> Option<usize> {
        let is_usable = (1..=self.runs).contains(&self.failed) && self.runs <= Self::RUNS_MAX;
        let chance = is_usable.then(|| self.lower_bound())?;
        std::iter::successors(Some(1.0), |miss| Some(miss * (1.0 - chance))).position(|miss| miss <= RISK)
    }

    /// The one-sided confidence bound of Clopper and Pearson: with a lower chance per run, this number of failures has a
    /// probability below [`RISK`]. The bound also holds for a sample that ends at a fixed number of failures.
    fn lower_bound(self) -> f64 {
        let mut range = 0.0..1.0;
        for _ in 0..32 {
            let middle = f64::midpoint(range.start, range.end);
            range = if self.tail(middle) < RISK { middle..range.end } else { range.start..middle };
        }
        range.start
    }

    /// The probability of at least this many failures, if each run fails with `chance`.
    fn tail(self, chance: f64) -> f64 {
        let mut at_least = vec![0.0; usize::from(self.failed) + 1];
        at_least[0] = 1.0;
        for _ in 0..self.runs {
            for count in (1..at_least.len()).rev() {
                at_least[count] = chance * at_least[count - 1] + (1.0 - chance) * at_least[count];
            }
        }
        at_least[usize::from(self.failed)]
    }
}

const RISK: f64 = 0.05;

#[cfg(test)]
mod tests {
    use super::Rate;

    #[test]
    fn the_bound_matches_its_closed_forms() {
        for runs in [1, 4, 16, 255] {
            let root = |value: f64| value.powf(1.0 / f64::from(runs));
            assert!((Rate { failed: runs, runs }.lower_bound() - root(0.05)).abs() < 1e-8);
            assert!((Rate { failed: 1, runs }.lower_bound() - (1.0 - root(0.95))).abs() < 1e-8);
        }
    }

    #[test]
    fn a_rare_failure_needs_more_runs() {
        for (failed, runs, needed) in
            [(4, 4, 5), (5, 8, 9), (4, 8, 14), (4, 16, 32), (3, 16, 55), (2, 16, 131)]
        {
            assert_eq!(Rate { failed, runs }.runs_needed(), Some(needed), "{failed} of {runs}");
        }
    }

    /// Users can edit a regression file.
    #[test]
    fn a_rate_without_failures_or_with_too_many_confirms_nothing() {
        for (failed, runs) in [(0, 0), (0, 8), (9, 8), (60_000, 60_000)] {
            assert_eq!(Rate { failed, runs }.runs_needed(), None);
        }
    }
}
