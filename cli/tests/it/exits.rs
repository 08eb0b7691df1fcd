//! Servers whose programs exit with 0.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn a_system_whose_server_is_gone_does_not_pass() {
    let connects = "bash -c 'sleep 9; cat </dev/tcp/db/80; true'";
    let cases = [
        ("command: 'true', healthcheck: {test: 'true'}", "sleep 9", 3, "it has a health check"),
        (
            "command: sleep 5, healthcheck: {test: 'true', interval: 1s}",
            "sleep 9",
            1,
            "it has a health check",
        ),
        ("command: 'true'", connects, 1, "other services connect to it"),
        ("command: sleep 5, restart: on-failure", connects, 1, "other services connect to it"),
        ("command: sleep 5, restart: always", connects, 1, "db is in a crash loop"),
    ];
    for (server, client, code, text) in cases {
        let project = require!(Project::new(&format!(
            "services: {{db: {{{server}}}, c: {{command: {client}}}}}\n\
             x-samestep: {{clients: [c], faults: none, timeout: 10s}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_worker_that_exits_only_after_a_fault_does_not_pass() {
    let project =
        require!(Project::new(&beside_a_server("sh -c 'mkdir /once || exit 0; sync; exec sleep infinity'")));
    let text = "task exited with code 0, although it keeps running without faults";
    project.expect("test --runs 8 --shrink 0", 1, text);
    let logs = project.expect("replay sim-failures/1 --logs", 1, text);
    // The replay starts again when it needs the run without faults.
    assert_eq!(logs.matches("(samestep)      0.000s  db starts").count(), 1, "{logs}");
}

#[test]
fn a_worker_that_restarts_may_exit_with_0_only() {
    let cases = [
        ("sleep 3", 0, "PASSED"),
        ("sleep 3; mkdir /once && exit 1; true", 1, "no fault has acted"),
        ("sleep 1; rmdir /x && exit 0; mkdir /x; echo corrupt >&2; exit 1", 1, "corrupt"),
        ("sleep 3; mkdir /once || exit 0; sync; exec sleep infinity", 1, "task is in a crash loop"),
    ];
    for (script, code, text) in cases {
        let project = require!(Project::new(&beside_a_server(&format!("sh -c '{script}', restart: always"))));
        project.expect(
            &format!("test --runs {} --shrink 0", if script.contains("infinity") { 8 } else { 1 }),
            code,
            text,
        );
    }
}

#[test]
fn a_one_shot_service_passes_and_does_not_count_as_up() {
    for command in ["sleep 5", "sleep 33", "sleep 63"] {
        require!(Project::new(&beside_a_server(command))).expect("test --runs 8", 0, "PASSED");
    }
    let project = require!(Project::new(&beside_a_server("'true'")));
    let text = project.expect("test -v --runs 8", 0, "`jobs: [task]`");
    let percent = text.split_once("servers up ").unwrap().1.split(' ').next().unwrap();
    assert!(percent.parse::<u8>().unwrap() <= 50, "{text}");
}

#[test]
fn a_verdict_does_not_depend_on_an_unrelated_service() {
    for other in ["", "other: {command: sleep infinity}"] {
        let compose = format!(
            "services: {{task: {{command: sleep 5}}, c: {{command: sleep 9}}, {other}}}\nx-samestep: {{clients: [c]}}"
        );
        require!(Project::new(&compose)).expect("test --runs 2", 0, "counts as a job");
    }
}

#[test]
fn a_declared_job_ends_before_the_clients_start() {
    let cases = [
        ("sleep 9; : >/v/done", "no", 0, "PASSED"),
        ("sleep 9; : >/v/done", "always", 0, "PASSED"),
        ("echo no schema; exit 2", "no", 3, "job exited with code 2: no schema"),
        ("echo waiting; sleep infinity", "no", 3, "job has not ended; its last output: waiting"),
    ];
    for (script, restart, code, text) in cases {
        let project = require!(Project::new(&format!(
            "services: {{job: {{command: \"sh -c '{script}'\", restart: '{restart}', volumes: [v:/v]}}, \
             c: {{command: test -e /v/done, volumes: [v:/v]}}}}\nvolumes: {{v: }}\nx-samestep: {{clients: [c], jobs: [job]}}"
        )));
        assert!(!project.expect("test --runs 2", code, text).contains("counts as a job"));
    }
}

fn beside_a_server(command: &str) -> String {
    format!(
        "services: {{db: {{command: sleep infinity}}, task: {{command: {command}}}, c: {{command: sleep 30}}}}\n\
         x-samestep: {{clients: [c]}}"
    )
}

#[test]
fn a_refused_connection_excuses_an_exit_only_if_its_port_opens() {
    require!(crate::export::installed("python3"));
    let listen = r#"python3 -S -c "import socket, time; time.sleep(9); it = socket.create_server(('', 80)); time.sleep(1e6)""#;
    for (port, code, text) in [(80, 0, "PASSED"), (81, 1, "db:81 has never accepted its connection")] {
        let project = require!(Project::new(&format!(
            "services:
  db:
    command: {listen}
  api: {{command: \"bash -c 'sleep 3; mkdir /once || exec sleep infinity; : </dev/tcp/db/{port}'\", restart: always}}
  c: {{command: sleep 5}}
x-samestep: {{clients: [c], faults: none}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}
