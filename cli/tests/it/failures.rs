//! Reports, saved failures, replays and inspections.

use std::fs;
use std::process::{Command, Stdio};

use samestep_test_support::{Capability, c, is_long, require, size, skip, wait_until};
use serde_json::Value;

use crate::project::{Project, UNTIL_FOUND};
use crate::readme;

#[test]
fn the_loss_in_the_example_is_found_and_its_fix_passes() {
    for program in ["redis-server", "python3"] {
        if let Err(error) = Command::new(program).arg("--version").output() {
            return skip(&Capability::Server.missing(format!("{program}: {error}")));
        }
    }
    let shrink = if is_long() { "1m" } else { "0" };
    // The host's Redis and Python decide which faults a seed has, and the sample shows only one kind of power cut.
    let mut seed = 0;
    let (project, text) = loop {
        let project = require!(Project::copy_of("../examples/compose-orders"));
        let command = format!("{} --seed {seed} --runs 1024 --shrink {shrink}", readme::command("test"));
        let text = project.expect(&command, 1, "was confirmed, and is lost");
        seed += 1;
        if seed == 16 || readme::missing_line("test", &text).is_none() {
            break (project, text);
        }
    };
    readme::assert_sample("test", &text);
    let order = text.rsplit_once("code 1: order ").unwrap().1.split(' ').next().unwrap();
    let ask = format!("replay sim-failures/1 --exec db -- redis-cli sismember orders {order}");
    assert_eq!(project.expect(&ask, 0, ""), "0\n");
    project.write(".env", "FSYNC=always");
    project.expect(&format!("test --runs {}", size(3, 64)), 0, "PASSED");
}

#[test]
fn the_double_booking_in_the_example_is_found_and_its_fix_passes() {
    let probe =
        "PATH=$PATH:$(echo /usr/lib/postgresql/*/bin | tr ' ' :); initdb -V && redis-server -v && python3 -V";
    if !Command::new("sh").args(["-c", probe]).output().unwrap().status.success() {
        return skip(&Capability::Server.missing("the example needs PostgreSQL, redis-server and python3"));
    }
    let project = require!(Project::copy_of("../examples/compose-deposits"));
    project.expect(&format!("test {UNTIL_FOUND}"), 1, "was booked more than once");
    project.write(".env", "UNIQUE=unique");
    project.expect(&format!("test --runs {}", size(1, 32)), 0, "PASSED");
}

#[test]
fn a_failure_is_reported_saved_replayed_and_inspected() {
    let project = require!(Project::new(
        "services: {a: {command: /main, volumes: [./main:/main]}}\nx-samestep: {duration: 2s}"
    ));
    project.script(
        "main",
        r"if test -e /once; then printf 'second <start> & \033]0;x\007\n'; exit 1; fi
        : >/once; sync; while :; do date +%N | tee -a /log; sleep 1; done",
    );
    project.expect("test --fail-fast --report out/r.json --report out/r.xml", 1, "each fault is needed");
    let json: Value = serde_json::from_str(&project.read("out/r.json")).unwrap();
    assert_eq!(
        [&json["verdict"], &json["causes"][0]["command"]],
        ["failed", "samestep replay sim-failures/1"]
    );
    let xml = project.read("out/r.xml");
    let xml = roxmltree::Document::parse(&xml).unwrap();
    assert!(
        xml.descendants()
            .any(|it| it.attribute("message").is_some_and(|text| text.contains("second <start> &")))
    );

    let line = json["causes"][0]["replay"].as_str().unwrap();
    let logs = project.expect("replay sim-failures/1 --logs", 1, "second <start>");
    assert_eq!(project.expect(&format!("replay '{line}' --logs"), 1, ""), logs);
    assert_eq!(project.read("sim-failures/replay-1/a.log"), project.read("sim-failures/1/a.log"));

    let early = project.expect("replay sim-failures/1 --at 1.5s --exec a -- cat /log", 0, "");
    assert_eq!(early.lines().map(|line| logs.contains(line)).collect::<Vec<_>>(), [true; 2]);
    project.expect(
        "replay sim-failures/1 --exec a -- sh -c 'test -e /once && exit 7'",
        7,
        "sees only its files",
    );
    project.expect("replay sim-failures/1 --exec a -- sh -c 'kill $$'", 143, "");
    project.expect("replay sim-failures/1 --exec b -- true", 2, "use one of a");
    project.expect("replay sim-failures/1 --at 1s --exec a -- no-such-program", 2, "no-such-program");

    project.expect("test --seed 99 --fail-fast --shrink 0 --report out/r.json", 1, "1 of 1 run");
    assert!(project.read("out/r.json").contains(line));
    project.write("sim-regressions/compose.txt", "<<<<<<< HEAD");
    project.expect("test --report out/r.json", 2, "line 1");
    assert!(project.read("out/r.json").contains("the search did not end"));
}

#[test]
fn shards_divide_the_runs_and_have_their_own_seeds() {
    let project = require!(Project::new(
        "services: {a: {command: sh -c 'exit $$(od -An -N1 -tu1 /dev/urandom)'}}\nx-samestep: {clients: [a]}"
    ));
    let seeds = [1, 2].map(|shard| {
        project.expect(
            &format!("test --runs 4 --shard {shard}/2 --shrink 0 --output kept"),
            1,
            "3 of 3 runs",
        );
        fs::remove_dir_all(project.path("sim-regressions")).unwrap();
        project.expect(&format!("replay kept/shard-{shard}/2"), 1, "").lines().next().unwrap().to_owned()
    });
    assert_ne!(seeds[0], seeds[1]);
}

#[test]
fn an_interrupted_search_leaves_valid_reports_and_no_process() {
    let project = require!(Project::new(
        "services: {a: {command: sh -c 'sleep 99 & sleep 99 & sleep 1; while true; do i=$$((i + 1)); done'}}"
    ));
    let mut search = project
        .command("test --jobs 1 --report r.json --report r.xml")
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut family = vec![search.id().to_string()];
    let status = |id: &str| fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    wait_until("the start of the programs", || {
        for id in fs::read_dir("/proc").unwrap().flatten().map(|it| it.file_name().into_string().unwrap()) {
            let own = status(&id);
            if !family.contains(&id)
                && family.iter().any(|parent| own.contains(&format!("PPid:\t{parent}\n")))
            {
                family.push(id);
            }
        }
        family.len() >= 5
    });
    // SIGKILL, because a test in the background ignores SIGINT. The command handles neither.
    search.kill().unwrap();
    search.wait().unwrap();
    wait_until("the end of the programs", || {
        family.iter().map(|id| status(id)).all(|it| it.is_empty() || it.contains("zombie"))
    });
    assert_eq!(serde_json::from_str::<Value>(&project.read("r.json")).unwrap()["verdict"], "inconclusive");
    let xml = project.read("r.xml");
    assert!(roxmltree::Document::parse(&xml).unwrap().descendants().any(|it| it.has_tag_name("error")));
}

#[test]
fn check_has_simulated_runs() {
    let project = require!(Project::new(""));
    let text = project.expect("check --iterations 2 --jobs 2 -- uname -n", 1, "host name");
    assert!(text.contains("samestep check --"), "{text}");
}

#[test]
fn a_linked_compose_file_replays_and_is_never_overwritten() {
    let project = require!(Project::new(""));
    project.write(
        "meta/c.json",
        "{services: {a: {command: /main, volumes: [./main:/main]}}, x-samestep: {clients: [a]}}",
    );
    project.script("main", "exit 9");
    std::os::unix::fs::symlink("meta/c.json", project.path("link.yaml")).unwrap();
    project.expect("test link.yaml --report meta/c.json", 2, "is the Compose file");
    project.expect("test link.yaml --runs 1 --shrink 0", 1, "code 9");
    project.expect("replay sim-failures/1", 1, "code 9");
    project.script("main", "exit 8");
    project.expect("replay sim-failures/1", 1, "a different cause than the saved one");
}

#[test]
fn other_servers_restart_during_an_inspection() {
    let project = require!(Project::new(
        r"
services:
  a: {command: sh -c 'mkdir /once && sleep 5 && exit 1; touch /v/back; exec sleep infinity', restart: always, volumes: [v:/v]}
  b: {command: sleep infinity, volumes: [v:/v]}
volumes: {v: }
x-samestep: {faults: none}
"
    ));
    project.expect("replay 1 --at 4s --exec b -- sh -c 'sleep 3; ls /v'", 0, "back");
    project.expect("replay 1 --at 4s --exec a -- sleep 3", 137, "killed, because the program of a ended");
}

#[test]
fn a_replay_names_each_variable_that_differs_from_the_search() {
    let project = require!(Project::new(
        "services: {a: {command: 'false', environment: [SAME, CHANGED, GONE, NEW]}}\nx-samestep: {clients: [a]}"
    ));
    project.write(".env", "SAME=1\nCHANGED=old-secret\nGONE=1\nUNUSED=1");
    project.expect("test --runs 1 --shrink 0", 1, "code 1");
    assert!(!project.read("sim-failures/1/project.json").contains("old-secret"));
    project.write(".env", "SAME=1\nCHANGED=new-secret\nNEW=1\nUNUSED=2");
    let report = project.expect("replay sim-failures/1", 1, "their variables have changed");
    assert!(report.starts_with("seed "), "{report}");
    for arguments in ["replay sim-failures/1", "replay sim-failures/1 --exec a -- true"] {
        let text = String::from_utf8(project.command(arguments).output().unwrap().stderr).unwrap();
        let warnings: Vec<_> =
            text.lines().filter_map(|it| it.strip_prefix("warning: the variable ")).collect();
        let expected = [
            "CHANGED has another value than in the search",
            "GONE is not set, and was set in the search",
            "NEW is set, and was not set in the search",
        ];
        assert_eq!(warnings, expected, "{text}");
    }
}

#[test]
fn a_client_that_cannot_start_is_explained() {
    for (command, text) in [
        ("/missing", "No such file"),
        ("missing", "PATH"),
        ("/main", "LF line endings"),
        ("sh -c missing", "code 127"),
        ("sh -c /etc", "code 126"),
    ] {
        let project = require!(Project::new(&format!(
            "services: {{db: {{command: sleep infinity}}, c: {{command: {command}, volumes: [./main:/main]}}}}\n\
             x-samestep: {{clients: [c]}}"
        )));
        project.script("main", "");
        project.write("main", "#!/bin/sh\r\n");
        project.expect("test --fail-fast --shrink 0", 1, text);
    }
}

#[test]
fn a_failure_without_faults_points_to_the_setup() {
    let project = require!(Project::new("services: {a: {command: ls -y}}\nx-samestep: {clients: [a]}"));
    project.expect("test --runs 2 --shrink 0", 1, "`samestep up` shows that run");
    project.expect("replay sim-regressions/compose.txt", 2, "pass one replay line");
}

#[test]
fn advice_names_the_settings_of_the_file() {
    let project = require!(Project::new(
        "services: {a: {command: /main, volumes: [./main:/main]}}\nx-samestep: {disk: posix}"
    ));
    project.script("main", "if test -e /b; then test -e /tmp/a; else sleep 3; : >/tmp/a; sync /tmp/a; : >/b; sync /; fi; exec sleep infinity");
    project.expect("test --fail-fast --shrink 0", 1, "`disk: ext4`");
    assert!(project.read("sim-failures/1/report.txt").contains("`disk: ext4`"));

    project.script("main", "echo '{}' >>$SAMESTEP_HISTORY; exec sleep infinity");
    project.expect("test --fail-fast --shrink 0", 1, "`x-samestep.checker`");

    project.write("compose.yaml", "services: {a: {command: /missing}}");
    project.expect("test --runs 1", 3, "`x-samestep.share`");
    project.expect("replay 1 --exec a -- /missing", 2, "`x-samestep.share`");
}

#[test]
fn an_old_report_does_not_outlive_a_missing_compose_file() {
    let project = require!(Project::new(""));
    project.write("out/r.json", r#"{"verdict": "passed"}"#);
    project.expect("test out --report out/r.json", 2, "has no compose.yaml");
    assert!(project.read("out/r.json").contains("inconclusive"));
}

#[test]
fn a_stall_can_end_in_a_crash() {
    let project = require!(Project::new(
        "
services:
  a: {command: '/server ${FIXED-}', volumes: [./server:/server:ro, /data]}
  c: {command: sh -c 'sleep $$SAMESTEP_FAULT_SECONDS'}
x-samestep: {clients: [c], duration: 6s}
"
    ));
    c::compile(&project.path(""), "server", include_str!("../late-apply.c"), &["-pthread"]);
    project.expect("test --runs 96 --shrink 0 --report report.json", 1, "an entry is skipped");
    // Stalls and crashes that meet by chance fail about five runs.
    let report: Value = serde_json::from_str(&project.read("report.json")).unwrap();
    assert!(report["failed_runs"].as_u64() >= Some(10), "{report}");
    project.write(".env", "FIXED=yes");
    project.expect("test --runs 48", 0, "PASSED");
}

/// Each replica fails if it has lost its unsynced mark.
#[test]
fn a_run_with_one_power_cut_replaces_one_in_which_most_servers_lose_power() {
    let project = require!(Project::new(
        "
services:
  a: {command: /server, scale: 3, init: true, volumes: [./server:/server:ro, /data]}
  c: {command: sh -c 'sleep $$SAMESTEP_FAULT_SECONDS'}
x-samestep: {clients: [c], duration: 6s}
"
    ));
    project.script(
        "server",
        "test ! -s /data/flag || test -s /data/mark || { echo the mark is lost >&2; exit 1; }
        sleep 2.1; echo 1 >>/data/mark; echo 1 >>/data/flag; sync /data/flag; exec sleep infinity",
    );
    let search = |seed: &u64, option: &str| {
        let report =
            project.expect(&format!("test --seed {seed} --runs 32 --shrink 0 {option}"), 1, "cause 1 of 1");
        fs::remove_dir_all(project.path("sim-regressions")).unwrap();
        report
    };
    let seed = (0..16).find(|seed| search(seed, "--fail-fast").contains("lose power")).unwrap();
    let best = search(&seed, "");
    assert!(!best.contains("lose power"), "{best}");
}

#[test]
fn the_client_for_two_commands_finds_a_loss_and_needs_a_confirmed_write() {
    if let Err(error) = Command::new("redis-server").arg("--version").output() {
        return skip(&Capability::Server.missing(format!("redis-server: {error}")));
    }
    let project = require!(Project::copy_of("../examples/compose-write-read"));
    project.write(
        "compose.override.yaml",
        "x-samestep: {duration: 3s}\nservices: {db: {healthcheck: {interval: 10s}}}",
    );
    project.expect(&format!("test {UNTIL_FOUND}"), 1, "was confirmed, and cannot be read");
    project.write(".env", "FSYNC=always");
    project.expect("up", 0, "confirmed writes are there");
    project.write(".env", "FSYNC=always --maxmemory 1");
    project.expect("up", 1, "no write is confirmed after the faults; the last answer was \"OOM");
}

#[test]
fn an_existing_test_is_load_during_the_faults_and_a_check_after_them() {
    for program in ["python3", "curl"] {
        require!(crate::export::installed(program));
    }
    let project = require!(Project::copy_of("../examples/compose-existing-test"));
    project.write(
        "compose.override.yaml",
        "x-samestep: {duration: 4s, faults: {without: [crash, pause, partition, network, clock, disk]}}",
    );
    let story = project.expect(&format!("test {UNTIL_FOUND}"), 1, "returned error: 502");
    assert!(story.contains("web has the new address"), "{story}");
    project.write("proxy.py", &project.read("proxy.py").replace(r#"look_up("web")"#, r#""web""#));
    project.expect("replay sim-failures/1 --runs 0", 0, "");
    project.write("smoke.sh", "echo 'OK (skipped=1)'");
    project.expect("up", 1, "skipped=1");
}
