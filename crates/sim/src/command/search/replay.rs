//! Repeats one saved failure. Each function takes a replay line, or a whole line of a regression file.

use std::error::Error;
use std::path::Path;

use super::fix::{Checker, FixCheck, FixSearch};
use super::stacks::add_stacks;
use super::{ExplainedRun, Output, known_text};
use crate::campaign::check::{passed_replay_text, test_scenario};
use crate::campaign::failure_text::warnings_text;
use crate::campaign::progress::print_now;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::saved::{Facts, Saved};
use crate::campaign::replay_line::{Replay, regressions};
use crate::campaign::run_report::request_with_events;
use crate::campaign::run_twice::compare_with_repetitions;
use crate::failure::note::{Note, NoteKind, lines};
use crate::failure::stuck::with_watch;
use crate::report::Explanation;
use crate::run::RunReport;
use crate::run::inference::Runner;
use crate::run::inspection::Inspection;
use crate::run::listener::Listener;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::Test;
use crate::scenario::kind::TestKind;
use crate::scenario::supervisor::members::Members;

/// Makes the run, and writes its files, also if it passes. If a saved failure passes, checks its fix, and
/// reports the first run of that check which fails.
pub fn replay(
    line: &str,
    output: &Output,
    listener: Option<Listener>,
    search: &FixSearch,
    define: &(dyn Fn(&mut Test) + Sync),
) -> Result<(ExplainedRun, Option<FixCheck>), Box<dyn Error>> {
    let mut saved = Saved::parse(line)?;
    saved.adapt(|| Members::defined_by(define));
    let has_failed = !saved.title.is_empty() || saved.inputs != Inputs::default();
    let scenario = test_scenario(define);
    let request = request_with_events(&saved.replay);
    // This spares a failed run its repetition, but would delay the logs.
    let start = listener.is_none().then(|| with_watch(|| scenario.run(&request.reference())));
    let mut outcome = with_watch(|| {
        let mut outcome = scenario.run(&Request { listener, ..request.clone() });
        if outcome.failure().is_none() && saved.may_diverge() {
            compare_with_repetitions(&scenario, &request, &mut outcome, 1, None);
        }
        outcome
    });
    let tests = match &start {
        Some(start) => start.passed_tests(),
        None => outcome
            .passed_tests()
            .and_then(|_| with_watch(|| scenario.run(&request.reference())).passed_tests()),
    };
    let has_fewer_tests = outcome.has_fewer_tests(tests);
    let checker = Checker::new(&saved, search, tests);
    let is_settled = !has_failed || has_fewer_tests || saved.is_known_in(&outcome);
    let start = start.filter(|_| !is_settled && search.similar_runs != Some(0));
    if start.is_some() {
        checker.review(&mut outcome);
    }
    with_watch(|| add_stacks(&scenario, &request, &mut outcome));
    let changes = changes(&saved, &outcome);
    let (check, failed) = start
        .filter(|_| outcome.failure().is_none())
        .map(|start| {
            print_now(
                "the saved run no longer fails, so the replay searches for the same failure in new runs",
            );
            checker.search(&scenario, start, &Facts::of(&outcome).unwrap_or_default(), output)
        })
        .unzip();
    let run =
        failed.flatten().unwrap_or_else(|| explain(&saved, &outcome, &changes, check.is_some(), output));
    Ok((ExplainedRun { has_fewer_tests, changes, ..run }, check))
}

/// Writes the files of the saved run. A pass that `is_checked` by further runs has their evidence instead of its story.
fn explain(
    saved: &Saved,
    outcome: &Outcome,
    changes: &[Note],
    is_checked: bool,
    output: &Output,
) -> ExplainedRun {
    let (report, known) = (&outcome.report, known_text(outcome));
    let result = match (outcome.failure(), saved.replay.config) {
        _ if saved.is_back_in(outcome) => "this failure has the saved cause\n".to_owned(),
        (Some(_), _) => String::new(),
        _ if saved.is_known_in(outcome) => STILL_THERE.to_owned(),
        _ if is_checked && known.is_empty() => "the saved run passes\n".to_owned(),
        _ if is_checked => "the saved run has another cause\n".to_owned(),
        (None, Some(_)) if known.is_empty() => passed_replay_text(&saved.replay, outcome),
        (None, _) => "this run passes\n".to_owned(),
    };
    let explanation = Explanation::new(outcome, &report.failures);
    let warnings = warnings_text(&report.diagnostics.warnings);
    let with_story = |story: String| {
        let RunReport { seed, ended_at, events, hash, .. } = report;
        format!(
            "seed {seed}: ended at {ended_at} after {events} events, hash {hash:016x}\n{story}{warnings}{known}{result}"
        )
    };
    let mut run = ExplainedRun {
        text: if is_checked { format!("{warnings}{result}") } else { with_story(explanation.brief()) },
        is_abandoned: outcome.abandoned().is_some(),
        is_of_older_line: outcome.is_of_older_line(),
        saved: saved_line(&saved.replay, outcome),
        ..ExplainedRun::new(outcome.failure(), format!("{}{}", saved.replay, saved.inputs))
    };
    let whole = lines(changes.to_vec()) + &with_story(explanation.text(None));
    run.write(&whole, &explanation, output, &output.for_single_run());
    run
}

/// Makes the run until its inspection.
pub fn inspect(line: &str, define: &(dyn Fn(&mut Test) -> Inspection + Sync)) -> Result<(), Box<dyn Error>> {
    let mut saved = Saved::parse(line)?;
    saved.adapt(|| Members::defined_by(|test| drop(define(test))));
    with_watch(|| Runner::default().run(&|test| Some(define(test)), &saved.replay.request()));
    Ok(())
}

/// Adds the failure to a regression file, unless that has its run.
pub fn save(line: &str, path: &Path) -> Result<(), Box<dyn Error>> {
    Ok(regressions::add(path, &Saved::parse(line)?.without_message()).map(drop)?)
}

/// `None` unless the run has failed.
pub(super) fn saved_line(replay: &Replay, outcome: &Outcome) -> Option<String> {
    let failure = outcome.failure().filter(|_| outcome.abandoned().is_none())?;
    let replay = Replay { config: Some(outcome.config), ..replay.clone() };
    Some(
        Saved::new(replay, Inputs::of_run(&outcome.report.diagnostics), failure, Facts::of(outcome))
            .to_string(),
    )
}

pub(super) fn changes(saved: &Saved, outcome: &Outcome) -> Vec<Note> {
    let mut changes = saved.changes(outcome);
    if !outcome.fits(saved.replay.config) && outcome.parts.kind == TestKind::Services {
        changes.insert(
            "the services or their variables have changed since the failure, so this replay may differ from the saved run"
                .to_owned(),
        );
    }
    if outcome.failure().is_some() && !saved.title.is_empty() && !saved.is_back_in(outcome) {
        changes.insert(format!(
            "this failure has a different cause than the saved one, which was: {}",
            saved.title
        ));
    }
    changes.into_iter().map(|change| NoteKind::Warning.note(change)).collect()
}

const STILL_THERE: &str = "The bug is still there: this run has the saved failure, which `x-samestep.known` accepts. \
    No other run was made, so search for other bugs with `samestep test`.\n";
