//! The settings of a search that its user does not choose.

use crate::campaign::environment::TestName;
use crate::scenario::kind::TestKind;

/// The default suits quick runs in the process of a test.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these options are independent of each other")]
pub(crate) struct SearchPolicy {
    pub(crate) shares: Shares,
    /// The number of runs before the first survey, if the test admits delays.
    pub(crate) runs_before_delays: Option<usize>,
    /// For each job, this many runs at the end of a generation begin with the longest.
    pub(crate) sorted_runs_per_job: usize,
    /// Whether the scenario collects the abandoned runs. If not, each is a failure.
    pub(crate) skips_abandoned_runs: bool,
    /// Whether the runs that have begun still count when the time is over.
    pub(crate) finishes_begun_runs: bool,
    /// Whether the time limit leaves out shrinking.
    pub(crate) pauses_while_shrinking: bool,
    /// Whether a saved run is made only once. If not, it is compared with its repetition, and with the decisions of its line.
    pub(crate) trusts_saved_runs: bool,
    /// Whether a saved run that fails as before keeps its line, instead of being shrunk again.
    pub(crate) keeps_saved_lines: bool,
    /// Whether the caller prints the results of similar runs. If not, a note names each fix that they do not confirm.
    pub(crate) prints_own_rechecks: bool,
    /// Whether reports name a run by its number instead of its seed.
    pub(crate) numbers_runs: bool,
    /// Whether a search with branch points repeats fewer runs. Each repetition costs as much as several of its runs.
    pub(crate) thins_checks: bool,
    /// Whether no run is made to measure the rate of a failure.
    pub(crate) skips_rates: bool,
}

/// The settings that follow from the kind of the test.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "these settings are independent of each other")]
pub(crate) struct TestPolicy {
    /// Whether the run without faults is a whole one, which can fail. If not, it only measures the work.
    pub(crate) judges_baseline: bool,
    /// Whether the test has faults without asking for them. Only its servers must then meet one.
    pub(crate) has_default_faults: bool,
    /// Whether a saved failure that passes gets similar runs.
    pub(crate) has_similar_runs: bool,
    /// Their least number, if it is not the usual one. A replay then makes many more if the rate of the failure needs them.
    pub(crate) similar_runs: Option<usize>,
    /// Whether the check of a fix tolerates the other causes of the same search.
    pub(crate) tolerates_other_causes: bool,
    /// Whether the runs begin at different fractions of a second.
    pub(crate) varies_fraction: bool,
    /// Whether the search begins with a sweep over late workers.
    pub(crate) sweeps_workers: bool,
}

impl TestPolicy {
    pub(crate) fn of(kind: TestKind) -> Self {
        let supervised = Self {
            judges_baseline: true,
            has_default_faults: true,
            has_similar_runs: true,
            ..Self::default()
        };
        match kind {
            TestKind::Rust => Self::default(),
            TestKind::Services => Self { tolerates_other_causes: true, ..supervised },
            // The usual wrong fix of a test is a longer sleep, which makes its failure much rarer.
            TestKind::Lone { .. } => {
                Self { similar_runs: Some(64), varies_fraction: true, sweeps_workers: true, ..supervised }
            }
        }
    }
}

/// A column of the table of runs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Shares {
    #[default]
    Seeds,
    Aimed,
}

/// The text that is printed as soon as a run fails.
#[derive(Clone, Debug)]
pub(crate) enum Announcement {
    Headline,
    /// The whole message, and the command that reproduces it in this test.
    WithCommand(TestName),
}
