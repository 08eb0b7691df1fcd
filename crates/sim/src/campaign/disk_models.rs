//! Reruns a failure that lost data with the disk model of ext4, so that users know whether it can hit their machines.

use crate::kernel::fault_log::FaultFamily;
use crate::random::stream::combine;
use crate::run::request::{Outcome, Request, Scenario};

/// A line that says whether the failure of `outcome` remains with ext4. Empty if the disk model cannot matter. The
/// outcome must have its tape.
pub(super) fn ext4_text(scenario: &dyn Scenario, outcome: &Outcome) -> String {
    let report = &outcome.report;
    let has_loss =
        [FaultFamily::LostName, FaultFamily::TornWrite].iter().any(|loss| report.faults.count(*loss) > 0);
    let Some(cause) = outcome.cause().filter(|_| has_loss && !report.has_ext4) else { return String::new() };
    let request = |number: u64| {
        let (random, tape) = (combine(report.seed, number), report.tape.clone());
        match number {
            0 => Request { ext4_variant: Some(0), ..Request::of_tape(report.seed, tape) },
            1..SAME_CRASHES => Request { ext4_variant: Some(random), ..Request::of_tape(report.seed, tape) },
            // With ext4, the same bug can need a crash at another call.
            _ => Request { ext4_variant: Some(0), setup: Some(tape), ..Request::of_seed(random) },
        }
    };
    if (0..RUNS).any(|number| scenario.run(&request(number)).cause().is_some_and(|other| other == cause)) {
        "  on ext4:        it fails too\n".to_owned()
    } else {
        format!(
            "  on ext4:        not found in {RUNS} similar runs. POSIX allows this loss, and so may other file systems. To \
             search longer with ext4, call `Test::ext4_disks`\n"
        )
    }
}

/// Number of runs with the crashes of the failed run. All but the first draw the effects of the crashes again.
const SAME_CRASHES: u64 = 16;
/// Number of all runs. The later ones share only the setup with the failed run.
const RUNS: u64 = 48;
