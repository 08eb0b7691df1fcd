//! Handles a failed run: reports it, saves it, and shrinks it.

use std::path::Path;

use crate::campaign::progress::{Progress, print_now};
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::regressions::{self, RegressionsError};
use crate::campaign::search::Campaign;
use crate::campaign::shrink::{Limits, Shrunk, shrink_best};
use crate::campaign::{CAUSES_SHOWN_MAX, FailedRun};
use crate::failure::Failure;
use crate::random::choice::is_branched;
use crate::run::request::Request;

impl Campaign<'_> {
    /// Adds a failed run to the report. `is_saved` says whether its replay line came from the user.
    pub(super) fn take_failure(
        &mut self,
        replay: Replay,
        inputs: Inputs,
        is_saved: bool,
        cause: String,
        failures: Vec<Failure>,
        hash: u64,
    ) {
        let count = self.report.causes.entry(cause.clone()).or_default();
        *count += 1;
        let is_first = *count == 1;
        let mut run =
            FailedRun { seed: replay.seed, failures, shrunk: None, replay, hash, inputs, cause, is_first };
        if is_first && self.report.causes.len() <= CAUSES_SHOWN_MAX {
            self.explain(&mut run, is_saved);
        }
        if is_first || self.plan.lists_runs || self.report.failed.len() < FAILED_RUNS_KEPT {
            self.report.failed.push(run);
        }
    }

    /// Reports a run, and saves it in the regression file. Then shrinks it, and replaces it with the shrunk run.
    fn explain(&mut self, run: &mut FailedRun, is_saved: bool) {
        let (first, what_failed) = (run.replay.clone(), run.failures[0].to_string());
        if let Some(command) = &self.plan.reproduce_command {
            let (name, seed) = (&self.plan.name, run.seed);
            let command = format!("SIM_REPLAY='{}' {command}", run.line());
            print_now(format_args!(
                "{name}: seed {seed} failed: {what_failed}\n  reproduce unshrunk with: {command}"
            ));
        }
        let file = self.plan.regressions.as_deref().filter(|_| !is_saved);
        let added = file.filter(|path| {
            let added = regressions::add(path, &first, &run.inputs, &what_failed);
            added.inspect_err(|error| self.note_of_file(path, error)).unwrap_or(false)
        });
        run.shrunk = self.shrink(&first, &run.cause);
        let Some(shrunk) = run.shrunk.as_ref().filter(|shrunk| shrunk.tape.len() <= CHOICES_PRINTED_MAX)
        else {
            return;
        };
        (run.replay.seed, run.replay.tape) = (shrunk.seed, Some(shrunk.tape.clone()));
        run.hash = shrunk.hash;
        if let (Some(path), Some(failure)) = (added, shrunk.failures.first())
            && run.replay != first
            && let Err(error) =
                regressions::replace(path, &first, &run.replay, &run.inputs, &failure.to_string())
        {
            self.note_of_file(path, &error);
        }
    }

    fn shrink(&mut self, replay: &Replay, cause: &str) -> Option<Shrunk> {
        if self.plan.shrink_runs_max == 0 {
            return None;
        }
        let record = || self.scenario.run(&Request { keeps_tape: true, ..replay.request() }).report.tape;
        let tape = replay.tape.clone().filter(|tape| !is_branched(tape)).unwrap_or_else(record);
        let progress = Progress::start(&self.plan.name);
        let time_max = self.plan.shrink_time_max.saturating_sub(self.shrinking);
        let is_late = |runs, choices| {
            progress.report_shrinking(replay.seed, runs, choices);
            progress.elapsed() >= time_max
        };
        let limits = Limits { runs_max: self.plan.shrink_runs_max, is_late: &is_late };
        // The shrunk line has the configuration of this one, so all runs must have its version of the search.
        let (inner, config) = (self.scenario, replay.config);
        let scenario = |request: &Request| inner.run(&Request { config, ..request.clone() });
        let shrunk = shrink_best(&scenario, replay.seed, tape, cause, limits);
        self.shrinking += progress.elapsed();
        shrunk
    }

    fn note_of_file(&mut self, path: &Path, error: &RegressionsError) {
        self.report.notes.push(format!("{}: {error}", path.display()));
    }
}

/// A longer tape is not printed. The replay line then reproduces the run unshrunk.
const CHOICES_PRINTED_MAX: usize = 500;
/// Number of failed runs after which a report that does not list all runs keeps only new causes.
const FAILED_RUNS_KEPT: usize = 100;
