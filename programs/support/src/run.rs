//! Runs of a service and its clients under faults.

use std::cell::Cell;
use std::process::Termination;
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use samestep_sim::{Chaos, Check, Down, Failure, FaultFamily, Test};
use samestep_test_support::{Capability, require};

/// Runs 4 seeds, or the number in `SIM_SEEDS`. Each seed runs twice, with equal traces. In each run, the node `server`
/// crashes and restarts, besides the faults that the seed draws.
///
/// # Panics
///
/// If a run fails, if two runs of a seed differ, or if the clients also pass with a server that never responds.
pub fn check<T: Termination + 'static>(server: fn() -> T, clients: fn()) {
    require!(samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error)));
    let check = Check::new().seeds(4).check_every(1).without_regressions();
    let report = check.report(|test| define(test, server, clients));
    assert!(report.is_ok(), "{}", report.text());
    let crashes = report.acted(FaultFamily::Crash);
    eprintln!("{} seeds, each twice and equal, with {crashes} crashes", report.runs());

    let silent = search(1).report(|test| {
        define(test, never_respond, clients);
        test.liveness_limit(Duration::from_secs(30));
    });
    let is_timeout = |failure: &Failure| matches!(failure, Failure::Check { name, .. } if name == "liveness");
    assert!(silent.failures().any(is_timeout), "the clients must wait for responses: {}", silent.text());
}

/// Searches for a seed in which a faulty server fails, and checks that the report contains `failure`.
///
/// # Panics
///
/// If none of 100 seeds fails, or the report does not contain the text.
pub fn check_finds<T: Termination + 'static>(failure: &str, server: fn() -> T, clients: fn()) {
    require!(samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error)));
    let report = search(100).report(|test| define(test, server, clients));
    assert!(report.text().contains(failure), "{}", report.text());
}

fn search(seeds: usize) -> Check {
    let check = Check::new().seeds(seeds).ignore_environment().without_regressions();
    check.stop_at_first_failure().shrink_runs_max(0)
}

fn never_respond() {
    loop {
        thread::sleep(Duration::from_secs(3600));
    }
}

/// Adds both programs, the faults, and two more crashes of the server.
fn define<T: Termination + 'static>(test: &mut Test, server: fn() -> T, clients: fn()) {
    test.node("server", 1, move |node| samestep_guest::run(node.providers(), server));
    test.client("clients", move |node| samestep_guest::run(node.providers(), clients));
    test.chaos(Chaos::swarm().for_secs(20));
    let kills = Rc::new(Cell::new(0));
    test.at_end("the server was killed", {
        let kills = Rc::clone(&kills);
        move |_| kills.get() > 0
    });
    test.inject("kill", |faults| async move {
        // The clients run longer than this.
        for latest in [2_000, 5_000] {
            faults.sleep(Duration::from_millis(500 + faults.pick(latest))).await;
            kills.set(kills.get() + u32::from(faults.is_up("server")));
            faults.reboot("server", Down::Crash, Duration::from_millis(100 + faults.pick(2_000))).await;
        }
        Ok(())
    });
}
