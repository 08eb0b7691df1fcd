//! Makes a run, and repeats it to check that it is deterministic.

use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};

use crate::campaign::determinism::{compare, compare_with_process};
use crate::campaign::fresh_process::FreshProcess;
use crate::failure::{Failure, escaped};
use crate::run::request::{Outcome, Request, Scenario, Source};
use crate::scenario::cluster::with_causes;

/// Runs a scenario, and repeats it on another thread with another heap layout. If `process` is given, also repeats it
/// in a fresh process. A difference becomes the first failure of the run. Differences that occur by chance may not show
/// at once, so the run is repeated up to `attempts` times.
pub(crate) fn run_twice(
    scenario: &dyn Scenario,
    request: &Request,
    attempts: u32,
    process: Option<&FreshProcess>,
) -> Outcome {
    let mut outcome = scenario.run(request);
    compare_with_repetitions(scenario, request, &mut outcome, attempts, process);
    outcome
}

/// The part of [`run_twice`] after the first run, which gave `outcome`.
pub(crate) fn compare_with_repetitions(
    scenario: &dyn Scenario,
    request: &Request,
    outcome: &mut Outcome,
    mut attempts: u32,
    process: Option<&FreshProcess>,
) {
    if request.until_event.is_some() || outcome.abandoned().is_some() {
        return;
    }
    let request = &Request { forbids_snapshot: true, ..request.clone() };
    if outcome.source == Source::Snapshot {
        // This counts as a repetition, because the snapshot was in another process.
        let whole = scenario.run(request);
        if whole.abandoned().is_some() {
            return lose_pass(outcome, whole);
        }
        if whole.recording().is_same(&outcome.recording()) {
            outcome.source = Source::WholeRun;
            attempts = attempts.saturating_sub(1);
        } else {
            *outcome = Outcome { source: Source::RefutedSnapshot, ..whole };
        }
    }
    let first = outcome.recording();
    let abandoned = Mutex::new(None);
    let again = |keep| {
        let next = scenario.run(&Request { keep, ..request.clone() });
        let recording = next.recording();
        if next.abandoned().is_some() {
            *abandoned.lock().unwrap_or_else(PoisonError::into_inner) = Some(next);
        }
        recording
    };
    let mut divergence = (0..attempts).find_map(|_| compare(&first, &again).err());
    if let (None, Some(process)) = (&divergence, process) {
        // The configuration has the date, which may have changed since.
        let request = Request { config: Some(outcome.config), ..request.clone() };
        match compare_with_process(&first, &again, &|keep| process.run(&request, keep)) {
            Ok(found) => divergence = found,
            Err(error) => outcome.notes.push(with_causes(&error)),
        }
    }
    if let Some(abandoned) = abandoned.into_inner().unwrap_or_else(PoisonError::into_inner) {
        return lose_pass(outcome, abandoned);
    }
    if let Some(mut divergence) = divergence {
        for cause in &outcome.report.diagnostics.uncontrolled {
            let _ = write!(divergence.note, "\n  suspect: {}", escaped(cause));
        }
        // The program differs by itself, so no snapshot is to blame.
        outcome.source = Source::WholeRun;
        outcome.report.failures.insert(0, Failure::Divergence(divergence));
    }
}

/// An abandoned repetition shows no difference. A failure counts without it, but a pass does not.
fn lose_pass(outcome: &mut Outcome, abandoned: Outcome) {
    if outcome.failure().is_none() {
        *outcome = abandoned;
    }
}
