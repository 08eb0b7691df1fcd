//! Disks that fail.

use samestep_test_support::{Missing, c, require};

use crate::project::Project;

fn store(mode: &str, faults: &str) -> Result<Project, Missing> {
    let project = Project::new(&format!(
        "
services:
  store: {{command: /store {mode}, scale: 2, volumes: [./store:/store:ro, /data, registry:/registry]}}
  client: {{command: /store client, volumes: [./store:/store:ro]}}
volumes: {{registry: }}
x-samestep: {{clients: [client], duration: 4s, faults: {faults}}}
"
    ))?;
    c::compile(&project.path(""), "store", include_str!("../record-store.c"), &[]);
    Ok(project)
}

#[test]
fn each_failure_shows_its_bug() {
    for (failure, bug, story) in [
        ("failed_fsync", "repeats-fsync", "a sync fails and loses its data (data/log"),
        ("full_disk", "ignores-write", "the disk is full"),
        ("flipped_bit", "has-no-checksum", "bits of durable data flip (data/log"),
        ("lost_disk", "trusts-empty-disk", "its disk"),
    ] {
        let project = require!(store(bug, &format!("{{preset: none, with: [{failure}]}}")));
        let report = project.expect("test --runs 8 --fail-fast --shrink 0", 1, "a confirmed record is wrong");
        assert!(report.contains(story), "{report}");
        project.expect("replay sim-failures/1", 1, story);
    }
}

#[test]
fn no_disk_fails_unless_the_file_asks() {
    require!(store("repeats-fsync", "datacenter")).expect("test --runs 16", 0, "PASSED");
}

/// It has no `restart`, and it ends by a signal if a sync fails.
#[test]
fn a_server_may_stop_after_a_failure_of_its_disk() {
    for preset in ["none", "datacenter"] {
        let faults = format!("{{preset: {preset}, with: [failed_fsync, full_disk, flipped_bit, lost_disk]}}");
        let report = require!(store("careful", &faults)).expect("test --runs 32", 0, "PASSED");
        assert!(!report.contains("no server met"), "{report}");
    }
}

fn with_script(script: &str, failure: &str) -> Result<Project, Missing> {
    let project = Project::new(&format!(
        "
services:
  a: {{command: /server, volumes: [./server:/server:ro, /data]}}
  c: {{command: sleep 5}}
x-samestep: {{clients: [c], duration: 4s, timeout: 1m, faults: {{preset: none, with: [{failure}]}}}}
"
    ))?;
    project.script("server", script);
    Ok(project)
}

#[test]
fn a_server_must_work_again_after_the_repair() {
    let script = "test ! -e /data/stopped || { echo the log is refused >&2; exit 1; }
        for step in $(seq 20); do sleep 0.25; printf %5000s . >>/data/log || { : >/data/stopped; exit 1; }; done
        exec sleep infinity";
    require!(with_script(script, "full_disk")).expect(
        "test --runs 8 --fail-fast --shrink 0",
        1,
        "the log is refused",
    );
}

#[test]
fn a_server_may_refuse_a_lost_tail_unless_it_has_built_on_it() {
    let server = |on_error: &str| {
        let script = format!(
            r"touch /data/log; sync /data
            test $(tr -d '\0' </data/log | wc -c) = $(wc -c </data/log) || {{ echo the log has zeros >&2; exit 1; }}
            test ! -e /data/stopped || exec sleep infinity
            for step in $(seq 21); do
                sleep 0.25; printf %900s . >>/data/log; sync /data/log || {on_error}
            done
            exec sleep infinity"
        );
        with_script(&script, "failed_fsync")
    };
    require!(server("{ : >/data/stopped; exit 1; }")).expect("test --runs 8", 0, "PASSED");
    require!(server(":")).expect("test --runs 8 --fail-fast --shrink 0", 1, "the log has zeros");
}

#[test]
fn a_failure_that_no_server_has_met_is_no_pass() {
    let project = require!(with_script("exec sleep infinity", "failed_fsync"));
    project.expect("test --runs 4", 3, "not tried: `failed_fsync`");
}

#[test]
fn a_disk_is_lost_only_if_its_server_has_a_replica() {
    require!(with_script("exec sleep infinity", "lost_disk")).expect("test", 2, "that has a replica");
}

#[test]
fn a_full_disk_can_cut_the_first_write_to_a_file_short() {
    let script = "while sleep 0.25; do
    dd if=/dev/zero of=/data/new bs=40000 count=1 2>/dev/null || test ! -s /data/new || : >/data/short
    test ! -e /data/short || { echo a write was short >&2; exit 1; }
done";
    require!(with_script(script, "full_disk")).expect(
        "test --runs 8 --fail-fast --shrink 0",
        1,
        "a write was short",
    );
}

#[test]
fn the_report_names_each_changed_file_and_no_unlinked_one() {
    let project = require!(Project::new(
        "
services: {a: {command: /server, working_dir: /data, volumes: [./server:/server:ro, /data]}}
x-samestep: {duration: 4s}
"
    ));
    project.script(
        "server",
"test ! -e file1 || test $(grep -L text file* | wc -l) -lt 8 || { echo lost: $(grep -L text file*) >&2; exit 1; }
touch $(seq -f file%g 20); exec 3>scratch; rm scratch; sync; sleep 2.1
for name in file*; do echo text >>$name; done; echo text >&3
exec sleep infinity");
    let text = project.expect("test --fail-fast --shrink 0", 1, "lost: file");
    let mut lost = text[text.find("failure at").unwrap()..]
        .split_once("lost: ")
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap()
        .split(' ');
    let report = project.read("sim-failures/1/report.txt");
    assert!(
        lost.all(|name| report.contains(&format!("a: data/{name}\n"))) && !report.contains("of #"),
        "{report}"
    );
}

#[test]
fn a_write_into_a_hole_meets_a_full_disk() {
    let script = "test ! -e /data/stopped || { echo a hole has stayed >&2; exit 1; }
        truncate -s 1M /data/table
        for page in $(seq 20 -1 1); do
            sleep 0.25; echo . | dd of=/data/table bs=4096 seek=$page conv=notrunc || { : >/data/stopped; exit 1; }
        done
        exec sleep infinity";
    let project = require!(with_script(script, "full_disk"));
    project.expect("test --runs 8 --fail-fast --shrink 0", 1, "a hole has stayed");
}
