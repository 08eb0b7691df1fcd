//! Handles a failed run: reports it, saves it, and shrinks it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::campaign::progress::{Progress, print_now};
use crate::campaign::replay_line::regressions::{self, RegressionsError};
use crate::campaign::replay_line::{Replay, TEXT_BYTES_MAX};
use crate::campaign::search::Campaign;
use crate::campaign::shrink::{Limits, Shrunk, shrink_best};
use crate::campaign::{CAUSES_SHOWN_MAX, FailedRun};
use crate::failure::limit::is_stop_requested;
use crate::failure::note::NoteKind;
use crate::failure::rank::Rank;
use crate::run::request::Request;

/// The causes of the failures so far. A run of a better [`Rank`] replaces the one that represents its cause.
#[derive(Debug, Default)]
pub(super) struct Causes {
    /// The run that represents each: its index among the failed runs, and whether it was explained.
    shown: BTreeMap<String, (usize, bool)>,
    /// Number of causes that have a run without a crash in a first start.
    ordinary: usize,
    /// The runs with such a crash wait until the search is over: their indices, and whether they came from the user.
    first_start: Vec<(usize, bool)>,
    /// Time spent on shrinking so far.
    shrinking: Duration,
}

impl Causes {
    pub(super) const fn has_ordinary(&self) -> bool {
        self.ordinary > 0
    }
}

impl Campaign<'_> {
    /// Adds a failed run to the report. `is_saved` says whether its replay line came from the user.
    pub(super) fn take_failure(&mut self, mut run: FailedRun, is_saved: bool) {
        *self.report.causes.entry(run.cause.clone()).or_default() += 1;
        let shown = self.causes.shown.get(&run.cause).copied();
        run.is_first = shown.is_none_or(|(index, _)| run.rank < self.report.failed[index].rank);
        match shown {
            _ if !run.is_first => {}
            // The cause keeps its position in the report.
            Some((index, is_explained)) if self.report.failed[index].rank != Rank::FirstStart => {
                if is_explained {
                    self.explain(&mut run, is_saved);
                }
                std::mem::swap(&mut run, &mut self.report.failed[index]);
                run.is_first = false;
            }
            _ => self.show(&mut run, is_saved),
        }
        if run.is_first || self.plan.lists_runs || self.report.failed.len() < FAILED_RUNS_KEPT {
            self.report.failed.push(run);
        }
    }

    /// Lets `run`, which is the next of the failed runs, represent its cause.
    fn show(&mut self, run: &mut FailedRun, is_saved: bool) {
        let (index, waits) = (self.report.failed.len(), run.rank == Rank::FirstStart);
        let position = if waits {
            self.causes.first_start.push((index, is_saved));
            self.causes.first_start.len()
        } else {
            self.causes.ordinary += 1;
            self.causes.ordinary
        };
        if position <= CAUSES_SHOWN_MAX {
            self.announce(run);
        }
        let is_explained = position <= CAUSES_SHOWN_MAX && !waits;
        if is_explained {
            self.explain(run, is_saved);
        }
        if let Some((replaced, _)) = self.causes.shown.insert(run.cause.clone(), (index, is_explained)) {
            self.report.failed[replaced].is_first = false;
        }
    }

    /// Explains the failures after crashes in a first start, with the time for shrinking that the others have left.
    pub(super) fn explain_first_start_failures(&mut self) {
        let mut failed = std::mem::take(&mut self.report.failed);
        let mut explained = 0;
        for (index, is_saved) in std::mem::take(&mut self.causes.first_start) {
            let run = &mut failed[index];
            // Callers of `CheckReport::replays` expect that the first line of each cause is shrunk.
            if (run.is_first || self.plan.lists_runs) && explained < CAUSES_SHOWN_MAX {
                explained += 1;
                self.explain(run, is_saved || !run.is_first);
            }
        }
        self.report.failed = failed;
    }

    /// Prints a failure at once, so that it is not lost if the search is interrupted.
    fn announce(&self, run: &FailedRun) {
        let Some(test) = &self.plan.announces_as else { return };
        let what_failed = &run.failures[0];
        let after = if run.rank == Rank::FirstStart { " after a crash in a first start" } else { "" };
        // The command has a short report. Its line is in the regression file.
        let command = if test.is_command() {
            String::new()
        } else {
            format!("\n  reproduce unshrunk with: {}", test.replay_command(&run.line()))
        };
        print_now(format_args!("{}: {} failed{after}: {what_failed}{command}", self.plan.name, run.name()));
    }

    /// Saves a run in the regression file. Then shrinks it, and replaces it with the shrunk run.
    fn explain(&mut self, run: &mut FailedRun, is_saved: bool) {
        if run.is_abandoned {
            return;
        }
        let file = self.plan.regressions.as_deref().filter(|_| !is_saved);
        let added = file.filter(|path| {
            regressions::add(path, &run.saved())
                .inspect_err(|error| self.note_of_file(path, error))
                .unwrap_or(false)
        });
        let was_running = self.stopwatch.set_running(!self.is_command);
        run.shrunk = self.shrink(run).filter(fits_line);
        if let Some(shrunk) = &run.shrunk {
            run.replay.seed = shrunk.seed;
            run.replay.tape = run.replay.outline().join(Some(shrunk.tape.clone()));
            run.rank = shrunk.rank;
            run.hash = shrunk.hash;
            if let Some(facts) = &mut run.facts {
                facts.hash = format!("{:016x}", shrunk.hash);
                facts.faults = shrunk.fault_count;
                facts.failed_starts = (shrunk.is_compose && !run.is_without_faults)
                    .then(|| self.count_failed_starts(&run.replay, &run.cause))
                    .flatten();
            }
            if let Some(path) = added
                && let Err(error) = regressions::replace(path, &run.found, &run.saved())
            {
                self.note_of_file(path, &error);
            }
        }
        self.stopwatch.set_running(was_running);
    }

    fn shrink(&mut self, run: &FailedRun) -> Option<Shrunk> {
        let time_max = self.plan.shrink_time_max.saturating_sub(self.causes.shrinking);
        if self.plan.shrink_runs_max == 0 || time_max.is_zero() || is_stop_requested() {
            return None;
        }
        let (inner, replay) = (self.scenario, &run.replay);
        let outline = replay.outline();
        let scenario = |request: &Request| {
            // The shrunk line has the configuration of this one, so all runs must have its version of the search.
            let mut outcome = inner.run(&Request { config: replay.config, outline, ..request.clone() });
            // A failure must not shrink to one that users may dismiss.
            if outcome.report.rank > run.rank {
                outcome.report.failures.clear();
            }
            outcome
        };
        let progress = Progress::start(&self.plan.name);
        let is_late = |runs, faults| {
            progress.report_shrinking(replay.seed, runs, faults);
            progress.elapsed() >= time_max || is_stop_requested()
        };
        let limits = Limits { runs_max: self.plan.shrink_runs_max, is_late: &is_late };
        let shrunk = shrink_best(&scenario, &replay.request(), &run.cause, limits);
        self.causes.shrinking += progress.elapsed();
        shrunk
    }

    fn note_of_file(&mut self, path: &Path, error: &RegressionsError) {
        self.report.notes.push(NoteKind::Warning.note(format!("{}: {error}", path.display())));
    }
}

/// Whether the parser accepts the line of this run, with about 500,000 decisions at most.
fn fits_line(shrunk: &Shrunk) -> bool {
    Replay { tape: Some(shrunk.tape.clone()), ..Replay::of_seed(0) }.to_string().len()
        < TEXT_BYTES_MAX / 16 * 15
}

/// Number of failed runs after which a report that does not list all runs keeps only new causes.
const FAILED_RUNS_KEPT: usize = 100;
