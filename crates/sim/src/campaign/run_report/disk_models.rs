//! Reruns a failure that lost data with the disk model of ext4, so that users know whether it can hit their machines.

use crate::campaign::replay_line::Replay;
use crate::kernel::fault_log::FaultFamily;
use crate::random::stream::combine;
use crate::run::request::{Outcome, Request, Scenario};

/// A line that says whether the failure of `outcome` remains with ext4. Empty if the disk model cannot matter. The
/// outcome must be that of `replay`, and have its tape. A user who turns shrinking off wants no further runs.
pub(super) fn ext4_text(
    scenario: &dyn Scenario,
    replay: &Replay,
    outcome: &Outcome,
    is_shrunk: bool,
) -> String {
    let report = &outcome.report;
    let has_loss =
        [FaultFamily::LostName, FaultFamily::TornWrite].iter().any(|loss| report.faults.count(*loss) > 0);
    let Some(cause) = outcome.cause().filter(|_| has_loss && !report.has_ext4) else { return String::new() };
    let runs = if is_shrunk { runs(outcome) } else { 0 };
    // The first third has the crashes of the failed run. The others share only its setup.
    let same_crashes = runs.div_ceil(3).max(2);
    let request = |number: u64| {
        let random = combine(report.seed, number);
        let tape = report.tape.clone();
        let request = match number {
            0 => Request { ext4_variant: Some(0), ..Request::of_tape(report.seed, tape) },
            _ if number < same_crashes => {
                Request { ext4_variant: Some(random), ..Request::of_tape(report.seed, tape) }
            }
            // With ext4, the same bug can need a crash at another call.
            _ => Request { ext4_variant: Some(0), setup: Some(tape), ..Request::of_seed(random) },
        };
        Request { config: replay.config, ..request }
    };
    if (0..runs).any(|number| scenario.run(&request(number)).cause().is_some_and(|other| other == cause)) {
        return "  on ext4:        it fails too\n".to_owned();
    }
    let result = match runs {
        0 => "not tried, because the run was not shrunk".to_owned(),
        _ => format!("not found in {runs} similar runs"),
    };
    format!(
        "  on ext4:        {result}. POSIX allows this loss, and so may other file systems. To search longer with \
         ext4, call `Test::ext4_disks`\n"
    )
}

/// Number of runs. It depends on no real time, so that the report is the same on each machine.
fn runs(outcome: &Outcome) -> u64 {
    // Executables compute much between two events.
    let runs_max =
        if outcome.report.diagnostics.inputs.is_empty() { RUNS_MAX } else { RUNS_OF_EXECUTABLES_MAX };
    (EVENTS_MAX / outcome.report.events.max(1)).clamp(RUNS_MIN, runs_max)
}

const RUNS_MIN: u64 = 2;
const RUNS_MAX: u64 = 48;
const RUNS_OF_EXECUTABLES_MAX: u64 = 6;
/// Number of events of all runs together.
const EVENTS_MAX: u64 = 200_000;
