//! Formats the failures of a campaign: the shrunk runs, and the commands that reproduce them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::campaign::environment::TestName;
use crate::campaign::run_report::run_text;
use crate::campaign::search::branches::Reach;
use crate::campaign::verdict::Verdict;
use crate::campaign::{CAUSES_SHOWN_MAX, CampaignReport, FailedRun};
use crate::failure::escaped;
use crate::failure::rank::Rank;
use crate::report::FailureDirectory;
use crate::run::request::Scenario;
use crate::scenario::faults::strategies::crash_point::KINDS;
use crate::scenario::supervisor::evidence::Evidence;
use crate::scenario::supervisor::operations::DiskFailure;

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
    let (first_start, ordinary): (Vec<&FailedRun>, Vec<_>) =
        first.iter().partition(|run| run.rank == Rank::FirstStart);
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
            let _ = write!(output, "\n{}", run_text(test, scenario, run, directory));
        }
    }
    let listed: Vec<_> =
        listed.iter().take(CAUSES_LISTED_MAX).chain(repeated.iter().take(SHOWN_MAX)).collect();
    for run in &listed {
        let first = run.failures.first().map(ToString::to_string).unwrap_or_default();
        let line = escaped(first.lines().next().unwrap_or_default());
        let _ = writeln!(output, "\n{}\n  {line}", test.replay_command(&run.short_line()));
    }
    if failed > shown.len() + listed.len() {
        let _ = writeln!(output, "\nand {} more", failed - shown.len() - listed.len());
    }
    output.push_str(&unused_faults_text(report));
    output.push_str(&notes(report));
    output.push_str(&report.work.text());
    if failed == 0 {
        output.push_str(&reach_text(report, "SIM_SEEDS"));
    }
    output + &verdict_text(report)
}

/// The known causes of a Compose file, and the reason why its search is no pass.
pub(crate) fn verdict_text(report: &CampaignReport) -> String {
    match report.verdict() {
        Verdict::Inconclusive(doubt) => format!("{}inconclusive: {doubt}\n", report.known_text()),
        Verdict::Passed | Verdict::Failed => report.known_text(),
    }
}

/// Names the faults that never took effect, if there are any.
pub(crate) fn unused_faults_text(report: &CampaignReport) -> String {
    let names: Vec<&str> = report.inert().iter().map(|family| family.name()).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\nthese faults were enabled, but never took effect: {}\n", names.join(", "))
}

/// Notes about a campaign that may have passed: checks that never passed, faults that were not tried, and other problems.
pub(crate) fn notes(report: &CampaignReport) -> String {
    let mut output = String::new();
    for violation in report.violations() {
        let _ = writeln!(output, "{violation}");
    }
    match report.crash_points {
        None => {}
        Some(0) => output.push_str("no crash point was tried, because no server changed its disk\n"),
        Some(count) => {
            _ = writeln!(
                output,
                "{count} crash points were tried, each in at least {} ways",
                KINDS.len() + 1
            );
        }
    }
    for note in &report.notes {
        let _ = writeln!(output, "{note}");
    }
    if report.failed.is_empty() {
        output.push_str(&report.work.untried());
    }
    for untried in report.evidence.iter().flat_map(|evidence| &evidence.untried) {
        let _ = writeln!(output, "not tried: {}", escaped(untried));
    }
    let inert = report.inert();
    for failure in
        DiskFailure::ALL.into_iter().filter(|it| report.is_compose() && inert.contains(&it.family()))
    {
        let _ = writeln!(output, "not tried: `{}`, because no server met it in any run", failure.name());
    }
    if let Some(unused) = report.evidence.as_ref().and_then(Evidence::unused_options) {
        let _ = writeln!(output, "not tried: {}", escaped(&unused));
    }
    if let Some(starvation) = report.work.starvation() {
        let _ = writeln!(output, "warning: {starvation}");
    }
    output + &warnings_text(&report.warnings)
}

/// Says whether the search was still reaching new features. Empty if the test has none. `setting` makes it longer.
pub(crate) fn reach_text(report: &CampaignReport, setting: &str) -> String {
    let Reach { features, runs, last_new } = report.reach;
    let what = "checks and sequences of disk calls";
    match (features, report.reach.is_growing()) {
        (0, _) => String::new(),
        (_, true) => {
            format!("run {last_new} of {runs} still reached new {what}: raise {setting} to find more\n")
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

const FIRST_START_HEADING: &str = "\nthese failures follow a crash in the first start of a server; \
    `Chaos::without_first_start_crashes` leaves out such crashes:\n";
const SHOWN_MAX: usize = 5;
const CAUSES_LISTED_MAX: usize = 100;
