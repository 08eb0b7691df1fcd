//! Runs that continue a snapshot.

use std::fs;
use std::process::{Child, Stdio};

use samestep_test_support::{Missing, c, require, wait_until};

use crate::project::Project;

fn with_shared_state() -> Result<Project, Missing> {
    let project = Project::new(
        "
services:
  a: {command: /server, volumes: [./server:/server], restart: always}
  c: {command: sh -c 'sleep $$SAMESTEP_FAULT_SECONDS'}
x-samestep: {clients: [c], duration: 6s, date: 2031-07-24}
",
    )?;
    c::compile(&project.path(""), "server", include_str!("../shared-state.c"), &[]);
    Ok(project)
}

#[test]
fn each_run_equals_its_repetition_from_the_start() {
    let project = require!(with_shared_state());
    let results = [1, 2].map(|jobs| {
        let output =
            project.command(&format!("test --runs 12 --repeat-every 1 --jobs {jobs}")).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !errors.contains(FALLBACK), "{output:?}");
        output.stdout
    });
    assert_eq!(results[0], results[1]);
}

/// Only a short run with a shared start fails, so the snapshots before its bursts serve the shrinker.
#[test]
fn a_failure_from_a_snapshot_is_shrunk_and_replays_without_one() {
    let project = require!(Project::new(
        "
services:
  a: {command: sh -c 'echo >>/shared/boots; sync; exec sleep infinity', volumes: [shared:/shared]}
  c: {command: /client, volumes: [./client:/client, shared:/shared]}
volumes: {shared: {}}
x-samestep: {clients: [c], faults: {without: [restart]}}
"
    ));
    project.script(
        "client",
        "sleep $((SAMESTEP_FAULT_SECONDS + 1)); test $SAMESTEP_FAULT_SECONDS != 10 || test $(wc -l </shared/boots) -lt 3",
    );
    let text =
        project.expect("test --runs 64 --jobs 1 --fail-fast --shrink 1h --seed 1", 1, "each fault is needed");
    assert!(!text.contains("differed"), "{text}");
    assert!(project.read("sim-failures/1/report.txt").contains("setup.2007.0="), "the start must be shared");
    project.expect("replay sim-failures/1", 1, "c exited with code 1");
}

#[test]
fn a_search_outlives_a_killed_worker_and_leaves_no_process() {
    let project = require!(with_shared_state());
    let mut command = project.command("test --runs 1000000 --jobs 1");
    let mut search = command
        .stderr(fs::File::create(project.path("errors")).unwrap())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut family = Vec::new();
    wait_until("a branch of a snapshot", || {
        family = descendants(&search);
        family.iter().filter(|id| is_search(id)).count() >= 3
    });
    let worker = family.iter().find(|id| is_search(id)).unwrap();
    assert!(
        std::process::Command::new("sh")
            .args(["-c", &format!("kill -9 {worker}")])
            .status()
            .unwrap()
            .success()
    );
    wait_until("the warning", || project.read("errors").contains(FALLBACK));
    assert!(search.try_wait().unwrap().is_none());
    search.kill().unwrap();
    search.wait().unwrap();
    wait_until("the end of all processes", || {
        family.iter().map(|id| status(id)).all(|it| it.is_empty() || it.contains("zombie"))
    });
    assert_eq!(project.read("errors").matches(FALLBACK).count(), 1);
}

/// The ids, with parents before their children.
fn descendants(search: &Child) -> Vec<String> {
    let all: Vec<String> =
        fs::read_dir("/proc").unwrap().flatten().map(|it| it.file_name().into_string().unwrap()).collect();
    let all: Vec<(String, String)> = all.into_iter().map(|id| (status(&id), id)).collect();
    let mut family = vec![search.id().to_string()];
    let mut next = 0;
    while let Some(parent) = family.get(next).map(|id| format!("PPid:\t{id}\n")) {
        family.extend(all.iter().filter(|(status, _)| status.contains(&parent)).map(|(_, id)| id.clone()));
        next += 1;
    }
    family.split_off(1)
}

/// Whether the process is a fork of the search, and not of the server of its programs.
fn is_search(id: &str) -> bool {
    fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|line| line.ends_with(b"--jobs\x001\0"))
}

fn status(id: &str) -> String {
    fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default()
}

const FALLBACK: &str = "without snapshots";
