//! The lengths of runs.

use std::process::Command;

use samestep_test_support::{Capability, require, skip};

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
fn many_runs_are_short_if_the_clients_follow_their_length() {
    let project = require!(project(IDLE, FOLLOWS, ""));
    project.expect("test -v --runs 48", 0, "lengths: 28 full runs, and short runs: 13 of 3s and 7 of 10s");
}

#[test]
fn all_runs_are_full_if_a_short_one_would_test_something_else() {
    let needs_time = "sleep $SAMESTEP_FAULT_SECONDS; test $SAMESTEP_FAULT_SECONDS -gt 20";
    for (client, settings, text) in [
        ("sleep 30", "", "If the clients worked for $SAMESTEP_FAULT_SECONDS"),
        (needs_time, "", "the clients fail or do too little"),
        (FOLLOWS, "short_runs: false", "PASSED"),
    ] {
        let project = require!(project(IDLE, client, settings));
        let output = project.expect("test -v --runs 6", 0, text);
        assert!(!output.contains("lengths:"), "{output}");
    }
}

#[test]
fn a_length_is_left_out_if_the_clients_fail_in_its_quiet_time() {
    let project =
        require!(project(IDLE, "sleep $SAMESTEP_FAULT_SECONDS; test $SAMESTEP_FAULT_SECONDS -gt 2", ""));
    project.expect("test -v --runs 6", 0, "lengths: 3 full runs, and short runs: 3 of 10s");
}

#[test]
fn a_length_is_left_out_if_the_clients_would_be_idle_during_its_faults() {
    if !Command::new("perl").args(["-MIO::Socket::INET", "-e1"]).status().is_ok_and(|it| it.success()) {
        return skip(&Capability::Server.missing("the client needs perl"));
    }
    let server = r#"exec perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(LocalPort => 7, Listen => 9, Reuse => 1);
        while ($c = $s->accept) { <$c>; print $c "ok\n" }'"#;
    let client = r#"exec perl -MIO::Socket::INET -e 'sub ask { $c = IO::Socket::INET->new("a:7") or return; print $c "?\n"; <$c> }
        select undef, undef, undef, 0.5; ask for 1..20; sleep 4; for (1..$ENV{SAMESTEP_FAULT_SECONDS}) { ask; sleep 1 }'"#;
    let project = require!(project(server, client, "faults: none"));
    project.expect("test -v --runs 6", 0, "short runs: 4 of 10s");
}

/// A restart hides the first exit. All later starts fail only after 10 s.
#[test]
fn an_exit_gives_a_short_run_its_tail() {
    let server = "test -e /data/exited || { sleep 3; touch /data/exited; bash -c 'true </dev/tcp/c/80' 2>/dev/null || true; exit 1; }
        sleep 10; echo the index is corrupt >&2; exit 1";
    let project = require!(project(server, FOLLOWS, "timeout: 40s"));
    project.expect("replay 1:setup.2008.0=3", 1, "the index is corrupt");
}

const IDLE: &str = "exec sleep infinity";
const FOLLOWS: &str = "sleep $SAMESTEP_FAULT_SECONDS";
