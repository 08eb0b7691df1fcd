//! Runs the command on disks that get full, and judges the files that it leaves.
//!
//! Workers [sweep](crate::crash::sweep) over many full disks. Each that they leave out gets a whole run, so they change only the cost.

use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use samestep_guest::snapshots;
use samestep_sim::crash::{Fill, map_in_order};
use serde::{Deserialize, Serialize};

use super::blame::first_suspects;
use super::comparison::Wrong;
use super::results::Results;
use crate::crash::baseline::Baseline;
use crate::crash::calls;
use crate::crash::judge::{Coverage, Rejection};
use crate::crash::node::{Aftermath, NoVerdict, Space, Symptom, is_past};
use crate::crash::rule::losses::{dropped_updates, lost_copy};
use crate::crash::rule::ruling::Gap;
use crate::crash::rule::versions::unknown_and_wrong_files;
use crate::crash::scene::{Scene, Suspect};
use crate::crash::sweep::{SNAPSHOTS_MAX, Sweep};

pub(super) struct Trials<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) results: &'a Results<'a>,
    pub(super) jobs: usize,
    /// No run begins after this.
    pub(super) end: Option<Instant>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Outcome {
    Checked {
        coverage: Coverage,
        /// Set if the check fails.
        symptom: Option<Symptom>,
        /// The first files that may have failed it.
        suspects: Vec<Suspect>,
    },
    /// The files that have neither their old nor their new contents, and the `losses` in the others.
    Compared { unknown: Vec<(PathBuf, Gap)>, losses: Vec<(PathBuf, Gap)>, wrong: Vec<Wrong> },
    /// A detector has reported a bug in the command.
    Detected(Symptom),
}

/// The number of full disks to try at once, out of `count`.
pub(super) fn batch_size(count: usize, jobs: usize) -> usize {
    if count < SNAPSHOTS_MAX {
        return jobs;
    }
    // Each sweep repeats the start of the command, and each branch repeats the part since its snapshot. This balances the two.
    jobs.saturating_mul(SNAPSHOTS_MAX * (count / SNAPSHOTS_MAX).isqrt())
}

impl Trials<'_> {
    /// Each fill has the index of its step, and they are in that order. A result is `None` if the time has ended.
    pub(super) fn run(&self, fills: &[(usize, Fill)]) -> Vec<Option<Result<Outcome, NoVerdict>>> {
        let trials: Vec<_> = fills.iter().zip(self.sweep_all(fills)).collect();
        map_in_order(&trials, self.jobs, |((_, fill), swept)| {
            let whole_run = || {
                self.outcome(
                    *fill,
                    self.baseline.run_on_full_disk(&self.results.judge.node, Space::Until(*fill))?,
                )
            };
            swept.clone().map(Ok).or_else(|| (!is_past(self.end)).then(whole_run))
        })
    }

    fn sweep_all(&self, fills: &[(usize, Fill)]) -> Vec<Option<Outcome>> {
        let mut outcomes = vec![None; fills.len()];
        if fills.len() < SNAPSHOTS_MAX || is_past(self.end) {
            return outcomes;
        }
        let size = fills.len().div_ceil(self.jobs).max(SNAPSHOTS_MAX);
        let sweeps = (0..).step_by(size).zip(fills.chunks(size));
        let workers: Vec<_> = sweeps.filter_map(|(first, fills)| Some((first, self.fork(fills)?))).collect();
        for (first, (id, replies)) in workers {
            for line in BufReader::new(replies).lines().map_while(Result::ok) {
                if let Ok((index, outcome)) = serde_json::from_str::<(usize, Outcome)>(&line) {
                    outcomes[first + index] = Some(outcome);
                }
            }
            snapshots::join_worker(id);
        }
        outcomes
    }

    /// Returns the id of a worker, and a pipe with a line from each of its branches.
    fn fork(&self, fills: &[(usize, Fill)]) -> Option<(i32, PipeReader)> {
        let (replies, mut pipe) = io::pipe().ok()?;
        if let Some(id) = snapshots::fork_plain_worker().ok()? {
            return Some((id, replies));
        }
        let steps = self.baseline.steps();
        let timed = fills.iter().map(|(step, fill)| (steps[*step].time, *fill)).collect();
        let sweep = Arc::new(Sweep { fills: timed, end: self.end, chosen: OnceLock::new() });
        // The frames above belong to the process of the search.
        let _has_no_reply = catch_unwind(AssertUnwindSafe(|| -> Option<()> {
            let aftermath = self
                .baseline
                .run_on_full_disk(&self.results.judge.node, Space::Swept(Arc::clone(&sweep)))
                .ok()?;
            let index = *sweep.chosen.get()?;
            // The branch counts only if it has met its full disk as a whole run would.
            aftermath
                .run
                .recording
                .steps
                .iter()
                .find(|step| calls::has_failed(step))
                .filter(|it| it.time == sweep.fills[index].0)?;
            let outcome = self.outcome(fills[index].1, aftermath.clone()).ok()?;
            pipe.write_all((serde_json::to_string(&(index, outcome)).ok()? + "\n").as_bytes()).ok()?;
            // Freeing the recording would take time in proportion to the whole run.
            snapshots::exit(0)
        }));
        snapshots::exit(0)
    }

    fn outcome(&self, fill: Fill, aftermath: Aftermath) -> Result<Outcome, NoVerdict> {
        if !aftermath.run.recording.steps.iter().rev().any(calls::has_failed) {
            return Err(NoVerdict(
                "the command made other calls when it was repeated. Has one of its files changed?".to_owned(),
            ));
        }
        if let Some(symptom) = aftermath.detected_bug() {
            return Ok(Outcome::Detected(symptom));
        }
        let scene = Scene::of_full_disk(self.baseline, fill, aftermath);
        if self.baseline.check.is_none() {
            let (unknown, wrong) = unknown_and_wrong_files(&scene);
            let (node, mut losses) = (&self.results.judge.node, Vec::new());
            if self.results.is_spotless() {
                losses.extend(lost_copy(&scene, node, &self.results.comparison.sources)?);
                losses.extend(dropped_updates(&scene, node)?);
            }
            return Ok(Outcome::Compared {
                unknown,
                losses,
                wrong: self.results.judge_full_disk(&scene, &wrong)?,
            });
        }
        let check = self.results.judge.node.run_check(&scene.aftermath)?;
        let rejection = Rejection::of(self.baseline, &scene.aftermath, &check);
        Ok(Outcome::Checked {
            coverage: self.results.judge.coverage_of(&scene.aftermath, &check),
            suspects: rejection.iter().flat_map(|it| first_suspects(&scene, it)).collect(),
            symptom: rejection.map(|it| it.symptom),
        })
    }
}
