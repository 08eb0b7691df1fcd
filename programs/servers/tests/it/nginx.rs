//! nginx with two workers, as a proxy in front of a counter on another node.

use samestep_guest::Program;
use samestep_test_support::{Missing, require};

use crate::counter;
use crate::scenario::{Scenario, assert_reproducible};

fn proxy() -> Result<Scenario, Missing> {
    let path = programs_servers::find("nginx")?;
    let scenario = Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "counter", 1, |_| Program::executable(env!("CARGO_BIN_EXE_counter")));
        runner.servers(test, "server", 1, move |_| {
            let nginx = Program::executable(&path).args(["-e", "stderr", "-p", "/", "-c", "nginx.conf"]);
            nginx.copy("files/nginx.conf", "nginx.conf")
        });
        counter::add_clients(test);
    });
    Ok(scenario.expect_lines(2, "served by worker"))
}

#[test]
fn both_workers_forward_requests() {
    require!(proxy()).assert_passes();
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(proxy);
}
