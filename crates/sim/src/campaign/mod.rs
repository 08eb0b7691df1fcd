//! Campaigns: many runs of one scenario, with the seeds, the end condition and the treatment of failures.

pub(crate) mod check;
pub(crate) mod determinism;
pub(crate) mod environment;
pub(crate) mod failure_text;
pub(crate) mod fresh_process;
pub(crate) mod parallel;
pub(crate) mod policy;
mod prepare;
pub(crate) mod progress;
pub(crate) mod replay_line;
pub(crate) mod run_report;
pub(crate) mod run_twice;
pub(crate) mod search;
pub(crate) mod shrink;
pub(crate) mod stopwatch;
pub(crate) mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use samestep_coverage::{Ranking, Summary};

use crate::assertions::{AssertionStats, Checks, ContractViolation, contract_violations};
use crate::campaign::fresh_process::FreshProcess;
use crate::campaign::policy::{Announcement, SearchPolicy};
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::saved::{Facts, Saved};
use crate::campaign::search::branches::Reach;
use crate::campaign::search::similar::SavedResult;
use crate::campaign::search::tally::Tally;
use crate::campaign::search::work::WorkSummary;
use crate::campaign::shrink::Shrunk;
use crate::campaign::verdict::KnownCause;
use crate::disk::fault_budget::Refused;
use crate::failure::Failure;
use crate::failure::note::Note;
use crate::failure::rank::Rank;
use crate::failure::record::Label;
use crate::kernel::fault_log::FaultFamily;
use crate::run::request::Scenario;
use crate::scenario::kind::TestKind;
use crate::scenario::supervisor::evidence::Evidence;

pub(crate) use search::{Prelude, run_after};

/// Runs the campaign. If two runs of a seed differ, it then looks for the calls that cause that.
///
/// # Panics
///
/// If the regression file exists, and any line of it cannot be read.
pub(crate) fn run(plan: &CampaignPlan, scenario: &dyn Scenario) -> CampaignReport {
    let mut report = run_after(plan, scenario, None);
    let Some(process) = &plan.process else { return report };
    for run in report.failed.iter_mut().filter(|run| run.is_first) {
        let failures = run.shrunk.as_mut().map_or(&mut run.failures, |shrunk| &mut shrunk.failures);
        run_report::sources::explain(&mut failures[0], &run.replay.request(), process);
    }
    report
}

/// The condition that ends a campaign of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IterationControl {
    /// Stops after this number of runs.
    FixedCount(usize),
    /// Starts no more runs once this much real time has passed. At least one run is made.
    TimeLimit(Duration),
    /// Starts no more runs once the runs have used this much CPU time, on all threads and in the processes of their
    /// programs. At least one run is made. The search then does the same work on any number of cores, and on a busy
    /// machine. Except on Linux, the real time of each run is counted.
    CpuTimeLimit(Duration),
    /// Stops when each `sometimes` check of the program has passed in some run, or after this number of runs.
    UntilAllSometimesReached(usize),
    /// Stops when `plateau_seeds` runs in a row have reached nothing new, or after `max_iterations` runs. A run reaches
    /// something new if a check holds, a `buggify` site fires or a combination of values is seen for the first time.
    UntilCoverageStable {
        /// Number of runs in a row that reach nothing new.
        plateau_seeds: usize,
        /// Maximum number of runs.
        max_iterations: usize,
    },
}

/// The settings of a campaign.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these options are independent of each other")]
pub(crate) struct CampaignPlan {
    pub(crate) name: String,
    /// The first seeds, in order. Further seeds are drawn from `master_seed`.
    pub(crate) seeds: Vec<u64>,
    pub(crate) master_seed: u64,
    pub(crate) control: IterationControl,
    /// Whether runs may branch from earlier ones. If not, a seed alone identifies each run.
    pub(crate) branches: bool,
    /// Whether a run without faults follows the others, to compare their work with.
    pub(crate) has_baseline: bool,
    /// Number of seeds whose crash points are all tried.
    pub(crate) crash_point_seeds: usize,
    /// Whether the report lists every run. If not, its size does not grow with the length of the search.
    pub(crate) lists_runs: bool,
    pub(crate) jobs: usize,
    /// The regression file. Its runs are made before all others.
    pub(crate) regressions: Option<PathBuf>,
    /// Further regression files that may belong to this test. Their runs are made too, but they never change.
    pub(crate) other_regressions: Vec<PathBuf>,
    pub(crate) shrink_runs_max: u32,
    /// Maximum real time to shrink all failures together.
    pub(crate) shrink_time_max: Duration,
    pub(crate) announcement: Option<Announcement>,
    pub(crate) policy: SearchPolicy,
    pub(crate) stops_at_first_failure: bool,
    /// One in this many seeds is run twice. 0 turns it off.
    pub(crate) check_every: u64,
    /// If set, the first seed also runs in a fresh process, provided that it is run twice.
    pub(crate) process: Option<FreshProcess>,
    /// If set, only this run is made.
    pub(crate) only: Option<Replay>,
}

/// The results of a campaign.
#[derive(Debug, Default)]
pub(crate) struct CampaignReport {
    pub(crate) kind: TestKind,
    pub(crate) runs: usize,
    /// Number of those that a failure has ended, known or not.
    pub(crate) runs_ended_early: usize,
    /// Number of those that repeat saved failures.
    pub(crate) saved_runs: usize,
    /// All runs, if the plan asks for them.
    pub(crate) seeds: Vec<SeedReport>,
    /// The first run of each cause, and at least a few other failed runs.
    pub(crate) failed: Vec<FailedRun>,
    /// Number of failed runs per cause.
    pub(crate) causes: BTreeMap<String, usize>,
    /// For each cause, the number of its first run, from 1.
    pub(crate) first_runs: BTreeMap<String, usize>,
    /// The tests of a suite that have failed after another one of their run, by their causes.
    pub(crate) other_tests: BTreeMap<String, OtherTest>,
    /// The names of the checks that have failed a run.
    pub(crate) false_checks: BTreeSet<String>,
    /// `Some` for a search of a Compose file.
    pub(crate) evidence: Option<Evidence>,
    pub(crate) known: BTreeMap<String, KnownCause>,
    pub(crate) reach: Reach,
    pub(crate) tally: Tally,
    pub(crate) work: WorkSummary,
    pub(crate) availability: search::availability::Availability,
    /// Number of crash points that were tried, if the plan asks for them.
    pub(crate) crash_points: Option<usize>,
    pub(crate) checks: Checks,
    /// `None` unless samestep-cover has built a program. This and the next two fields are set when the search ends.
    pub(crate) code_coverage: Option<Summary>,
    /// The code that is correlated with each cause.
    pub(crate) rankings: BTreeMap<String, Ranking>,
    /// The executables with LLVM's counters, each with its profile, until those are written.
    pub(crate) raw_profiles: Vec<(PathBuf, Vec<u8>)>,
    /// Number of faults that acted, by family.
    pub(crate) acted: BTreeMap<FaultFamily, u64>,
    pub(crate) refused: Refused,
    /// Number of runs in which each family was on.
    pub(crate) on: BTreeMap<FaultFamily, u64>,
    pub(crate) saved_results: Vec<SavedResult>,
    /// Problems that did not affect the runs, such as a regression file that could not be written.
    pub(crate) notes: Vec<Note>,
    /// One message per cause of a warning.
    pub(crate) warnings: BTreeMap<String, String>,
    /// The run that differed from its repetition without a snapshot. The search has ended there, and is void.
    pub(crate) refuted_run: Option<Replay>,
}

#[derive(Debug)]
pub(crate) struct OtherTest {
    pub(crate) runs: usize,
    /// The failure and the line of the first.
    pub(crate) failure: Failure,
    pub(crate) label: Label,
    pub(crate) replay: Replay,
}

/// One run of a campaign.
#[derive(Clone, Debug)]
pub(crate) struct SeedReport {
    pub(crate) seed: u64,
    pub(crate) hash: u64,
    pub(crate) events: u64,
    pub(crate) simulated: Duration,
    pub(crate) wall: Duration,
    pub(crate) has_failed: bool,
}

/// A run that failed.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub(crate) struct FailedRun {
    pub(crate) seed: u64,
    pub(crate) failures: Vec<Failure>,
    pub(crate) label: Label,
    /// The shrunk run that fails in the same way. Only the first run of each cause is shrunk.
    pub(crate) shrunk: Option<Shrunk>,
    /// The line that reproduces the failure: the shrunk run if there is one, otherwise the whole run.
    pub(crate) replay: Replay,
    /// The run as it was found.
    found: Replay,
    found_facts: Option<Facts>,
    /// The hash of the run that `replay` selects.
    hash: u64,
    /// The files of the machine that the whole run has read.
    inputs: Inputs,
    pub(crate) facts: Option<Facts>,
    /// Whether its line, or that of a similar run, came from the user.
    pub(crate) is_saved: bool,
    /// See [`Outcome::cause`].
    pub(crate) cause: String,
    /// Whether this run represents its cause in the report. That is the first one of the best rank.
    pub(crate) is_first: bool,
    /// After shrinking, that of the shrunk run.
    pub(crate) rank: Rank,
    /// See [`Replay::without_faults`].
    is_without_faults: bool,
    /// Its number from 1, if a seed alone does not identify a run.
    number: Option<usize>,
    /// Such a run is neither saved nor shrunk.
    pub(crate) is_abandoned: bool,
    /// Whether its report is only provisional.
    awaits_shrinking: bool,
}

impl FailedRun {
    /// The first failure of the run that `replay` selects.
    pub(crate) fn failure(&self) -> &Failure {
        &self.shrunk.as_ref().map_or(&self.failures, |shrunk| &shrunk.failures)[0]
    }

    /// Its line of a regression file. A half-shrunk run lists each of its decisions, which is too much to commit. The
    /// run as it was found then takes its place.
    pub(crate) fn regression(&self) -> Saved {
        if self.short_line().len() >= self.line().len() {
            return self.saved();
        }
        let mut facts = self.found_facts.clone();
        if let Some((found, now)) = facts.as_mut().zip(self.facts.as_ref()) {
            found.unshrunk = true;
            found.beside.clone_from(&now.beside);
        }
        Saved::new(self.found.clone(), self.inputs.clone(), &self.failures[0], facts)
    }

    /// The run that `replay` selects, in the format of a regression file.
    pub(crate) fn saved(&self) -> Saved {
        Saved::new(self.replay.clone(), self.inputs.clone(), self.failure(), self.facts.clone())
    }

    /// Its name in a report.
    fn name(&self) -> String {
        match self.number {
            _ if self.is_without_faults => "the run without faults".to_owned(),
            Some(number) if self.is_saved => format!("run {number} (from the regression file)"),
            Some(number) => format!("run {number}"),
            None => format!("seed {}", self.seed),
        }
    }

    /// The replay line, or that of the unshrunk run if a command cannot have it.
    pub(crate) fn short_line(&self) -> String {
        Some(self.line())
            .filter(|line| line.len() <= TYPED_BYTES_MAX)
            .unwrap_or_else(|| format!("{}{}", self.found, self.inputs))
    }

    /// The replay line.
    pub(crate) fn line(&self) -> String {
        format!("{}{}", self.replay, self.inputs)
    }
}

impl CampaignReport {
    pub(crate) fn failed_runs(&self) -> usize {
        self.causes.values().sum()
    }

    /// Families that were enabled in some run, but never took effect. They tested nothing.
    pub(crate) fn inert(&self) -> Vec<FaultFamily> {
        self.on.keys().copied().filter(|family| !self.acted.contains_key(family)).collect()
    }

    /// Statistics of the checks, by name.
    pub(crate) fn assertions(&self) -> BTreeMap<String, AssertionStats> {
        self.checks.results()
    }

    /// The checks that did not keep their contracts.
    pub(crate) fn violations(&self) -> Vec<ContractViolation> {
        contract_violations(&self.checks)
    }
}

/// A longer replay line stays in its files.
pub const TYPED_BYTES_MAX: usize = 16_000;
/// Default maximum time to shrink failures.
pub(crate) const SHRINK_TIME_MAX: Duration = Duration::from_secs(60);
/// Maximum number of causes whose first run is saved, shrunk and explained. The report has one line for each other
/// cause.
pub(crate) const CAUSES_SHOWN_MAX: usize = 8;
