//! Runs the command on disks that get full, and judges the files that it leaves.
//!
//! Workers [sweep](super::sweep) over many full disks. Each that they leave out gets a whole run, so they change only the cost.

use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use samestep_guest::snapshots;
use samestep_sim::crash::{Fill, map_in_order};
use serde_json::{Value, json};

use super::baseline::Baseline;
use super::calls::{self, Mistake};
use super::judge::{self, Judge, Verdict};
use super::node::{Aftermath, NoVerdict, Node, Space};
use super::sweep::{SNAPSHOTS_MAX, Sweep};
use crate::terminal::note;

pub(super) struct Trials<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) node: &'a Node,
    pub(super) judge: &'a Judge<'a>,
    pub(super) jobs: usize,
    /// No run begins after this.
    pub(super) end: Option<Instant>,
}

#[derive(Clone)]
pub(super) enum Outcome {
    Checked {
        verdict: Verdict,
        has_seen_change: bool,
    },
    /// With the first wrong files.
    Compared(Vec<(String, Option<Mistake>)>),
}

impl Trials<'_> {
    /// Each fill has the index of its step, and they are in that order. A result is `None` if the time has ended.
    pub(super) fn run(&self, fills: &[(usize, Fill)]) -> Vec<Option<Result<Outcome, NoVerdict>>> {
        let trials: Vec<_> = fills.iter().zip(self.sweep_all(fills)).collect();
        map_in_order(&trials, self.jobs, |((_, fill), swept)| {
            let whole_run = || self.outcome(&self.baseline.run_on_full_disk(self.node, Space::Until(*fill))?);
            swept.clone().map(Ok).or_else(|| self.has_time().then(whole_run))
        })
    }

    fn sweep_all(&self, fills: &[(usize, Fill)]) -> Vec<Option<Outcome>> {
        let mut outcomes = vec![None; fills.len()];
        if fills.len() < SNAPSHOTS_MAX {
            return outcomes;
        }
        let size = fills.len().div_ceil(self.jobs).clamp(SNAPSHOTS_MAX, SWEEP_FILLS_MAX);
        let sweeps: Vec<_> = (0..).step_by(size).zip(fills.chunks(size)).collect();
        for together in sweeps.chunks(self.jobs).take_while(|_| self.has_time()) {
            if self.end.is_none() {
                note(&format!("  {} of {} full disks", together[0].0, fills.len()));
            }
            let workers: Vec<_> =
                together.iter().filter_map(|(first, fills)| Some((first, self.fork(fills)?))).collect();
            for (first, (id, replies)) in workers {
                for line in BufReader::new(replies).lines().map_while(Result::ok) {
                    if let Ok((index, value)) = serde_json::from_str::<(usize, Value)>(&line) {
                        outcomes[first + index] = Outcome::from_json(value);
                    }
                }
                snapshots::join_worker(id);
            }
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
        let _has_replied = catch_unwind(AssertUnwindSafe(|| {
            let aftermath =
                self.baseline.run_on_full_disk(self.node, Space::Swept(Arc::clone(&sweep))).ok()?;
            let index = *sweep.chosen.get()?;
            // The branch counts only if it has met its full disk as a whole run would.
            aftermath
                .run
                .recording
                .steps
                .iter()
                .find(|step| calls::has_failed(step))
                .filter(|it| it.time == sweep.fills[index].0)?;
            pipe.write_all(
                format!("{}\n", json!([index, self.outcome(&aftermath).ok()?.to_json()])).as_bytes(),
            )
            .ok()
        }));
        snapshots::exit(0)
    }

    fn outcome(&self, aftermath: &Aftermath) -> Result<Outcome, NoVerdict> {
        let (subject, steps) = (self.baseline.subject(), &aftermath.run.recording.steps);
        let Some(failed) = steps.iter().find(|step| calls::has_failed(step)) else {
            return Err(NoVerdict(
                "the command made other calls when it was repeated. Has one of its files changed?".to_owned(),
            ));
        };
        if subject.check.is_some() {
            let check = self.node.run_check(aftermath)?;
            return Ok(Outcome::Checked {
                verdict: judge::verdict(&check),
                has_seen_change: self.judge.sees_change(aftermath, &check),
            });
        }
        let mut wrong: Vec<PathBuf> = self.baseline.wrong_files(aftermath).into_keys().collect();
        let last_name = steps.iter().rfind(|step| step.file == failed.file).map(|step| &step.path);
        wrong.sort_by_key(|path| Some(path) != last_name);
        let explain = |path: &PathBuf| (subject.show(path), Mistake::find(steps, path, false));
        Ok(Outcome::Compared(wrong.iter().take(FILES_MAX).map(explain).collect()))
    }

    fn has_time(&self) -> bool {
        self.end.is_none_or(|end| Instant::now() < end)
    }
}

impl Outcome {
    fn to_json(&self) -> Value {
        match self {
            Self::Checked { verdict, has_seen_change } => json!([verdict, has_seen_change]),
            Self::Compared(wrong) => {
                wrong.iter().map(|(file, mistake)| json!([file, mistake.map(|it| it as usize)])).collect()
            }
        }
    }

    fn from_json(value: Value) -> Option<Self> {
        if let Ok((verdict, has_seen_change)) = serde_json::from_value(value.clone()) {
            return Some(Self::Checked { verdict, has_seen_change });
        }
        let wrong: Vec<(String, Option<usize>)> = serde_json::from_value(value).ok()?;
        Some(Self::Compared(
            wrong.into_iter().map(|(file, number)| (file, number.map(|it| Mistake::ALL[it]))).collect(),
        ))
    }
}

/// With more, a branch would repeat too much of the run since its snapshot.
const SWEEP_FILLS_MAX: usize = 4 * SNAPSHOTS_MAX;
/// A later file is mostly wrong because its own write has failed, and that write has its own full disk.
const FILES_MAX: usize = 8;
