//! Ordinary programs with one bug each. `check` must find the bug within 64 seeds, shrink it to at most ten choices,
//! and repeat it from the printed line. The same program without the bug must pass 16 seeds, and all 64 in
//! the long mode.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

mod doubled_retry;
mod lease_after_pause;
mod lock_order;
mod lost_wake_up;
mod missing_sync;
mod overlapping_requests;
mod requests;
mod unsynced_rename;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use samestep_sim::{Check, Test};
use samestep_test_support::{Capability, Missing, require, size};

/// Checks that the bug is found, and that the failure mentions `symptom`.
fn is_found(symptom: &str, define: fn(&mut Test)) {
    require!(supported());
    let report =
        check().stop_at_first_failure().shrink_runs_max(200).shrink_time_max(Duration::MAX).report(define);
    let (line, choices) = report.replays().next().expect("64 seeds find the bug");
    let choices = choices.unwrap_or_else(|| panic!("not repeated: {}", report.text()));
    assert!(choices <= 10, "{choices} choices: {}", report.text());
    assert!(report.text().contains(symptom), "{}", report.text());
    println!("{}", report.text());
    let repeated = catch_unwind(AssertUnwindSafe(|| samestep_sim::replay(&line, define)));
    assert!(repeated.is_err(), "{line} passes");
}

/// Checks that no seed fails.
fn is_sound(define: fn(&mut Test)) {
    require!(supported());
    let report = check().seeds(size(16, 64)).report(define);
    assert!(report.is_ok(), "{}", report.text());
}

fn check() -> Check {
    Check::new().seeds(64).without_regressions().ignore_environment()
}

fn supported() -> Result<(), Missing> {
    samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error))
}
