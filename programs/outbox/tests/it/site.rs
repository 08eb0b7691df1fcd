//! Scenarios that run as one program on a simulated node, so that their timing does not depend on the machine.

use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::Check;

pub(crate) fn simulate(main: fn()) {
    programs_support::require_guests!();
    let check = Check::new().seeds(1).check_every(0).shrink_runs_max(0).without_regressions();
    let report = check.report(move |test| {
        test.client("site", move |node| programs_support::run(Program::new(main), node.providers()));
        test.liveness_limit(Duration::from_secs(300));
    });
    assert!(report.is_ok(), "{}", report.text());
}

pub(crate) fn block_on(scenario: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(scenario);
}
