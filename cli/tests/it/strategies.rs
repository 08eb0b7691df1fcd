//! The faults of applications, and the counters of a search.

use std::collections::BTreeSet;
use std::process::Command;

use samestep_test_support::{Missing, require};
use serde_json::Value;

use crate::project::Project;

/// `server` is the script of the service `a`, which also has `keys`.
pub(crate) fn project(server: &str, keys: &str, settings: &str) -> Result<Project, Missing> {
    let project = Project::new(&format!(
        "
services:
  a: {{command: /server, volumes: [./server:/server, /data], working_dir: /data, {keys}}}
  c: {{command: /client, volumes: [./client:/client]}}
x-samestep: {{clients: [c], date: 2030-01-01, {settings}}}
"
    ))?;
    project.script("server", server);
    project.script("client", "exec sleep $SAMESTEP_FAULT_SECONDS");
    Ok(project)
}

/// Returns the JSON report.
#[track_caller]
pub(crate) fn search(project: &Project, options: &str, code: i32, text: &str) -> Value {
    project.expect(&format!("test --shrink 0 --report r.json {options}"), code, text);
    serde_json::from_str(&project.read("r.json")).unwrap()
}

/// The strategies whose `counter` is not zero.
fn strategies<'a>(report: &'a Value, counter: &str) -> BTreeSet<&'a str> {
    let all = report["strategies"].as_array().unwrap().iter();
    all.filter(|it| it[counter] != 0).map(|it| it["name"].as_str().unwrap()).collect()
}

#[test]
fn the_counters_show_only_what_has_acted_on_any_number_of_cores() {
    let project = require!(project("sleep infinity", "", "faults: {without: [crash]}"));
    let [one, two] =
        [1, 2].map(|jobs| search(&project, &format!("--runs 40 --jobs {jobs}"), 0, "  crash  power_cut"));
    let undated = |mut report: Value| {
        report["date"].take();
        report
    };
    assert_eq!(undated(one.clone()), undated(two));
    assert_eq!(strategies(&one, "runs"), ["bursts", "dense", "restart", "victim"].into());
    assert_ne!(one["faults"]["a"]["restart"], 0);
    // Partitions were drawn, but there was no message to stop.
    for (service, kind) in [("a", "crash"), ("a", "child_kill"), ("a", "partition"), ("c", "restart")] {
        assert_eq!(one["faults"][service][kind], 0, "{kind} of {service}");
    }
}

#[test]
fn a_server_that_stays_up_without_its_child_fails() {
    let server = "rm -f dead; sleep infinity || touch dead; exec sleep infinity";
    let health = "healthcheck: {test: test ! -e dead, interval: 1s}";
    let project = require!(project(server, health, "timeout: 40s"));
    let report = search(&project, "--runs 8", 1, "(sleep) is killed alone");
    assert_eq!(strategies(&report, "failed_runs"), ["child-kill"].into());
}

#[test]
fn a_kill_covers_the_exit_of_the_parent_and_spares_some_processes() {
    for (server, keys, settings, has_kills) in [
        ("sleep infinity", "", "", true),
        ("sleep infinity", "", "faults: {spare: [a]}", false),
        ("while sleep 0.9; do :; done", "", "", false),
        ("exec sleep infinity", "healthcheck: {test: 'sleep 3; true', interval: 1s}", "", false),
    ] {
        let report = search(&require!(project(server, keys, settings)), "--runs 6", 0, "PASSED");
        assert_eq!(report["faults"]["a"]["child_kill"] != 0, has_kills, "{server} {keys} {settings}");
    }
}

#[test]
fn only_a_server_without_a_fixed_address_gets_a_new_one() {
    let server = "test -e first || cp /etc/hosts first; cmp /etc/hosts first; exec sleep infinity";
    let asked = "faults: {preset: none, with: [new_address]}";
    for (keys, settings, code, text) in [
        ("", asked, 1, "a has the new address"),
        ("", "", 0, "PASSED"),
        ("networks: {default: {ipv4_address: 10.1.0.2}}", asked, 3, "not tried: `new_address`"),
    ] {
        search(&require!(project(server, keys, settings)), "--runs 6", code, text);
    }
}

#[test]
fn a_rare_step_gets_its_power_cut() {
    for (sync, code, text) in [("", 1, "the log is lost"), ("copy", 0, "PASSED")] {
        let server = format!(
            "test -e log || echo records >log; grep -q records log || {{ echo the log is lost >&2; exit 1; }}
            sleep 20; echo records >copy; sync {sync} .; mv copy log; sync .; sleep 0.2; sync log; exec sleep infinity"
        );
        let report = search(&require!(project(&server, "", "")), "--runs 32", code, text);
        assert_eq!(strategies(&report, "failed_runs").contains("rare-step"), code == 1);
    }
}

#[test]
fn a_restart_waits_for_the_grace_period_of_its_service() {
    for (grace, code, text) in [("60s", 0, "PASSED"), ("6s", 1, "killed in its shutdown")] {
        let project =
            require!(project(DRAINS, &format!("stop_grace_period: {grace}"), "faults: {without: [crash]}"));
        assert_ne!(search(&project, "--runs 24", code, text)["faults"]["a"]["restart"], 0);
    }
}

/// Release 6ff9f36 has saved this line.
#[test]
fn a_saved_kill_within_the_grace_period_passes_and_says_why() {
    let project = require!(project(DRAINS, "stop_grace_period: 60s", "faults: {without: [crash]}"));
    project.expect("replay 11403231597033101454@203001012c0fe9ea:node.65.20000=1,node.67.20000=1,node.67.20001=1,setup.19.0=1", 3, "from an older release");
}

#[test]
fn only_one_of_three_servers_loses_power_without_blackouts() {
    for (faults, expected) in [("power_cuts: 1", 3), ("without: [blackout]", 1)] {
        let project = require!(project(
            "exec sleep infinity",
            "deploy: {replicas: 3}",
            &format!("faults: {{{faults}}}")
        ));
        let servers_hit = |seed| {
            let report = search(&project, &format!("--runs 1 --seed {seed}"), 0, "PASSED");
            report["faults"].as_object().unwrap().values().filter(|it| it["power_cut"] == 1).count()
        };
        assert_eq!((0..8).map(servers_hit).max(), Some(expected), "{faults}");
    }
}

#[test]
fn a_search_walks_through_all_combinations() {
    let vary = "duration: 1s, vary: {A: [a, b, c, d], B: [e, f, g, h]}";
    let project = require!(project("exec sleep infinity", "environment: ['AB=$A$B']", vary));
    search(&project, "--runs 3", 0, "3 of 16 combinations");
    assert_eq!(search(&project, "-v --runs 48", 0, "16 of 16 combinations")["combinations"]["tried"], 16);
}

#[test]
fn a_server_has_new_random_numbers_after_a_shared_start() {
    let server = "sleep 3; head -c 6 /dev/urandom | od -An -tx1 | tr -d ' ' | tr 0-9 g-p >&2; exit 1";
    let report = search(&require!(project(server, "", "faults: none")), "--runs 8", 1, "FAILED");
    assert_eq!(report["runs"], report["causes"].as_array().unwrap().len());
}

/// The client of this cluster uses only the followers.
#[test]
fn each_kind_of_outage_hits_the_leader_for_long() {
    let project = require!(Project::new(
        "
x-app: &app {command: /main, working_dir: /data, volumes: [./main:/main:ro, /data], init: true}
services:
  m0: {<<: *app, environment: [MEMBER=0]}
  m1: {<<: *app, environment: [MEMBER=1]}
  m2: {<<: *app, environment: [MEMBER=2]}
  c: {<<: *app, environment: [IS_CLIENT=1]}
x-samestep: {clients: [c], date: 2031-07-24}"
    ));
    let options = ["-w", "-pthread", "-DVERSION=BUG", "../benches/planted-bugs/programs/leader.c", "-o"];
    assert!(Command::new("cc").args(options).arg(project.path("main")).status().unwrap().success());
    let causes = search(&project, "--runs 32", 1, "FAILED")["causes"].to_string();
    for outage in ["kill", "partition", "pause", "shutdown", "power cut", "hung disk"] {
        assert!(causes.contains(&format!("{outage} of the leader")), "{outage}: {causes}");
    }
}

const DRAINS: &str = "test ! -e busy || { echo killed in its shutdown >&2; exit 1; }
    trap 'touch busy; sleep 7; rm busy; exit 0' TERM; sleep infinity & wait";
