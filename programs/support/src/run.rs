//! Runs of a service and its clients under faults.

use std::cell::Cell;
use std::convert::identity;
use std::error::Error;
use std::process::Termination;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{Chaos, Check, Down, Failure, FaultFamily, SimProviders, Test};
use samestep_test_support::{Capability, Missing};

/// Changes the settings of both programs.
pub type SetUp = Arc<dyn Fn(Program) -> Program + Send + Sync>;

/// Skips the calling test if this machine cannot run programs on nodes.
#[macro_export]
macro_rules! require_guests {
    () => {
        $crate::require!($crate::guest_support())
    };
}

#[doc(hidden)]
pub fn guest_support() -> Result<(), Missing> {
    samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error))
}

/// Runs 4 seeds, or the number in `SIM_SEEDS`. Each seed runs twice, with equal traces. In each run, the node `server`
/// crashes and restarts, besides the faults that the seed draws.
///
/// # Panics
///
/// If a run fails, if two runs of a seed differ, or if the clients also pass with a server that never responds.
pub fn check<T: Termination + 'static>(server: fn() -> T, clients: fn()) {
    check_with(server, clients, &(Arc::new(identity) as SetUp));
}

/// Does the same as [`check`], with other settings for the programs.
pub fn check_with<T: Termination + 'static>(server: fn() -> T, clients: fn(), set_up: &SetUp) {
    require_guests!();
    let report = each_twice().report(|test| define(test, server, clients, set_up));
    assert!(report.is_ok(), "{}", report.text());
    let crashes = report.acted(FaultFamily::Crash);
    eprintln!("{} seeds, each twice and equal, with {crashes} crashes", report.runs());

    let silent = search(1).report(|test| {
        define(test, never_respond, clients, set_up);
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
    require_guests!();
    let set_up: SetUp = Arc::new(identity);
    let report = search(100).report(|test| define(test, server, clients, &set_up));
    assert!(report.text().contains(failure), "{}", report.text());
}

/// Runs a program without a server under faults, with the same seeds as [`check`].
pub fn check_alone<T: Termination + 'static>(main: fn() -> T) {
    require_guests!();
    each_twice().run(|test| {
        test.client("program", move |node| run(Program::new(main), node.providers()));
        test.chaos(Chaos::swarm().for_secs(20));
    });
}

pub(crate) fn each_twice() -> Check {
    Check::new().seeds(4).check_every(1).without_regressions()
}

/// Runs a program that must neither panic in any thread nor rely on the simulator's keep-alive.
pub async fn run(program: Program, providers: SimProviders) -> Result<(), Box<dyn Error>> {
    Ok(program.run(providers).await?)
}

pub(crate) fn search(seeds: usize) -> Check {
    let check = Check::new().seeds(seeds).ignore_environment().without_regressions();
    check.without_process().stop_at_first_failure().shrink_runs_max(0)
}

fn never_respond() {
    loop {
        thread::sleep(Duration::from_secs(3600));
    }
}

/// Adds both programs, the faults, and two more crashes of the server.
fn define<T: Termination + 'static>(test: &mut Test, server: fn() -> T, clients: fn(), set_up: &SetUp) {
    let (for_server, for_clients) = (Arc::clone(set_up), Arc::clone(set_up));
    test.node("server", 1, move |node| run(for_server(Program::new(server)), node.providers()));
    test.client("clients", move |node| run(for_clients(Program::new(clients)), node.providers()));
    test.chaos(Chaos::swarm().for_secs(20));
    add_two_crashes(test);
}

pub(crate) fn add_two_crashes(test: &mut Test) {
    let kills = Rc::new(Cell::new(0));
    test.at_end("the server was killed", {
        let kills = Rc::clone(&kills);
        move |_| kills.get() > 0
    });
    test.inject("kill", |faults| async move {
        // The clients run longer than this.
        for latest in [2_000, 5_000] {
            faults.sleep(Duration::from_millis(500 + faults.pick(latest))).await;
            while !faults.is_up("server") {
                faults.sleep(Duration::from_millis(100)).await;
            }
            kills.set(kills.get() + 1);
            faults.reboot("server", Down::Crash, Duration::from_millis(100 + faults.pick(2_000))).await;
        }
        Ok(())
    });
}
