//! The lease server from the examples. Its bug is a lease that is checked before an await, but not after it.

#[path = "../../../../crates/sim/examples/lease/server.rs"]
mod server;

use std::time::Duration;

use samestep_sim::Check;

fn check() -> Check {
    Check::new().without_regressions().ignore_environment()
}

#[test]
fn a_lease_that_is_not_checked_after_an_await_is_found_and_explained() {
    let check = check().stop_at_first_failure().shrink_runs_max(200).shrink_time_max(Duration::MAX);
    let report = check.report(|test| server::define(test, false));
    let text = report.text();
    assert!(text.contains("no lease writes after a later one") && text.contains("shrunk from "), "{text}");
    let source = include_str!("../../../../crates/sim/examples/lease/server.rs");
    let await_line = source.lines().position(|line| line.contains("[1, token, value]).await?")).unwrap() + 1;
    assert!(text.contains(&format!("lease/server.rs:{await_line}:")), "line {await_line} is not in {text}");
}

#[test]
fn a_lease_that_is_checked_again_passes() {
    let report = check().seeds(samestep_test_support::size(16, 64)).report(|test| server::define(test, true));
    assert!(report.is_ok(), "{}", report.text());
}
