//! The lengths of runs.

use samestep_test_support::require;

use crate::project::Project;

/// `server` and `client` are the scripts of two services.
fn project(server: &str, client: &str, settings: &str) -> Result<Project, samestep_test_support::Missing> {
    let project = Project::new(&format!(
        "
services:
  a: {{command: /server, volumes: [./server:/server, /data], restart: always}}
  c: {{command: /client, volumes: [./client:/client]}}
x-samestep: {{clients: [c], {settings}}}
"
    ))?;
    project.script("server", server);
    project.script("client", client);
    Ok(project)
}

#[test]
fn most_runs_are_short_if_the_clients_follow_their_length() {
    let project = require!(project(IDLE, FOLLOWS, ""));
    project.expect("test --runs 16", 0, "lengths: 1 full run, and short runs: 12 of 3s and 3 of 10s");
}

#[test]
fn all_runs_are_full_if_a_short_one_would_test_something_else() {
    let needs_time = "sleep $SAMESTEP_FAULT_SECONDS; test $SAMESTEP_FAULT_SECONDS -gt 20";
    for (client, settings, text) in [
        ("sleep 30", "", "If the clients worked for $SAMESTEP_FAULT_SECONDS"),
        (needs_time, "", "the clients fail or hardly work"),
        (FOLLOWS, "short_runs: false", "PASSED"),
    ] {
        let project = require!(project(IDLE, client, settings));
        let output = project.expect("test --runs 6", 0, text);
        assert!(!output.contains("lengths:"), "{output}");
    }
}

#[test]
fn a_length_is_left_out_if_the_clients_fail_in_its_quiet_time() {
    let project =
        require!(project(IDLE, "sleep $SAMESTEP_FAULT_SECONDS; test $SAMESTEP_FAULT_SECONDS -gt 2", ""));
    project.expect("test --runs 6", 0, "lengths: 1 full run, and short runs: 5 of 10s");
}

/// A restart hides the first exit. All later starts fail only after 10 s.
#[test]
fn an_exit_gives_a_short_run_its_tail() {
    let server = "test -e /data/exited || { sleep 3; touch /data/exited; exit 1; }
        sleep 10; echo the index is corrupt >&2; exit 1";
    let project = require!(project(server, FOLLOWS, "timeout: 40s"));
    project.expect("replay 1:setup.2008.0=3", 1, "the index is corrupt");
}

const IDLE: &str = "exec sleep infinity";
const FOLLOWS: &str = "sleep $SAMESTEP_FAULT_SECONDS";
