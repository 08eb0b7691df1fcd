//! Reports one run: repeats it as few times as needed, formats it, and writes its files.

mod disk_models;
pub(super) mod sources;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;

use samestep_coverage::Ranking;

use crate::campaign::FailedRun;
use crate::campaign::environment::{Environment, TestName};
use crate::campaign::fresh_process::FreshProcess;
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::saved::Facts;
use crate::campaign::run_twice::compare_with_repetitions;
use crate::failure::Failure;
use crate::kernel::trace::Keep;
use crate::report::words::{counted, delay_text};
use crate::report::{Explanation, FailureDirectory};
use crate::run::request::{Outcome, Request, Scenario};
use disk_models::disk_model_text;

/// The report of a run that failed in a search. Also writes its files, if there is a `directory`.
pub(super) fn run_text(
    test: &TestName,
    scenario: &dyn Scenario,
    run: &FailedRun,
    ranking: Option<&Ranking>,
    directory: Option<&FailureDirectory>,
) -> String {
    let finish = |parts: Parts, explanation: &Explanation<'_>| {
        let mut output = heading(run) + &parts.whole();
        let command = test.replay_command(&run.short_line());
        let _ = writeln!(output, "  reproduce with: {command}");
        if run.short_line() != run.line() {
            output += LONG_LINE;
        }
        match directory {
            Some(directory) => output += &directory.write(&explanation.files(&output, &run.line(), &command)),
            None => _ = writeln!(output, "  view with:      SIM_TIMELINE=run.html {command}"),
        }
        output
    };
    explain(scenario, run, ranking, |_, _| {}, finish)
}

/// Repeats a run that failed in a search, and calls `finish` with its text and its explanation. If the repetition is
/// final and complete, `annotate` can first add to its story.
pub(crate) fn explain<R>(
    scenario: &dyn Scenario,
    run: &FailedRun,
    ranking: Option<&Ranking>,
    annotate: impl FnOnce(&Request, &mut Outcome),
    finish: impl FnOnce(Parts, &Explanation<'_>) -> R,
) -> R {
    let request = request_with_events(&run.replay);
    let mut outcome = scenario.run(&request);
    let known = run.shrunk.as_ref().map_or(&run.failures, |shrunk| &shrunk.failures);
    let is_divergence = matches!(known.first(), Some(Failure::Divergence(_)));
    let is_partial = outcome.abandoned().is_some() || run.is_abandoned;
    let ends_early = is_partial && !run.is_abandoned;
    let caveat = if ends_early {
        "  the repetition for this report was cut short: replay the run for its faults and logs\n"
    } else if is_partial {
        "  this report has only a part of the run\n"
    } else if outcome.report.hash != run.hash && !is_divergence {
        compare_with_repetitions(scenario, &request, &mut outcome, SEARCH_ATTEMPTS, None);
        "  the run differed when it was repeated for this report\n"
    } else {
        ""
    };
    if !run.awaits_shrinking && caveat.is_empty() {
        annotate(&request, &mut outcome);
    }
    let failures = if is_divergence || is_partial || outcome.failure().is_none() {
        known
    } else {
        &outcome.report.failures
    };
    let mut explanation = Explanation::new(&outcome, failures);
    explanation.ends_early = ends_early;
    explanation.set_ranking(ranking);
    let again = |keep| scenario.run(&Request { keep, ..request.clone() });
    let wants_lines = !is_partial && !run.awaits_shrinking && is_worth_source_lines(&outcome);
    let mut body = explanation.text(wants_lines.then_some(&again));
    let _ = writeln!(body, "  ended at {}, event {}", outcome.report.ended_at, outcome.report.events);
    body += &explanation.ranking_text();
    let disk_model = disk_model_text(scenario, &run.replay, &outcome, run.shrunk.is_some() && !is_partial);
    finish(Parts { caveat, body, disk_model }, &explanation)
}

/// The report of a run, without its heading.
pub(crate) struct Parts {
    pub(crate) caveat: &'static str,
    body: String,
    pub(crate) disk_model: String,
}

impl Parts {
    pub(crate) fn whole(self) -> String {
        self.caveat.to_owned() + &self.body + &self.disk_model
    }
}

pub(crate) fn heading(run: &FailedRun) -> String {
    let need = run.facts.as_ref().and_then(needs_text).unwrap_or_default();
    let Some(shrunk) = &run.shrunk else { return format!("{}\n{need}", run.name()) };
    let runs = counted(shrunk.runs as usize, "run", "runs");
    let faults = counted(shrunk.faults_before, "fault", "faults");
    let choices = format!(
        "from {} to {}",
        counted(shrunk.choices_before, "random choice", "random choices"),
        shrunk.tape.len()
    );
    let change = match (shrunk.fault_count < shrunk.faults_before, shrunk.passes.minimize_decisions()) {
        (true, false) => format!("shrunk from {faults} to {} in {runs}", shrunk.fault_count),
        (true, true) => format!("shrunk from {faults} to {} and {choices} in {runs}", shrunk.fault_count),
        (false, false) if shrunk.fault_count > 0 || shrunk.tape.len() == shrunk.choices_before => {
            format!("with {faults} after {runs} of shrinking")
        }
        (false, _) => format!("shrunk {choices} in {runs}"),
    };
    let end = match shrunk.fault_count {
        _ if shrunk.is_cut_short => ", stopped by a limit",
        0 => "",
        _ => ": each fault is needed",
    };
    let rate = run.facts.as_ref().and_then(|facts| facts.similar);
    let rate = rate.map(|it| {
        format!(
            "  {} of {} failed in the same way\n",
            it.failed,
            counted(it.runs.into(), "similar run", "similar runs")
        )
    });
    format!("{}, {change}{end}\n{need}{}", run.name(), rate.unwrap_or_default())
}

/// `None` unless shrinking has found the least delay.
fn needs_text(facts: &Facts) -> Option<String> {
    let (delay, joint) = match facts.delay_micros? {
        0 => ("no delay".to_owned(), "but"),
        micros => (format!("a delay of {}", delay_text(micros)), "and"),
    };
    let needs: Vec<&str> = facts.needs.iter().map(|need| need.text()).collect();
    let rest = if needs.is_empty() {
        String::new()
    } else {
        format!(", {joint} depends on {}", needs.join(", and on "))
    };
    Some(format!("  this failure needs {delay}{rest}\n"))
}

/// Whether a search repeats the run to find source lines. A long run of executables costs seconds, and its threads
/// mostly wait in a language runtime. A single run always looks for source lines.
fn is_worth_source_lines(outcome: &Outcome) -> bool {
    outcome.report.diagnostics.inputs.is_empty() || outcome.report.events <= EVENTS_OF_EXECUTABLES_MAX
}

/// Makes the single run that a user selected, and checks that it is deterministic.
pub(super) fn run_single(
    scenario: &dyn Scenario,
    replay: &Replay,
    environment: &Environment,
    process: Option<&FreshProcess>,
) -> Outcome {
    let request = Request { until_event: environment.until_event, ..request_with_events(replay) };
    let mut outcome = scenario.run(&Request { keeps_disks: environment.export.is_some(), ..request.clone() });
    // A run that passes may be the replay of a rare divergence. A run that fails has already shown its failure.
    let attempts = if outcome.failure().is_none() {
        SINGLE_ATTEMPTS
    } else if outcome.report.diagnostics.inputs.is_empty() {
        let affordable = EVENTS_COMPARED_MAX / outcome.report.events.max(1);
        u32::try_from(affordable).unwrap_or(u32::MAX).clamp(1, SINGLE_ATTEMPTS)
    } else {
        1
    };
    compare_with_repetitions(scenario, &request, &mut outcome, attempts, process);
    if let (Some(failure), Some(process)) = (outcome.report.failures.first_mut(), process) {
        sources::explain(failure, &Request { config: Some(outcome.config), ..replay.request() }, process);
    }
    outcome
}

/// The request for a run that is explained. Of a run with very many events, only the last ones are kept.
pub(crate) fn request_with_events(replay: &Replay) -> Request {
    Request { keeps_tape: true, keep: Keep::Last(EVENTS_KEPT_MAX), ..replay.request() }
}

const LONG_LINE: &str =
    "  that command has the unshrunk run. The shrunk line is too long for one, and is in `report.json`\n";
/// A run with more events keeps only the last ones when it is explained. All of them could use up the memory.
const EVENTS_KEPT_MAX: usize = 10_000_000;
/// How often a run of a search is repeated to locate a difference that its hash has shown.
const SEARCH_ATTEMPTS: u32 = 3;
/// How often a single run is compared with a repetition. If two equally likely orders differ, 20 comparisons miss it
/// once in a million cases.
const SINGLE_ATTEMPTS: u32 = 20;
/// Number of events of all repetitions of a single run that fails.
const EVENTS_COMPARED_MAX: u64 = 50_000;
const EVENTS_OF_EXECUTABLES_MAX: u64 = 5_000;
