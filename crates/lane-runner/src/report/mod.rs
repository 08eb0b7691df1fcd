//! Reports on a check, in several formats. All are made from a `Judged` record.

mod cause;
mod escaped;
mod file;
mod html;
mod json;
pub mod junit;
mod junit_cases;
mod text;

use std::path::PathBuf;
use std::time::Duration;

use samestep_replay_traits::{Expectation, Seed};

pub(crate) use crate::report::file::{ReportFile, write_masked};
pub(crate) use crate::report::text::{headline, kept_path, layout_note};

use crate::plan::factor::Override;
use crate::plan::variation::Variation;
use crate::record::{Choice, LaneRecord, Part, Record, surroundings};
use crate::verdict::{LockCheck, Verdict};

/// A record with its verdicts.
#[derive(Debug)]
pub(crate) struct Judged<'a> {
    pub(crate) record: &'a Record,
    pub(crate) setting: Setting,
    /// One per lane of the record.
    pub(crate) lanes: Vec<LaneReport>,
    pub(crate) summary: Summary,
}

/// The verdict on a lane and its times, after all runs.
#[derive(Debug)]
pub(crate) struct LaneReport {
    pub(crate) name: String,
    pub(crate) seed: Seed,
    pub(crate) verdict: Verdict,
    pub(crate) run_count: u32,
    pub(crate) run_mean: Duration,
    pub(crate) kept: Kept,
}

/// Files that were kept of a failed lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    /// The files with transcripts or output.
    pub(crate) paths: Vec<PathBuf>,
    /// The path and error of a file that could not be written.
    pub(crate) failure: Option<String>,
}

/// The context that a report needs.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// The command that runs these lanes.
    pub(crate) command: String,
    /// Path of the lock file, which may not exist.
    pub(crate) lock_path: PathBuf,
    /// The machines, and the iterations of each.
    pub(crate) parts: Vec<Part>,
}

impl<'a> Judged<'a> {
    /// Combines a record with the reports on its lanes.
    pub(crate) fn new(record: &'a Record, setting: Setting, lanes: Vec<LaneReport>) -> Self {
        let mut summary = Summary::default();
        for lane in &lanes {
            summary.handle_verdict(&lane.verdict);
        }
        let coverages = || record.parts.iter().filter_map(|part| part.coverage.as_ref());
        if summary.failed == 0 && coverages().any(|coverage| coverage.misses_all_output) {
            summary.gap = Some(Gap::NoOutput);
        } else if summary.failed == 0 && coverages().any(|coverage| coverage.misses_simulation) {
            summary.gap = Some(Gap::FailedSimulation);
        }
        Self { record, setting, lanes, summary }
    }

    /// Fails the check unless it has run a lane that is no canary.
    pub(crate) fn require_lane(&mut self) {
        let has_run = |(lane, report): (&LaneRecord, &LaneReport)| {
            lane.missing.is_none()
                && lane.tally.expectation() == Expectation::Same
                && !matches!(report.verdict, Verdict::Skipped { .. })
        };
        if !self.record.lanes.iter().zip(&self.lanes).any(has_run) {
            self.summary.gap = Some(Gap::NoLane);
        }
    }
}

impl LaneReport {
    pub(crate) fn new(lane: &LaneRecord, verdict: Verdict, kept: Kept) -> Self {
        let LaneRecord { name, seed, tally, .. } = lane;
        let (run_count, run_mean) = (tally.run_count(), tally.run_mean());
        Self { name: name.clone(), seed: *seed, verdict, run_count, run_mean, kept }
    }

    /// Total time of its runs.
    pub(crate) fn busy(&self) -> Duration {
        self.run_mean * self.run_count
    }
}

impl Setting {
    /// The context of the first part.
    pub(crate) fn new(parts: &[Part]) -> Self {
        let first = parts.first();
        Self {
            command: first.map_or_default(|part| part.command.clone()),
            lock_path: first.map_or_default(|part| part.lock_path.clone()),
            parts: parts.to_vec(),
        }
    }

    /// The variation of an iteration.
    pub(crate) fn surroundings(&self, variation: u32) -> Variation {
        surroundings(&self.parts, variation)
    }

    /// The command that reproduces some iterations of a lane.
    pub(crate) fn reproduce_command(&self, lane: &str, seed: Seed, variations: &[u32]) -> String {
        self.invocation(lane, Some(seed), variations.iter().map(|number| format!("--variation {number}")))
    }

    /// The command that prints the transcript of one run. `iteration` may end with further options.
    pub(crate) fn show(&self, lane: &str, seed: Seed, iteration: &str, overrides: &[Override]) -> String {
        let overrides = overrides.iter().map(|other| format!("--vary {other}"));
        self.invocation(lane, Some(seed), [format!("--show {iteration}")].into_iter().chain(overrides))
    }

    /// The command that writes the entry of a lane to the lock file.
    pub(crate) fn bless(&self, lane: &str) -> String {
        self.invocation(lane, None, ["--bless".to_owned()])
    }

    fn invocation(
        &self,
        lane: &str,
        seed: Option<Seed>,
        options: impl IntoIterator<Item = String>,
    ) -> String {
        let subject = self.parts.first().and_then(|part| part.subject.clone());
        let mut words = vec![self.command.clone()];
        if subject.is_none() {
            words.push(format!("--lane {lane}"));
            words.extend(seed.map(|seed| format!("--seed {seed}")));
        }
        words.extend(options.into_iter().chain(subject));
        words.join(" ")
    }
}

/// Number of lanes by verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skipped: usize,
    pub(crate) caught: usize,
    pub(crate) not_compared: usize,
    pub(crate) gap: Option<Gap>,
}

/// The reason why a check proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Gap {
    #[error(
        "the check has run no lane except canaries, so it proves nothing: add a lane to the program, or use a machine \
         that can run one"
    )]
    NoLane,
    #[error(
        "the command prints nothing, and writes only files that are not compared: name its product with `--output \
         PATH`, or pass `--compare exit-code`"
    )]
    NoOutput,
    #[error(
        "the simulated runs failed, so the date, the host name and the user were not varied: `--show 0 --simulated` shows \
         the failure, and `--native` accepts the native runs alone"
    )]
    FailedSimulation,
}

impl Summary {
    /// Counts a lane.
    fn handle_verdict(&mut self, verdict: &Verdict) {
        match verdict {
            Verdict::Passed { compared, .. } => {
                self.passed += 1;
                self.not_compared += usize::from(matches!(compared, LockCheck::OtherSeed { .. }));
            }
            Verdict::Caught { .. } => self.caught += 1,
            Verdict::Skipped { .. } => self.skipped += 1,
            Verdict::Failed(_) => self.failed += 1,
        }
    }

    /// Whether the check passed: it has compared something, no lane failed, and a canary was caught.
    pub(crate) fn has_passed(&self, choice: Choice) -> bool {
        self.gap.is_none() && self.failed == 0 && (self.caught > 0 || choice == Choice::Repeat)
    }
}

const WRITES: &str = "writing to a String must not fail";

#[cfg(test)]
mod tests;
