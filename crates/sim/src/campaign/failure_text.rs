//! Formats the failures of a campaign: the shrunk runs, and the commands that reproduce them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use crate::campaign::disk_models::ext4_text;
use crate::campaign::environment::TestName;
use crate::campaign::replay_line::{Replay, family_name};
use crate::campaign::search::branches::Reach;
use crate::campaign::{CAUSES_SHOWN_MAX, CampaignReport, FailedRun, run_again};
use crate::failure::escaped;
use crate::kernel::fault_log::{FaultEvent, FaultFamily, FaultLog};
use crate::report::{excerpt, last_steps};
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::crash_point::KINDS;

/// The full text for a campaign in which a run failed.
pub(crate) fn failure_text(
    name: &str,
    test: &TestName,
    scenario: &dyn Scenario,
    report: &CampaignReport,
) -> String {
    let (failed, runs) = (report.failed_runs(), report.runs);
    let mut output = format!("{name}: {failed} of {runs} runs failed\n");
    let (first, repeated): (Vec<&FailedRun>, Vec<_>) = report.failed.iter().partition(|run| run.is_first);
    let (first_start, ordinary): (Vec<&FailedRun>, Vec<_>) =
        first.iter().partition(|run| run.has_first_start_crash);
    let (mut shown, mut listed) = (Vec::new(), Vec::new());
    for (group, heading) in [(ordinary, ""), (first_start, FIRST_START_HEADING)] {
        if !group.is_empty() {
            output.push_str(heading);
        }
        listed.extend(group.iter().skip(CAUSES_SHOWN_MAX).copied());
        for run in group.into_iter().take(CAUSES_SHOWN_MAX) {
            shown.push(run);
            if first.len() > 1 {
                let (number, causes, count) = (shown.len(), first.len(), report.causes[&run.cause]);
                let _ = write!(output, "\ncause {number} of {causes}, in {count} of the runs:");
            }
            let _ = write!(output, "\n{}", run_text(test, scenario, run));
        }
    }
    let listed: Vec<_> =
        listed.iter().take(CAUSES_LISTED_MAX).chain(repeated.iter().take(SHOWN_MAX)).collect();
    for run in &listed {
        let first = run.failures.first().map(ToString::to_string).unwrap_or_default();
        let line = escaped(first.lines().next().unwrap_or_default());
        let _ = writeln!(output, "\nSIM_REPLAY='{}' {}\n  {line}", run.line(), test.command());
    }
    if failed > shown.len() + listed.len() {
        let _ = writeln!(output, "\nand {} more", failed - shown.len() - listed.len());
    }
    output.push_str(&notes(report));
    output.push_str(&report.work.text());
    if failed == 0 {
        output.push_str(&reach_text(report));
    }
    output
}

/// Notes about a campaign that may have passed: faults that never took effect, checks that never passed, and other
/// problems.
pub(crate) fn notes(report: &CampaignReport) -> String {
    let mut output = String::new();
    let inert = report.inert();
    if !inert.is_empty() {
        let names: Vec<&str> = inert.iter().map(|family| family.name()).collect();
        let _ = writeln!(output, "\nthese faults were enabled, but never took effect: {}", names.join(", "));
    }
    for violation in report.violations() {
        let _ = writeln!(output, "{violation}");
    }
    match report.crash_points {
        None => {}
        Some(0) => output.push_str("no crash point was tried, because no server changed its disk\n"),
        Some(count) => _ = writeln!(output, "{count} crash points were tried, each in {} ways", KINDS.len()),
    }
    for note in &report.notes {
        let _ = writeln!(output, "{note}");
    }
    if let Some(untried) = report.work.untried().filter(|_| report.failed.is_empty()) {
        let _ = writeln!(output, "{untried}");
    }
    if let Some(starvation) = report.work.starvation() {
        let _ = writeln!(output, "warning: {starvation}");
    }
    output + &warnings_text(&report.warnings)
}

/// Says whether the search was still reaching new features. Empty if the test has none.
pub(crate) fn reach_text(report: &CampaignReport) -> String {
    let Reach { features, runs, last_new } = report.reach;
    let what = "checks and sequences of disk calls";
    match (features, report.reach.is_growing()) {
        (0, _) => String::new(),
        (_, true) => {
            format!("run {last_new} of {runs} still reached new {what}: raise SIM_SEEDS to find more\n")
        }
        (_, false) if runs == last_new => String::new(),
        (_, false) => format!("the last {} of {runs} runs reached no new {what}\n", runs - last_new),
    }
}

/// One line per warning.
pub(crate) fn warnings_text(warnings: &BTreeMap<String, String>) -> String {
    let mut output = String::new();
    for message in warnings.values() {
        let _ = writeln!(output, "warning: {}", escaped(message));
    }
    output
}

fn run_text(test: &TestName, scenario: &dyn Scenario, run: &FailedRun) -> String {
    let mut output = String::new();
    let again = run_again(scenario, &run.replay, None, ATTEMPTS, None);
    let least = run.shrunk.as_ref().map_or(&run.failures, |shrunk| &shrunk.failures);
    let failures = if again.report.failures.is_empty() { least } else { &again.report.failures };
    let _ = write!(output, "seed {}", run.seed);
    if let Some(shrunk) = &run.shrunk {
        let (before, after) = (shrunk.choices_before, shrunk.tape.len());
        let cut = if shrunk.is_cut_short { ", stopped by a limit" } else { "" };
        let _ =
            write!(output, ", shrunk from {before} random choices to {after} in {} runs{cut}", shrunk.runs);
    }
    output.push('\n');
    for failure in failures.iter().take(SHOWN_MAX) {
        let _ = writeln!(output, "  {failure}");
        let mut checks = again.checks.failures().iter().filter(|check| check.name == failure.kind());
        if let Some(site) = checks.find_map(|check| check.site) {
            let _ = writeln!(output, "    checked at {}:{}", site.file(), site.line());
        }
    }
    if let Some(tape) = run.replay.tape.as_ref().filter(|tape| tape.len() <= CHOICES_SHOWN_MAX) {
        for (key, value) in tape {
            let family = family_name(key.family);
            let _ = writeln!(output, "  choice {family}.{}.{} = {value}", key.place, key.number);
        }
    }
    output.push_str(&faults_text(&again.report.faults, &again.nodes));
    output.push_str(&steps_text(scenario, &run.replay, &again));
    let command = test.command();
    let _ = writeln!(output, "  ended at {}, event {}", again.report.ended_at, again.report.events);
    output.push_str(&ext4_text(scenario, &again));
    let _ = writeln!(output, "  reproduce with: SIM_REPLAY='{}' {command}", run.line());
    let _ = writeln!(output, "  view with:      SIM_TIMELINE=run.html SIM_REPLAY='{}' {command}", run.line());
    output
}

/// The last steps before the failure of `outcome`, whose events were kept.
pub(crate) fn steps_text(scenario: &dyn Scenario, replay: &Replay, outcome: &Outcome) -> String {
    last_steps(outcome, &|keep| scenario.run(&Request { keeps_tape: true, keep, ..replay.request() }))
}

fn faults_text(faults: &FaultLog, nodes: &[String]) -> String {
    let mut output = String::new();
    // Each read of a drifting clock is a fault, and many would hide the others. Then only the last of a node stays.
    let (mut drifting, all_fit) = (BTreeSet::new(), faults.events().len() <= FAULTS_SHOWN_MAX);
    let is_shown = |fault: &&FaultEvent| {
        all_fit || fault.family != FaultFamily::ClockDrift || drifting.insert(fault.node)
    };
    let mut events: Vec<_> = faults.events().iter().rev().filter(is_shown).collect();
    events.reverse();
    // Only the faults near the failure are shown.
    let before = events.len().saturating_sub(FAULTS_SHOWN_MAX);
    if before > 0 {
        let _ = writeln!(output, "  {before} earlier faults, then:");
    }
    for fault in &events[before..] {
        let node = fault.node.and_then(|node| nodes.get(node.0 as usize));
        let on = node.map_or(String::new(), |node| format!(" on {node}"));
        let colon = if fault.detail.is_empty() { "" } else { ": " };
        // The program chose the names of its files.
        let detail = excerpt(&fault.detail);
        let _ = writeln!(output, "  {} {}{on}{colon}{detail}", fault.time, fault.family);
    }
    output
}

/// How often the run is repeated to look for differences.
const ATTEMPTS: u32 = 3;
const FIRST_START_HEADING: &str = "\nthese failures follow a crash in the first start of a server; \
    `Chaos::without_first_start_crashes` leaves out such crashes:\n";
const SHOWN_MAX: usize = 5;
const CAUSES_LISTED_MAX: usize = 100;
const CHOICES_SHOWN_MAX: usize = 30;
const FAULTS_SHOWN_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::faults_text;
    use crate::kernel::fault_log::{FaultFamily, FaultLog};
    use crate::kernel::time::SimTime;

    #[test]
    fn reads_of_a_drifting_clock_hide_no_other_fault() {
        let mut faults = FaultLog::keeping();
        faults.acted(SimTime::ZERO, FaultFamily::LostName, None, String::new);
        (0..99)
            .for_each(|read| faults.acted(SimTime::ZERO, FaultFamily::ClockDrift, None, || read.to_string()));
        assert_eq!(faults_text(&faults, &[]), "  0.000000000s lost-name\n  0.000000000s clock-drift: 98\n");
    }

    #[test]
    fn control_characters_in_names_are_escaped() {
        let mut faults = FaultLog::keeping();
        faults.acted(SimTime::ZERO, FaultFamily::LostName, None, || "a\u{1b}[2J\nb".to_owned());
        assert_eq!(faults_text(&faults, &[]), "  0.000000000s lost-name: a\\u{1b}[2J\\nb\n");
    }
}
