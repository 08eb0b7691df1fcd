//! Runs that the host cannot complete, and searches that a signal stops.

use std::fs;
use std::process::{Child, Command, Stdio};

use samestep_test_support::{c, require, wait_until};

use crate::project::Project;

#[test]
fn the_limit_of_memory_covers_all_processes_and_allows_swap() {
    // Four processes share 40 MiB, and each has 20 MiB of its own.
    const SOURCE: &str = "
        #include <stdlib.h>
        #include <string.h>
        #include <unistd.h>
        char *volatile block;
        int main(void) {
            memset(block = malloc(40 << 20), 1, 40 << 20);
            if (fork() < 0 || fork() < 0) return 1;
            block = malloc(20 << 20);
            for (int round = 0; round < 40; round++, usleep(1000)) memset(block, round, 20 << 20);
            pause();
        }";
    for (keys, code, text) in [
        ("mem_limit: 64m", 0, "PASSED"),
        ("mem_limit: 32m, memswap_limit: -1", 0, "PASSED"),
        ("mem_limit: 64m, memswap_limit: 0.1g", 3, "abandoned: db used"),
        ("deploy: {resources: {limits: {memory: 48M}}}", 3, "limit of 48 MiB and 48 MiB of swap"),
    ] {
        let project = require!(Project::new(&compose(keys, "faults: none, known: [db]")));
        c::compile(&project.path(""), "main", SOURCE, &[]);
        project.expect("test --runs 1", code, text);
        assert!(!project.path("sim-regressions").exists());
    }
}

#[test]
fn a_service_sees_its_limit() {
    let project = require!(Project::new(&compose("mem_limit: 1.5g", "")));
    project.script(
        "main",
        "echo $(stat -fc %T /sys/fs/cgroup; cat /sys/fs/cgroup/memory.max); exec sleep infinity",
    );
    project.expect("up", 0, "cgroup2fs 1610612736");
}

#[test]
fn a_timed_search_abandons_an_endless_run() {
    let project = require!(Project::new(&compose("", "")));
    project.script("main", "mkdir /once; sync; exec sleep infinity");
    project.expect("test --fail-fast --shrink 0", 1, "File exists");
    // The saved line restarts the server, however few new runs the time allows.
    project.script("main", "mkdir /once || while :; do i=0; while [ $((i += 1)) != 1000000 ]; do :; done; sleep 0.001; done; sync; exec sleep infinity");
    let saved = project.read("sim-regressions/compose.txt");
    let text = project.expect("test --time 1ms --seed 1 --jobs 1", 3, "abandoned: db had computed");
    assert!(text.contains("samestep replay -f compose.yaml '"), "{text}");
    assert_eq!(project.read("sim-regressions/compose.txt"), saved);
}

#[test]
fn a_kill_by_the_host_is_no_failure() {
    let project = require!(Project::new(&compose("", "")));
    project.script("main", "sleep 3; while :; do :; done");
    let search = start(&project, "test -v", "the workload begins");
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", search.id())).unwrap();
    signal("KILL", &children);
    let text = finish(search, 3);
    assert!(text.contains("which the host killed") && !project.path("sim-regressions").exists(), "{text}");
}

#[test]
fn a_stopped_search_keeps_its_failures_and_does_not_pass() {
    for (name, script, event, code, expected) in [
        ("TERM", "mkdir /once; sync; exec sleep infinity", " failed: ", 1, "samestep replay sim-failures/1"),
        ("INT", "exec sleep infinity", "at a time", 3, "a signal stopped"),
        ("TERM", "sleep 3; while :; do :; done", "the workload begins", 3, "a signal stopped"),
    ] {
        let project = require!(Project::new(&compose("", "")));
        project.script("main", script);
        let search = start(&project, "test -v --time 10h --seed 1 --report r.json", event);
        signal(name, &search.id().to_string());
        let text = finish(search, code);
        assert!(text.contains(expected) && project.read("r.json").contains(expected), "{text}");
        if code == 1 {
            assert!(!text.contains("faults: none"), "{text}");
            project.expect("replay sim-failures/1", 1, "File exists");
        }
    }
}

#[test]
fn a_killed_search_has_saved_the_failure_that_it_announced() {
    let project = require!(Project::new(&compose("", "")));
    project.script("main", "mkdir /once; sync; exec sleep infinity");
    let mut search = start(&project, "test --time 10h --seed 1 --report r.json", " failed: ");
    search.kill().unwrap();
    search.wait().unwrap();
    assert!(project.read("sim-regressions/compose.txt").contains(", cause "));
    assert!(project.expect("merge r.json", 1, "did not end").contains("File exists"));
    project.expect("replay sim-failures/1", 1, "File exists");
}

#[test]
fn a_report_that_cannot_be_written_spares_the_others() {
    let project = require!(Project::new(&compose("", "")));
    project.script("main", "exec sleep infinity");
    let search = start(&project, "test --time 10h --seed 1 --report a.md --report b.md", "at a time");
    fs::remove_file(project.path("a.md")).unwrap();
    fs::create_dir(project.path("a.md")).unwrap();
    signal("TERM", &search.id().to_string());
    finish(search, 2);
    assert!(project.read("b.md").contains("a signal stopped"));
}

#[test]
fn a_saved_failure_is_shrunk_only_once() {
    let project = require!(Project::new(&compose("", "")));
    project.script("main", "mkdir /once; sync; exec sleep infinity");
    let searches = ["--shrink 0", "", ""].map(|options| {
        let text = project.expect(&format!("test --fail-fast {options}"), 1, "File exists");
        (text.contains("each fault is needed"), project.read("sim-regressions/compose.txt"))
    });
    assert_eq!(searches.each_ref().map(|(has_shrunk, _)| *has_shrunk), [false, true, false]);
    assert!(searches[0].1 != searches[1].1 && searches[1].1 == searches[2].1);
}

fn compose(keys: &str, settings: &str) -> String {
    format!(
        "services:
  db: {{command: /main, volumes: [./main:/main], init: true, {keys}}}
  c: {{command: sleep 3}}
x-samestep: {{clients: [c], duration: 3s, date: 2031-07-24, {settings}}}"
    )
}

/// Returns when the command has printed `event`.
fn start(project: &Project, arguments: &str, event: &str) -> Child {
    let progress = fs::File::create(project.path("progress")).unwrap();
    let child = project.command(arguments).stdout(Stdio::piped()).stderr(progress).spawn().unwrap();
    wait_until(event, || project.read("progress").contains(event));
    child
}

fn signal(name: &str, ids: &str) {
    assert!(Command::new("sh").args(["-c", &format!("kill -{name} {ids}")]).status().unwrap().success());
}

#[track_caller]
fn finish(search: Child, code: i32) -> String {
    let output = search.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}
