//! Repeats one saved failure. Each function takes a replay line, or a whole line of a regression file.

use std::error::Error;
use std::ops::ControlFlow;
use std::path::Path;

use super::{ExplainedRun, Output, known_text};
use crate::campaign::check::{passed_replay_text, test_scenario};
use crate::campaign::failure_text::warnings_text;
use crate::campaign::parallel::{jobs_of_machine, run_in_order};
use crate::campaign::progress::print_now;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::saved::{Facts, Passes, Saved, other_starts};
use crate::campaign::replay_line::{Replay, regressions};
use crate::campaign::run_report::request_with_events;
use crate::campaign::run_twice::compare_with_repetitions;
use crate::failure::escaped;
use crate::failure::note::{Note, NoteKind, lines};
use crate::failure::stuck::with_watch;
use crate::report::{Explanation, FailureDirectory};
use crate::run::inference::Runner;
use crate::run::inspection::Inspection;
use crate::run::listener::Listener;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::Test;
use crate::scenario::supervisor::members::Members;

/// Makes the run, and writes its files, also if it passes. If a saved failure passes and there is no `listener`, tries
/// its other starts, and reports the first that fails.
pub fn replay(
    line: &str,
    output: &Output,
    listener: Option<Listener>,
    define: &(dyn Fn(&mut Test) + Sync),
) -> Result<ExplainedRun, Box<dyn Error>> {
    let mut saved = Saved::parse(line)?;
    saved.adapt(|| Members::defined_by(define));
    let has_failed = !saved.message.is_empty() || saved.inputs != Inputs::default();
    let starts = if has_failed && listener.is_none() { other_starts(&saved.replay) } else { Vec::new() };
    let scenario = test_scenario(define);
    let request = request_with_events(&saved.replay);
    let mut outcome = with_watch(|| {
        scenario.run(&request.reference());
        let mut outcome = scenario.run(&Request { listener, ..request.clone() });
        if outcome.failure().is_none() {
            // The line may be that of a divergence.
            compare_with_repetitions(&scenario, &request, &mut outcome, 1, None);
        }
        outcome
    });
    let changes = changes(&saved, &outcome);
    let mut shown = &saved.replay;
    let result = match (outcome.failure(), saved.replay.config) {
        (Some(_), _) => String::new(),
        _ if !starts.is_empty() && !saved.is_known_in(&outcome) => match try_starts(&scenario, &starts) {
            Ok(passes) => format!("this replay passes: {}\n", saved.pass_text(passes)),
            Err(failed) => {
                shown = failed;
                outcome = scenario.run(&request_with_events(failed));
                "the saved run passes. The run above has the same faults after another start\n".to_owned()
            }
        },
        (None, Some(_)) if known_text(&outcome).is_empty() => passed_replay_text(&saved.replay, &outcome),
        (None, _) => "this run passes\n".to_owned(),
    };
    let report = &outcome.report;
    let explanation = Explanation::new(&outcome, &report.failures);
    let text = [
        format!(
            "seed {}: ended at {} after {} events, hash {:016x}\n",
            report.seed, report.ended_at, report.events, report.hash
        ),
        explanation.text(None),
        warnings_text(&report.diagnostics.warnings),
        known_text(&outcome),
        result,
    ];
    let mut explained = ExplainedRun {
        text: text.concat(),
        changes: changes.clone(),
        is_abandoned: outcome.abandoned().is_some(),
        saved: saved_line(shown, &outcome),
        ..ExplainedRun::new(outcome.failure(), format!("{shown}{}", saved.inputs))
    };
    explained.write(
        &(lines(changes) + &text.concat()),
        &explanation,
        output,
        &FailureDirectory::for_single_run(output.directory.clone()),
    );
    Ok(explained)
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
    Ok(regressions::add(path, &Saved::parse(line)?).map(drop)?)
}

/// The error is the first run that does not pass.
fn try_starts<'a>(scenario: &dyn Scenario, starts: &'a [Replay]) -> Result<Passes, &'a Replay> {
    print_now(format_args!("the saved run passes, so its faults now run from {} other starts", starts.len()));
    let (mut passes, mut failed) = (Passes::default(), None);
    run_in_order(
        starts.len(),
        jobs_of_machine(),
        |index| scenario.run(&starts[index].request()),
        |index, outcome| {
            passes.add(&outcome);
            failed = outcome.failure().map(|_| &starts[index]);
            failed.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        },
    );
    failed.map_or(Ok(passes), Err)
}

/// `None` unless the run has failed.
pub(super) fn saved_line(replay: &Replay, outcome: &Outcome) -> Option<String> {
    let failure = outcome.failure().filter(|_| outcome.abandoned().is_none())?.to_string();
    let replay = Replay { config: Some(outcome.config), ..replay.clone() };
    Some(
        Saved::new(replay, Inputs::of_run(&outcome.report.diagnostics), &failure, Facts::of(outcome))
            .to_string(),
    )
}

pub(super) fn changes(saved: &Saved, outcome: &Outcome) -> Vec<Note> {
    let mut changes = saved.changes(outcome);
    if !outcome.fits(saved.replay.config) {
        changes.insert(
            "the services or their variables have changed since the failure, so this may be another run"
                .to_owned(),
        );
    }
    if outcome.failure().is_some_and(|failure| !escaped(&failure.to_string()).starts_with(&saved.message)) {
        changes.insert(format!("the saved failure was another one: {}", saved.message));
    }
    changes.into_iter().map(|change| NoteKind::Warning.note(change)).collect()
}
