//! The clocks and timestamps that programs read on a node, and the requested faults of clocks and DNS.

use samestep_test_support::require;

use crate::export::installed;
use crate::project::Project;
use crate::strategies::{project, search};

/// Stores the boot id and the uptime, and sets `then_id`, `then`, `id` and `now`. The uptime is in hundredths of a second.
const STAMPS: &str =
    "look() { read id </proc/sys/kernel/random/boot_id; now=$(cut -d ' ' -f 1 /proc/uptime | tr -d .); }
look; then_id=$id; then=$now; test -e stamp && read then_id then <stamp
echo $id $now >new; sync new; mv new stamp; sync .";

#[test]
fn the_uptime_and_the_boot_id_survive_a_kill_and_restart_after_a_power_cut() {
    let never_back = "test $now -ge $then";
    let same_boot = "test $id = $then_id";
    for (check, faults, code) in [
        (never_back, "{}", 1),
        (&format!("! {same_boot} || {never_back}"), "{}", 0),
        (&format!("{same_boot} && {never_back}"), "{power_cuts: 0}", 0),
        (never_back, "{without: [clock]}", 0),
    ] {
        let server = format!("{STAMPS}\n{check} || {{ echo bad stamp >&2; exit 1; }}\nexec sleep infinity");
        let project = require!(project(&server, "", &format!("faults: {faults}")));
        let report = search(&project, "--runs 12", code, if code == 1 { "bad stamp" } else { "PASSED" });
        assert_ne!(report["faults"]["a"]["crash"], 0, "{check} {faults}");
    }
}

#[test]
fn a_later_process_has_a_later_start_time() {
    let server = "start() { cut -d ' ' -f 22 /proc/self/stat; }; first=$(start); sleep 1
        test $(($(start) - first)) -ge 99; exec sleep infinity";
    search(&require!(project(server, "", "faults: none")), "--runs 1", 0, "PASSED");
}

#[test]
fn flaky_finds_two_files_with_the_same_timestamp() {
    let project = require!(Project::new(""));
    project.script("test", "echo >/tmp/a; sleep $1; echo >/tmp/b; test /tmp/b -nt /tmp/a");
    let text = project.expect("flaky --runs 32 -- ./test 0.002", 1, "the granularity of file timestamps");
    assert!(text.contains("file timestamps advance only every"), "{text}");
    project.expect("flaky --runs 32 -- ./test 0.011", 0, "PASSED");
}

/// `touch` sets a timestamp by a call, and the kernel of guest stamps the files of `/dev/shm`.
#[test]
fn all_timestamps_come_from_one_clock() {
    let project = require!(Project::new(""));
    let files = "touch /tmp/a; echo >/tmp/b; echo >/dev/shm/c; echo >/tmp/d";
    let is_older = "test /tmp/b -ot /tmp/a || test /dev/shm/c -ot /tmp/b || test /tmp/d -ot /dev/shm/c";
    project.script("test", &format!("{files}\nif {is_older}; then exit 1; fi"));
    project.expect("flaky --runs 32 -- ./test", 0, "PASSED");
}

#[test]
fn a_clock_is_wrong_by_hours_only_on_request() {
    let server = "start=$(date -d 2030-01-01 +%s); while sleep 0.5; do error=$(($(date +%s) - start))
        test ${error#-} -lt 3000 || { echo wrong time >&2; exit 1; }; done";
    for (faults, code, text) in [
        ("{preset: none, with: [wrong_clock]}", 1, "the wall clock becomes wrong"),
        (
            "{preset: none, with: [wrong_clock], spare: [a]}",
            3,
            "`wrong_clock` of `faults.with` acted in no run",
        ),
        ("{spare: [a]}", 0, "PASSED"),
    ] {
        search(&require!(project(server, "", &format!("faults: {faults}"))), "--runs 12", code, text);
    }
}

#[test]
fn lookups_of_the_c_library_are_slow_on_request() {
    require!(installed("getent"));
    for (lookup, code, text) in [
        ("timeout 0.9 getent hosts c || test $? != 124", 1, "a DNS outage begins"),
        ("getent hosts c || true", 0, "slow_dns"),
        ("true", 3, "`slow_dns` of `faults.with` acted in no run"),
    ] {
        let server = format!("while sleep 1; do {{ {lookup}; }} >/dev/null || exit 1; done");
        let project = require!(project(&server, "", "faults: {preset: none, with: [slow_dns]}"));
        search(&project, "--runs 12", code, text);
    }
}
