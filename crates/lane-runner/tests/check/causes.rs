//! `samestep-check` names the planted cause of a mismatch, and no other.

use std::thread;

use samestep_test_support::size;

use crate::command::{Ran, Workspace};
use crate::project::Project;

const NOTHING: &str = "nothing varied: hash order, threads, a clock or randomness";
const NO_LOCALES: &str = "mkdir -p ../bin; echo '#!/bin/sh' >../bin/locale; chmod +x ../bin/locale";

/// Checks the diagnosis of `script`, and that the two printed commands have different output.
#[track_caller]
fn check_cause(setup: &str, script: &str, cause: &str) {
    let project = Project::after("touch -t 202001010000 a b c");
    let ran = project.shell(&format!("{setup}\nsamestep-check --iterations 2 --native -- sh -c '{script}'"));
    ran.check(1, &["the first line that differs is line 2:", &format!("  cause: differs with {cause}\n")]);
    let commands = ran.stdout.lines().filter(|line| line.starts_with("    samestep-check --show "));
    let shown: Vec<Ran> = commands.map(|line| project.shell(&format!("{setup}\n{line}"))).collect();
    assert!(shown.len() == 2 && shown.iter().all(|ran| ran.code == Some(0)), "{ran}");
    assert_ne!(shown[0].stdout, shown[1].stdout, "{ran}");
}

/// Each check waits for the clock twice, so they run in parallel.
fn check_causes(setup: &str, cases: &[(&str, &str)]) {
    thread::scope(|scope| {
        for (script, cause) in cases {
            scope.spawn(move || check_cause(setup, script, cause));
        }
    });
}

/// The lanes in `planted` have the heap layout, a real read of uninitialized memory, and the CPUs.
#[test]
fn each_variation_is_named() {
    let cases = [
        ("echo $TZ", "the time zone"),
        ("echo $USER", "the user name"),
        ("umask", "the umask"),
        (
            "case $PWD in $OUTSIDE*other/*) echo 1;; esac",
            "the file system (often its order of directory entries)",
        ),
        ("echo $RAYON_NUM_THREADS", "the thread count of pools"),
        ("env | grep -vc NO_COLOR", "unrelated environment variables"),
        ("pwd", "the path of the current directory"),
        ("echo $HOME", "the path of the home directory"),
        ("echo $TMPDIR", "the path of the temporary directory"),
        ("date -u -r a", "the modification times of files"),
        ("ls -l a | cut -c 1-10", "the file modes of the checkout"),
    ];
    check_causes("", &cases[..size(4, cases.len())]);
}

/// The caller's values must not hide the variation.
#[test]
fn each_variable_of_the_terminal_is_varied() {
    let scripts = ["echo $COLUMNS", "echo $LINES", "echo $TERM", "echo ${NO_COLOR+set}"];
    let cases = scripts.map(|script| (script, "the size, type or colors of the terminal"));
    check_causes("export COLUMNS=80 LINES=24 TERM=dumb NO_COLOR=1", &cases);
}

/// The machine may have no locale but C, so a script replaces `locale -a`.
#[test]
fn locale_is_named() {
    let setup =
        "mkdir -p ../bin; printf '#!/bin/sh\\necho en_US.utf8' >../bin/locale; chmod +x ../bin/locale";
    check_cause(setup, "exec 2>/dev/null; echo $LC_ALL", "the locale");
}

/// As ICU does, the script reads only the name.
#[test]
#[cfg(target_env = "gnu")]
fn a_locale_that_is_not_installed_is_named() {
    check_cause(NO_LOCALES, "echo ${LC_ALL%.*}", "the locale");
    check_cause(NO_LOCALES, "bash -c \"echo ${LC_ALL%.*}\"", "the locale");
}

#[test]
fn a_locale_that_is_not_installed_raises_no_false_alarm() {
    let scripts = [
        "bash -c :; perl -e 1",
        "LC_ALL=en_US.UTF-8 /usr/bin/locale charmap; true",
        "LC_ALL=en_US.UTF-8 bash -c :",
        "env -u LOCPATH bash -c :",
        "env -u LOCPATH perl -e 1",
    ];
    for script in &scripts[..size(2, scripts.len())] {
        Project::new()
            .shell(&format!("{NO_LOCALES}\nsamestep-check --iterations 5 -- sh -c '{script}'"))
            .check(0, &[]);
    }
}

/// The order of a directory on tmpfs follows from the order of creation.
#[test]
#[cfg(target_os = "linux")]
fn directory_order_is_named() {
    check_cause("export TMPDIR=/dev/shm SAMESTEP_OTHER_TMPDIR=", "ls -U", "the order of directory entries");
}

#[test]
fn several_causes_and_none_are_named() {
    check_causes(
        "",
        &[
            (
                "if [ $TZ != UTC ] && [ $USER != ann ]; then echo 1; fi",
                "the time zone and the user name together",
            ),
            ("echo $TZ; umask", "the time zone, and also with the umask"),
            ("echo $TZ $$", NOTHING),
        ],
    );
}

#[test]
fn inherited_variables_follow_the_variation() {
    check_causes(
        "export XDG_CONFIG_HOME=/fixed XDG_DATA_DIRS=/fixed TMP=/fixed",
        &[
            ("echo $XDG_CONFIG_HOME", "the path of the home directory"),
            ("echo $XDG_DATA_DIRS", "the path of the home directory"),
            ("echo $TMP", "the path of the temporary directory"),
        ],
    );
    // A shell would correct this variable itself.
    Project::new()
        .check("-- printenv PWD")
        .check(1, &["cause: differs with the path of the current directory\n"]);
}

#[test]
fn mismatch_that_happens_once_blames_no_variation() {
    let ran = Project::new().check(r#"-- sh -c 'echo >>$OUTSIDE/runs; [ $(wc -l <$OUTSIDE/runs) -ne 2 ]'"#);
    ran.check(
        1,
        &["command: exited with 1", &format!("cause: differs with {NOTHING}\n"), "the mismatch is rare"],
    );
}

#[test]
fn clock_is_not_taken_for_the_time_zone() {
    Project::new().check("--native -- date").check(1, &[&format!("cause: differs with {NOTHING}\n")]);
}

#[test]
fn all_reports_and_merged_shards_have_the_cause() {
    let project = Project::new();
    for shard in [1, 2] {
        let line = format!(
            "samestep-check --iterations 4 --shard {shard}/2 --report ../{shard}.json -- printenv TZ"
        );
        project.shell(&line).check(1, &[]);
    }
    let ran = project.shell(
        "samestep-check merge ../1.json ../2.json --report ../r.html --report ../r.xml --report ../r.json",
    );
    ran.check(
        1,
        &["4 runs", "cause: differs with the time zone\n", "--show 0 --vary time-zone=1 -- printenv TZ\n"],
    );
    project
        .shell(
            "grep -q 'differs with the time zone' ../r.html; grep -q 'differs with the time zone' ../r.xml",
        )
        .check(0, &[]);
    project.shell("cat ../r.json; test -z \"$(ls)\"").check(0, &[r#""cause": "each""#, r#""time-zone""#]);
}

#[test]
fn command_is_a_lane_of_a_lane_binary() {
    let workspace = Workspace::new();
    let run = |line| workspace.run_with(line, &[("SAMESTEP_FIXTURE", "commands")]);
    std::fs::write(workspace.path().join("input"), "1 a\n").unwrap();
    run("--lane site/build --iterations 2 --bless").check(0, &["passed   site/build"]);
    assert!(!workspace.path().join("dist").exists());
    std::fs::write(workspace.path().join("input"), "2 a\n").unwrap();
    run("--iterations 2")
        .check(1, &["site/build  the transcript is not the one", "cause: differs with the time zone\n"]);
}
