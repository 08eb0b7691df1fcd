//! Servers whose programs exit with 0.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn a_system_whose_server_is_gone_does_not_pass() {
    let other = "other: {command: sleep infinity}";
    let connects = "bash -c 'sleep 9; cat </dev/tcp/db/80; true'";
    let cases = [
        ("command: 'true'", "", "sleep 9", 3, "db exited with code 0, although no other server is left"),
        ("command: sleep 5", "", "sleep 9", 1, "db exited with code 0"),
        ("command: sleep 5, restart: on-failure", "", "sleep 9", 1, "db exited with code 0"),
        ("command: 'true', restart: always", "", "sleep 9", 3, "db keeps exiting"),
        ("command: 'true', healthcheck: {test: 'true'}", other, "sleep 9", 3, "it has a health check"),
        (
            "command: sleep 5, healthcheck: {test: 'true', interval: 1s}",
            other,
            "sleep 9",
            1,
            "it has a health check",
        ),
        ("command: 'true'", other, connects, 1, "other services connect to it"),
    ];
    for (server, other, client, code, text) in cases {
        let project = require!(Project::new(&format!(
            "services: {{db: {{{server}}}, c: {{command: {client}}}, {other}}}\n\
             x-samestep: {{clients: [c], faults: none, timeout: 10s}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_worker_that_exits_only_after_a_fault_does_not_pass() {
    let project =
        require!(Project::new(&beside_a_server("sh -c 'mkdir /once || exit 0; sync; exec sleep infinity'")));
    project.expect("test --runs 8", 3, "task exited with code 0 in some runs");
}

#[test]
fn a_worker_that_restarts_may_exit_with_0_only() {
    let cases = [
        ("sleep 3", 0, "PASSED"),
        ("sleep 3; mkdir /once && exit 1; true", 0, "PASSED"),
        ("sleep 1; rmdir /x && exit 0; mkdir /x; echo corrupt >&2; exit 1", 1, "crash loop"),
        (
            "sleep 3; mkdir /once || exit 0; sync; exec sleep infinity",
            3,
            "task exited with code 0 in some runs",
        ),
    ];
    for (script, code, text) in cases {
        let project = require!(Project::new(&beside_a_server(&format!("sh -c '{script}', restart: always"))));
        project.expect(&format!("test --runs {} --shrink 0", if code == 3 { 8 } else { 1 }), code, text);
    }
}

#[test]
fn a_one_shot_service_passes_and_does_not_count_as_up() {
    for command in ["sleep 5", "sleep 33"] {
        require!(Project::new(&beside_a_server(command))).expect("test --runs 8", 0, "PASSED");
    }
    let project = require!(Project::new(&beside_a_server("'true'")));
    let text = project.expect("test --runs 8", 0, "PASSED");
    let percent = text.split_once("servers up ").unwrap().1.split(' ').next().unwrap();
    assert!(percent.parse::<u8>().unwrap() <= 50, "{text}");
}

fn beside_a_server(command: &str) -> String {
    format!(
        "services: {{db: {{command: sleep infinity}}, task: {{command: {command}}}, c: {{command: sleep 30}}}}\n\
         x-samestep: {{clients: [c]}}"
    )
}
