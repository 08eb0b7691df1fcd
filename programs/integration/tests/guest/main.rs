//! `guest` on the nodes of `sim`.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

mod container;
mod container_nodes;
mod executables;
mod mappings;
mod roots;
mod shop;
mod sockets;
mod supervision;
mod verdicts;
mod wrappers;

use std::process::Termination;
use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{Chaos, Check, Down, Test};
use samestep_test_support::{Capability, Missing};

fn support() -> Result<(), Missing> {
    samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error))
}

/// Many of these programs only probe a port or a name, so no server answers.
fn search(seeds: usize) -> Check {
    Check::new()
        .seeds(seeds)
        .allow_inconclusive()
        .without_regressions()
        .ignore_environment()
        .shrink_runs_max(10)
}

/// Adds the node `shop`. `program` gets the number of the boot.
fn shop(test: &mut Test, program: fn(u32) -> Program) {
    let _shop = test
        .node("shop", 1, move |node| async move { Ok(program(node.boot()).run(node.providers()).await?) });
}

fn customer<T: Termination + 'static>(test: &mut Test, main: fn() -> T) {
    test.client("customer", move |node| samestep_guest::run(node.providers(), main));
}

/// Cuts the power of `shop` after two seconds, for one second.
fn cut_power(test: &mut Test) {
    test.chaos(Chaos::none().for_secs(5));
    test.inject("power cut", |faults| async move {
        faults.sleep(Duration::from_secs(2)).await;
        faults.reboot("shop", Down::Crash, Duration::from_secs(1)).await;
        Ok(())
    });
}

fn sleep_secs(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds));
}
