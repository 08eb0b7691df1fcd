//! Handles a failed run: reports it, saves it, and shrinks it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use crate::campaign::policy::{Announcement, TestPolicy};
use crate::campaign::progress::{Progress, print_now};
use crate::campaign::replay_line::regressions::{self, RegressionsError};
use crate::campaign::replay_line::saved::{Saved, hash_of_cause};
use crate::campaign::replay_line::{Replay, TEXT_BYTES_MAX};
use crate::campaign::search::Campaign;
use crate::campaign::search::points::shorten_story;
use crate::campaign::shrink::{Limits, Shrunk, needs, shrink_best};
use crate::campaign::{CAUSES_SHOWN_MAX, FailedRun};
use crate::failure::limit::is_stop_requested;
use crate::failure::note::NoteKind;
use crate::failure::rank::Rank;
use crate::random::conditions::{Need, fraction};
use crate::run::request::Request;

/// The causes of the failures so far. A run of a better [`Rank`] replaces the one that represents its cause.
#[derive(Debug, Default)]
pub(super) struct Causes {
    /// The run that represents each: its index among the failed runs, and whether it was explained.
    shown: BTreeMap<String, (usize, bool)>,
    /// Number of causes that have a run without a crash in a first start.
    ordinary: usize,
    /// The runs with such a crash wait until the search is over.
    first_start: Vec<usize>,
    /// The runs that this search has added to the regression file.
    added: Vec<usize>,
    /// The lines of the regression file that this search repeats.
    pub(super) saved: Vec<Saved>,
    /// Number of causes when the results were last saved.
    saved_count: usize,
    /// Time spent on shrinking so far.
    shrinking: Duration,
}

impl Causes {
    pub(super) const fn has_ordinary(&self) -> bool {
        self.ordinary > 0
    }
}

impl Campaign<'_> {
    /// Adds a failed run to the report.
    pub(super) fn take_failure(&mut self, mut run: FailedRun) {
        *self.report.causes.entry(run.cause.clone()).or_default() += 1;
        let shown = self.causes.shown.get(&run.cause).copied();
        run.is_first = shown.is_none_or(|(index, _)| run.rank < self.report.failed[index].rank);
        // The cause keeps its position in the report.
        let replaced =
            shown.filter(|(index, _)| run.is_first && self.report.failed[*index].rank != Rank::FirstStart);
        if let Some((index, is_explained)) = replaced {
            std::mem::swap(&mut run, &mut self.report.failed[index]);
            run.is_first = false;
            if is_explained {
                self.explain(index, false);
            }
        }
        if run.is_first {
            self.show(run);
        } else if self.plan.lists_runs || self.report.failed.len() < FAILED_RUNS_KEPT {
            self.report.failed.push(run);
        }
        // The cost of saving grows with the causes, so a search with very many saves them in batches.
        if self.report.first_runs.len() > self.causes.saved_count + self.causes.saved_count / 64 {
            self.save_results(false);
        }
    }

    /// Lets `run` represent its cause.
    fn show(&mut self, run: FailedRun) {
        let (index, waits) = (self.report.failed.len(), run.rank == Rank::FirstStart);
        let position = if waits {
            self.causes.first_start.push(index);
            self.causes.first_start.len()
        } else {
            self.causes.ordinary += 1;
            self.causes.ordinary
        };
        let is_explained = position <= CAUSES_SHOWN_MAX && !waits;
        if let Some((replaced, _)) = self.causes.shown.insert(run.cause.clone(), (index, is_explained)) {
            self.report.failed[replaced].is_first = false;
        }
        self.report.failed.push(run);
        if is_explained {
            self.explain(index, true);
        } else if position <= CAUSES_SHOWN_MAX {
            self.announce(&self.report.failed[index]);
        }
    }

    /// Explains the failures after crashes in a first start, with the time for shrinking that the others have left.
    pub(super) fn explain_first_start_failures(&mut self) {
        let mut indices = std::mem::take(&mut self.causes.first_start);
        // Callers of `CheckReport::replays` expect that the first line of each cause is shrunk.
        indices.retain(|index| self.report.failed[*index].is_first || self.plan.lists_runs);
        indices.into_iter().take(CAUSES_SHOWN_MAX).for_each(|index| self.explain(index, false));
    }

    /// Prints a failure at once, so that it is not lost if the search is interrupted.
    fn announce(&self, run: &FailedRun) {
        let message = run.failures[0].to_string();
        let after = if run.rank == Rank::FirstStart { " after a crash in a first start" } else { "" };
        let text = match &self.plan.announcement {
            None => return,
            Some(Announcement::Headline) => message.split('\n').next().unwrap_or_default().to_owned(),
            Some(Announcement::WithCommand(test)) => {
                format!("{message}\n  reproduce unshrunk with: {}", test.replay_command(&run.line()))
            }
        };
        print_now(format_args!("{}: {} failed{after}: {text}", self.plan.name, run.name()));
    }

    /// Saves the failed run at `index`, shrinks it, and measures its rate. A kill loses only the step that it interrupts.
    fn explain(&mut self, index: usize, is_new: bool) {
        let was_running = self.stopwatch.set_running(!self.plan.policy.pauses_while_shrinking);
        let run = &mut self.report.failed[index];
        let before = self
            .causes
            .saved
            .iter()
            .find(|it| self.plan.policy.keeps_saved_lines && fails_as_before(run, it));
        let before = before.and_then(|saved| saved.facts.as_ref());
        run.awaits_shrinking =
            !run.is_abandoned && self.plan.shrink_runs_max > 0 && before.is_none_or(|it| it.unshrunk);
        run.facts.iter_mut().for_each(|facts| facts.inherit(before));
        let file = self.plan.regressions.as_deref().filter(|_| !run.is_abandoned && run.is_first);
        let (saved, is_saved, is_in_file) = (run.saved(), run.is_saved, before.is_some());
        let mut add =
            |path| regressions::add(path, &saved).inspect_err(|error| self.note_of_file(path, error));
        let file = file.filter(|path| if is_saved { is_in_file } else { add(path).unwrap_or(false) });
        self.save_results(false);
        if is_new {
            self.announce(&self.report.failed[index]);
        }
        self.save_results(true);
        let shrunk = self.shrink(index).filter(fits_line);
        let run = &mut self.report.failed[index];
        run.awaits_shrinking = false;
        if let Some(shrunk) = shrunk {
            run.replay.seed = shrunk.seed;
            run.replay.tape = run.replay.outline().join(Some(shrunk.tape.clone()));
            run.rank = shrunk.rank;
            run.hash = shrunk.hash;
            if let Some(facts) = &mut run.facts {
                facts.hash = format!("{:016x}", shrunk.hash);
                facts.faults = shrunk.fault_count;
                facts.delay_micros = shrunk.delay_micros;
                let has_moved = run.found.tape.as_ref().map_or(0, fraction) != fraction(&shrunk.tape);
                facts.needs = match shrunk.delay_micros {
                    Some(0) => needs::find(self.scenario, &run.replay, &run.cause),
                    // Shrinking moves the start only if that replaces a delay.
                    _ => has_moved.then_some(Need::Fraction).into_iter().collect(),
                };
                facts.effects.clone_from(&shrunk.effects);
                facts.unshrunk = is_stop_requested();
            }
            run.shrunk = Some(shrunk);
            self.save_change(index, file, &saved.replay);
            self.save_rate(index, file, !self.plan.policy.skips_rates);
        }
        self.causes.added.retain(|other| *other != index);
        self.causes.added.extend(file.filter(|_| !is_saved).map(|_| index));
        self.stopwatch.set_running(was_running);
    }

    /// Adds the runs after each find to its rate, and the later causes to its line.
    pub(super) fn complete_rates(&mut self) {
        for index in std::mem::take(&mut self.causes.added) {
            let file = self.plan.regressions.as_deref();
            self.save_rate(index, file, false);
            let run = &self.report.failed[index];
            if run.facts.as_ref().is_some_and(|facts| !facts.beside.is_empty()) {
                self.save_change(index, file, &run.regression().replay);
            }
        }
    }

    fn save_rate(&mut self, index: usize, file: Option<&Path>, makes_runs: bool) {
        let rate = self.measure_rate(index, makes_runs);
        let run = &mut self.report.failed[index];
        if let Some(facts) = &mut run.facts
            && rate.map(|it| it.runs) > facts.similar.map(|it| it.runs)
        {
            facts.similar = rate;
            let replay = run.regression().replay;
            self.save_change(index, file, &replay);
        }
    }

    /// Saves the failed run at `index`, whose line in the regression `file` was `before`.
    fn save_change(&mut self, index: usize, file: Option<&Path>, before: &Replay) {
        if let Some(path) = file
            && let Err(error) = regressions::replace(path, before, &self.report.failed[index].regression())
        {
            self.note_of_file(path, &error);
        }
        self.save_results(true);
    }

    fn save_results(&mut self, wants_stories: bool) {
        self.causes.saved_count = self.report.first_runs.len();
        let causes: BTreeSet<String> =
            self.report.first_runs.keys().take(BESIDE_MAX).map(|it| hash_of_cause(it)).collect();
        let facts =
            self.report.failed.iter_mut().filter(|run| run.is_first).filter_map(|run| run.facts.as_mut());
        for facts in facts.filter(|_| TestPolicy::of(self.report.kind).tolerates_other_causes) {
            facts.beside = causes.iter().filter(|it| Some(*it) != facts.cause.as_ref()).cloned().collect();
        }
        (self.save)(&self.report, wants_stories && !is_stop_requested());
    }

    fn shrink(&mut self, index: usize) -> Option<Shrunk> {
        let run = &self.report.failed[index];
        let time_max = self.plan.shrink_time_max.saturating_sub(self.causes.shrinking);
        if !run.awaits_shrinking || time_max.is_zero() || is_stop_requested() {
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
            progress.report_shrinking(runs, faults);
            progress.elapsed() >= time_max || is_stop_requested()
        };
        let limits = Limits { runs_max: self.plan.shrink_runs_max, is_late: &is_late };
        let mut shrunk = shrink_best(&scenario, &replay.request(), &run.cause, limits);
        if outline.point.is_some() {
            let sites = self.schedule.sites_at(outline.point).untried(replay.seed);
            let means = (sites, self.schedule.facts.parts.delay_limits().total);
            shrunk = shrunk.map(|best| shorten_story(&scenario, best, &run.cause, means, limits));
        }
        self.causes.shrinking += progress.elapsed();
        shrunk
    }

    fn note_of_file(&mut self, path: &Path, error: &RegressionsError) {
        self.report.notes.push(NoteKind::Warning.note(format!("{}: {error}", path.display())));
    }
}

/// Whether `run` repeats this line, with its error and with no more faults. Shrinking it again would gain nothing.
fn fails_as_before(run: &FailedRun, saved: &Saved) -> bool {
    saved.replay == run.replay
        && saved.key == run.saved().key
        && saved.facts.as_ref().zip(run.facts.as_ref()).is_some_and(|(then, now)| now.faults <= then.faults)
}

/// Whether the parser accepts the line of this run, with about 500,000 decisions at most.
fn fits_line(shrunk: &Shrunk) -> bool {
    Replay { tape: Some(shrunk.tape.clone()), ..Replay::of_seed(0) }.to_string().len()
        < TEXT_BYTES_MAX / 16 * 15
}

/// Maximum number of causes that a saved line names.
const BESIDE_MAX: usize = 32;
/// Number of failed runs after which a report that does not list all runs keeps only new causes.
const FAILED_RUNS_KEPT: usize = 100;
