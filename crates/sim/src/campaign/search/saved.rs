//! Repeats the saved failures. A harmless change can make a line miss its bug, so one that passes also runs from other
//! starts.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{Campaign, timed};
use crate::campaign::parallel::run_in_order;
use crate::campaign::progress::Progress;
use crate::campaign::replay_line::saved::{Passes, Saved, other_path, other_starts};
use crate::campaign::replay_line::{Replay, regressions};
use crate::failure::limit::is_stop_requested;
use crate::failure::note::NoteKind::SavedFailure;
use crate::run::request::{Outcome, Request};
use crate::scenario::cluster::with_causes;

impl Campaign<'_> {
    /// `without_faults` is that run, if it was made.
    pub(super) fn replay_regressions(&mut self, without_faults: Option<&Outcome>) -> ControlFlow<()> {
        let (plan, scenario, is_command) = (self.plan, self.scenario, self.is_command);
        let Some(path) = &plan.regressions else { return ControlFlow::Continue(()) };
        // Without its saved runs, a test would pass although a known bug is back.
        let all = regressions::read_lines(path)
            .unwrap_or_else(|error| panic!("{}: {}", path.display(), with_causes(&error)));
        let mut lines: Vec<Saved> = all.into_iter().skip(self.shard.0 - 1).step_by(self.shard.1).collect();
        let members_of =
            |outcome: &Outcome| outcome.summary.as_ref().map(|it| it.members.clone()).unwrap_or_default();
        let members = LazyLock::new(|| {
            without_faults.map_or_else(|| members_of(&scenario.run(&Request::without_faults())), members_of)
        });
        for saved in &mut lines {
            saved.adapt(|| members.clone());
        }
        self.causes.saved.clone_from(&lines);
        let run = |index: usize| {
            let replay = &lines[index].replay;
            // Only a repetition shows a difference between two runs.
            let is_checked = !is_command || lines[index].may_diverge();
            timed(
                scenario,
                &Request { keeps_tape: !is_command, forbids_snapshot: true, ..replay.request() },
                is_checked,
                None,
            )
        };
        let (progress, mut passed, mut flow) =
            (Progress::start(&plan.name), Vec::new(), ControlFlow::Continue(()));
        run_in_order(lines.len(), plan.jobs, run, |index, (outcome, cost)| {
            let saved = &lines[index];
            self.note_changes(path, saved, &outcome);
            passed.extend(
                (outcome.is_compose() && outcome.failure().is_none() && !saved.is_known_in(&outcome))
                    .then_some(saved),
            );
            flow = self.take(outcome, cost, &saved.replay, true);
            progress.report_saved("saved failures", index + 1, lines.len());
            if is_stop_requested() { ControlFlow::Break(()) } else { flow }
        });
        flow?;
        self.try_other_starts(&passed)
    }

    /// `None` if a run was abandoned.
    pub(super) fn count_failed_starts(&self, replay: &Replay, cause: &str) -> Option<usize> {
        let (starts, scenario, mut count) = (other_starts(replay), self.scenario, Some(0));
        let run = |index: usize| scenario.run(&Request { forbids_snapshot: true, ..starts[index].request() });
        run_in_order(starts.len(), self.plan.jobs, run, |_, outcome| {
            let fails = outcome.cause().is_some_and(|other| other == cause);
            count = count.filter(|_| outcome.abandoned().is_none()).map(|count| count + usize::from(fails));
            count.map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
        });
        count
    }

    fn note_changes(&mut self, path: &Path, saved: &Saved, outcome: &Outcome) {
        let (path, seed) = (path.display(), saved.replay.seed);
        if !outcome.fits(saved.replay.config) {
            self.report.notes.push(SavedFailure.note(format!("{path}: the run of seed {seed} was saved with another test configuration, so it may no longer test its bug")));
        }
        let other_path = other_path(&saved.replay, outcome)
            .filter(|_| !outcome.is_compose() && outcome.failure().is_none());
        for change in saved.changes(outcome).into_iter().chain(other_path) {
            self.report.notes.push(SavedFailure.note(format!("{path}, seed {seed}: {change}")));
        }
    }

    /// Only the first failure of each line counts as a run of the search.
    fn try_other_starts(&mut self, lines: &[&Saved]) -> ControlFlow<()> {
        let (plan, scenario) = (self.plan, self.scenario);
        let starts =
            |line: usize| other_starts(&lines[line].replay).into_iter().map(move |replay| (line, replay));
        let mut runs: Vec<(usize, Replay)> = (0..lines.len()).flat_map(starts).collect();
        runs.sort_by_cached_key(|(_, replay)| (replay.outline().start, replay.config));
        let has_failed: Vec<AtomicBool> = lines.iter().map(|_| AtomicBool::new(false)).collect();
        let is_open = |line: usize| !has_failed[line].load(Ordering::Relaxed);
        let run = |index: usize| {
            let (line, replay) = &runs[index];
            (is_open(*line) && !is_stop_requested()).then(|| timed(scenario, &replay.request(), false, None))
        };
        let mut passes = vec![None::<Passes>; lines.len()];
        let (progress, mut flow) = (Progress::start(&plan.name), ControlFlow::Continue(()));
        run_in_order(runs.len(), plan.jobs, run, |index, result| {
            let (line, replay) = &runs[index];
            progress.report_saved("other starts of saved failures", index + 1, runs.len());
            let Some((outcome, cost)) = result.filter(|_| is_open(*line)) else { return flow };
            if outcome.failure().is_none() {
                passes[*line].get_or_insert_default().add(&outcome);
                return flow;
            }
            if outcome.abandoned().is_none() {
                has_failed[*line].store(true, Ordering::Relaxed);
                self.note_result(lines[*line], "its own run passes, but it fails from another start");
            }
            flow = self.take(outcome, cost, replay, true);
            flow
        });
        flow?;
        for (line, passes) in passes.into_iter().enumerate().filter(|(line, _)| is_open(*line)) {
            let text =
                passes.map_or_else(|| "it now passes".to_owned(), |passes| lines[line].pass_text(passes));
            self.note_result(lines[line], &text);
        }
        flow
    }

    fn note_result(&mut self, saved: &Saved, result: &str) {
        let name = if saved.message.is_empty() {
            format!("seed {}", saved.replay.seed)
        } else {
            saved.message.chars().take(MESSAGE_LETTERS_MAX).collect()
        };
        self.report.notes.push(SavedFailure.note(format!("saved failure ({name}): {result}")));
    }
}

const MESSAGE_LETTERS_MAX: usize = 100;
