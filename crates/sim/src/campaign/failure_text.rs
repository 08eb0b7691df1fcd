//! Formats the failures of a campaign: the shrunk runs, and the commands that reproduce them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::campaign::branches::Reach;
use crate::campaign::environment::TestName;
use crate::campaign::run_report::run_text;
use crate::campaign::{CAUSES_SHOWN_MAX, CampaignReport, FailedRun};
use crate::failure::escaped;
use crate::report::FailureDirectory;
use crate::run::request::Scenario;
use crate::scenario::crash_point::KINDS;

/// The full text for a campaign in which a run failed. Writes the files of its failures to `directory`.
pub(crate) fn failure_text(
    name: &str,
    test: &TestName,
    scenario: &dyn Scenario,
    report: &CampaignReport,
    directory: Option<&FailureDirectory>,
) -> String {
    let (failed, runs) = (report.failed_runs(), report.runs);
    let mut output = format!("{name}: {failed} of {runs} runs failed\n");
    let (first, repeated): (Vec<&FailedRun>, Vec<_>) = report.failed.iter().partition(|run| run.is_first);
    let (shown, listed) = first.split_at(first.len().min(CAUSES_SHOWN_MAX));
    for (number, run) in (1..).zip(shown) {
        if first.len() > 1 {
            let (causes, count) = (first.len(), report.causes[&run.cause]);
            let _ = write!(output, "\ncause {number} of {causes}, in {count} of the runs:");
        }
        let _ = write!(output, "\n{}", run_text(test, scenario, run, directory));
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

const SHOWN_MAX: usize = 5;
const CAUSES_LISTED_MAX: usize = 100;
