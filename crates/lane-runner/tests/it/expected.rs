//! The lock file, the choice of lanes, and the help.

use std::fs;
use std::os::unix::fs::symlink;

use crate::command::{Workspace, fixture};

const TAME: &[(&str, &str)] = &[("SAMESTEP_FIXTURE", "tame")];

#[test]
fn whole_suite_passes_with_its_canary() {
    let workspace = Workspace::new();
    workspace
        .run_with("--bless --iterations 3", TAME)
        .check(0, &["wrote ", "determinism.lock: review the diff"]);
    workspace.run_with("--iterations 3", TAME).check(
        0,
        &[
            "caught   canary/hash-order  ",
            " different transcripts, as a canary must have",
            "passed   control/holds",
            "ok: 1 passed, 0 failed, 0 skipped, 1 canaries caught",
        ],
    );
}

#[test]
fn missing_lock_file_suggests_bless() {
    let ran = Workspace::new().run_with("--iterations 2", TAME);
    ran.check(
        1,
        &[
            "FAILED   control/holds  the lock file has no line for it",
            "determinism.lock: lanes --lane control/holds --bless",
        ],
    );
    assert!(ran.stderr.contains("note: there is no ") && ran.stderr.contains("--bless"), "{ran}");
}

#[test]
fn lane_that_differs_from_the_lock_file_fails() {
    let workspace = Workspace::new();
    workspace.run_with("--bless --iterations 2", TAME).check(0, &[]);
    let lock = workspace.lock();
    fs::write(workspace.path().join("determinism.lock"), lock.replace("c255", "c256")).unwrap();
    workspace.run_with("--iterations 2", TAME).check(
        1,
        &[
            "FAILED   control/holds  the transcript is not the one in the lock file",
            "locked  seed 1, 4 lines, digest c256e885e6d9b6ff80353e911db754c6",
            "found   seed 1, 4 lines, digest c255e885e6d9b6ff80353e911db754c6",
            "if the change is intended: lanes --lane control/holds --bless",
        ],
    );
    workspace.run_with("--bless --iterations 2", TAME).check(0, &["wrote "]);
    assert_eq!(workspace.lock(), lock);
    workspace.run_with("--bless --iterations 2", TAME).check(0, &["is unchanged"]);
}

#[test]
fn blessing_keeps_the_lines_of_lanes_that_were_not_run() {
    let workspace = Workspace::new();
    workspace.run("--lane unruly/chatty --lane control/holds --bless --iterations 2").check(0, &[]);
    let lock = workspace.lock().replace("unruly/chatty 1", "unruly/chatty 77");
    fs::write(workspace.path().join("determinism.lock"), &lock).unwrap();
    workspace.run("--lane control/holds --seed 5 --bless --iterations 2").check(0, &["wrote "]);
    let lock = workspace.lock();
    assert!(lock.contains("\ncontrol/holds 5 4 ") && lock.contains("\nunruly/chatty 77 1 "), "{lock}");
}

#[test]
fn failed_check_is_not_blessed() {
    let workspace = Workspace::new();
    let ran = workspace.run("--lane control/ --lane planted/hash-order --bless --iterations 3");
    ran.check(1, &["passed   control/holds", "determinism.lock was NOT written"]);
    assert!(!workspace.path().join("determinism.lock").exists());
}

#[test]
fn another_seed_is_reported_as_not_compared() {
    let workspace = Workspace::new();
    workspace.run_with("--bless --iterations 2 --seed 7", TAME).check(0, &[]);
    workspace.run_with("--iterations 2", TAME).check(0, &["passed   control/holds"]);
    workspace.run_with("--iterations 2 --seed 8", TAME).check(
        0,
        &[
            "NOT compared with the lock file: seed 8 here, 7 there",
            "note: 1 lanes were not compared with the lock file",
        ],
    );
}

#[test]
fn custom_lock_path_is_used_and_corruption_is_reported() {
    let workspace = Workspace::new();
    workspace
        .run_with("--iterations 2 --lock other.lock", TAME)
        .check(1, &["to add it to other.lock: lanes --lock other.lock --lane control/holds --bless"]);
    workspace.run_with("--bless --iterations 2 --lock other.lock", TAME).check(0, &["wrote other.lock"]);
    workspace.run_with("--iterations 2 --lock other.lock", TAME).check(0, &[]);
    let good = fs::read_to_string(workspace.path().join("other.lock")).unwrap();
    for (corruption, message) in [
        (
            "control/holds\n",
            "error: other.lock is not a valid lock file: line 1: expected `name seed lines digest`, \
             found \"control/holds\"",
        ),
        (
            "<<<<<<< HEAD\n",
            "error: other.lock is not a valid lock file: line 1 is a conflict marker of a merge: run the lanes",
        ),
    ] {
        fs::write(workspace.path().join("other.lock"), corruption.to_owned() + &good).unwrap();
        let ran = workspace.run_with("--iterations 2 --lock other.lock", TAME);
        ran.check(2, &[]);
        assert!(ran.stderr.contains(message), "{ran}");
    }
    // Only the marker is left to resolve.
    workspace.run_with("--bless --iterations 2 --lock other.lock", TAME).check(0, &["wrote other.lock"]);
    assert_eq!(fs::read_to_string(workspace.path().join("other.lock")).unwrap(), good);
}

#[test]
fn lanes_are_listed_by_name_and_purpose() {
    let ran = Workspace::new().run_with("--list", TAME);
    ran.check(0, &[]);
    let lines: Vec<&str> = ran.stdout.lines().collect();
    assert_eq!(lines.len(), 2, "{ran}");
    assert!(lines[0].starts_with("canary/hash-order  nondeterministic"), "{ran}");
    assert_eq!(lines[1], "control/holds      a fixture: control/holds");
}

#[test]
fn show_prints_the_transcript_and_nothing_else() {
    let workspace = Workspace::new();
    let ran = workspace.run("show control/holds");
    ran.check(0, &["begin\ndraw|a="]);
    assert_eq!((ran.stdout.lines().count(), ran.stderr.as_str()), (4, ""), "{ran}");
    let other = workspace.run("show control/holds --seed 2");
    assert_ne!(ran.stdout, other.stdout);
}

/// A write to `/dev/full` fails like one to a full disk.
#[test]
#[cfg(target_os = "linux")]
fn a_transcript_that_cannot_be_written_is_an_error() {
    for line in ["show control/holds", "--list"] {
        let full = fs::File::options().write(true).open("/dev/full").unwrap();
        let workspace = Workspace::new();
        let mut command = std::process::Command::new(fixture());
        let output =
            command.args(line.split(' ')).current_dir(workspace.path()).stdout(full).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {said}");
        assert!(said.contains("error: cannot write to standard output: "), "{line}: {said}");
    }
}

/// `--variation 3` gives a run the same conditions as iteration 3 of a whole check.
#[test]
fn a_variation_is_the_same_each_time() {
    let workspace = Workspace::new();
    let show = |number: u32| workspace.run(&format!("show unruly/surroundings --variation {number}")).stdout;
    assert_eq!(show(3), show(3));
    assert_ne!(show(3), show(4));
    let line = "--lane unruly/surroundings --variation 3 --variation 3 --bless";
    workspace.run(line).check(0, &["passed   unruly/surroundings  2 runs"]);

    workspace.run("--lane unruly/surroundings --iterations 4 --keep kept").check(1, &["kept:   kept/"]);
    let kept = workspace.path().join("kept/unruly/surroundings/iteration-1.transcript.txt");
    assert_eq!(fs::read_to_string(kept).unwrap(), show(1));
}

#[test]
fn unknown_lanes_are_refused_with_near_names() {
    for line in [
        "--lane control/hold",
        "show control/hold",
        "--list --lane control/hold",
        "--builds --lane control/hold",
        "--race --lane control/hold",
    ] {
        let ran = Workspace::new().run(line);
        ran.check(2, &[]);
        assert_eq!(
            ran.stderr, "error: no lane is called control/hold: did you mean control/holds?\n",
            "{line}"
        );
    }
}

#[test]
fn invalid_suites_are_refused() {
    let suites = [
        ("same-name", "two lanes are called control/holds"),
        ("bad-name", "\"Bad_Name\" is not a valid lane name"),
    ];
    for (suite, message) in suites {
        let ran = Workspace::new().run_with("", &[("SAMESTEP_FIXTURE", suite)]);
        ran.check(2, &[]);
        assert!(ran.stderr.contains(message), "{ran}");
    }
}

#[test]
fn help_has_examples_and_hides_the_worker() {
    let ran = Workspace::new().run("--help");
    ran.check(0, &["Examples:", "Exit codes: 0", "SAMESTEP_REQUIRE=all", "--variation <K>", "show"]);
    assert!(!ran.stdout.contains("\n  worker"), "{ran}");
    Workspace::new().run("--iterations many").check(2, &[]);
}

/// Another program makes the runs. Its transcripts are compared, and a missing lane is a failure.
#[test]
fn workers_may_be_another_program() {
    let workspace = Workspace::new();
    workspace.run("--lane control/ --bless --iterations 2").check(0, &[]);
    let line =
        |worker: &str| workspace.run_words(&["--lane", "control/", "--iterations", "2", "--worker", worker]);
    let program = fixture().display().to_string();
    line(&program).check(0, &["passed   control/holds"]);
    line(&format!("env SAMESTEP_FIXTURE=tame {program}")).check(0, &["passed   control/holds"]);
    let other = format!("env SAMESTEP_FIXTURE=tame-but-other {program}");
    line(&other).check(
        1,
        &[
            "FAILED   control/holds  the transcript is not the one in the lock file",
            &format!("if the change is intended: lanes --worker '{other}' --lane control/holds --bless"),
        ],
    );
    // `--builds` separates the words like this, because the path of the program may have spaces.
    let spaced = workspace.path().join("two words");
    symlink(fixture(), &spaced).unwrap();
    line(&format!("env\u{1f}{}", spaced.display())).check(0, &["passed   control/holds"]);
    line("false").check(1, &["FAILED   control/holds  iteration ", "exited with 1"]);
    line(" ").check(2, &[]);
    let missing = line("no-such-emulator lanes");
    missing.check(2, &[]);
    assert!(missing.stderr.contains("error: cannot start the worker no-such-emulator: "), "{missing}");
}

/// A long lane runs only if it is named, or if the environment selects all lanes.
#[test]
fn long_lanes_are_left_out_of_a_short_check() {
    let workspace = Workspace::new();
    let run = |line: &str, long: &str| {
        workspace.run_with(line, &[("SAMESTEP_FIXTURE", "long"), ("SAMESTEP_LONG", long)])
    };
    run("--bless --iterations 2", "1").check(0, &["passed   unruly/chatty", "ok: 2 passed"]);
    run("--iterations 2", "").check(0, &["passed   control/holds", "ok: 1 passed"]);
    run("--iterations 2 --lane unruly/chatty", "").check(0, &["passed   unruly/chatty"]);
    run("--list", "").check(0, &["unruly/chatty", " [long]\n"]);
    let ran = run("", "yes");
    ran.check(2, &[]);
    assert!(ran.stderr.contains("SAMESTEP_LONG is \"yes\": expected `1`, or an unset variable"), "{ran}");
}

/// A prefix selects long lanes too, so the check names them, and `--short` leaves them out.
#[test]
fn a_prefix_names_its_long_lanes_and_short_leaves_them_out() {
    const NOTE: &str = "which --short leaves out: unruly/chatty\n";
    let workspace = Workspace::new();
    for (line, long, passed, has_note) in [
        ("--bless", "1", "ok: 2 passed", false),
        ("--lane control/ --lane unruly/", "", "ok: 2 passed", true),
        ("--lane control/ --lane unruly/", "1", "ok: 2 passed", false),
        ("--lane control/ --lane unruly/chatty", "", "ok: 2 passed", false),
        ("--lane control/ --lane unruly/ --short", "", "ok: 1 passed", false),
        ("--short", "1", "ok: 1 passed", false),
    ] {
        let variables = [("SAMESTEP_FIXTURE", "long"), ("SAMESTEP_LONG", long)];
        let ran = workspace.run_with(&format!("--iterations 2 {line}"), &variables);
        ran.check(0, &[passed]);
        assert_eq!(ran.stderr.contains(NOTE), has_note, "{line}: {ran}");
    }
    let line = "--iterations 2 --lane control/ --lane unruly/chatty --short";
    let ran = workspace.run_with(line, &[("SAMESTEP_FIXTURE", "long")]);
    assert!(ran.stderr.contains("although --lane names them: unruly/chatty\n"), "{ran}");
    let ran = workspace.run_with("--lane unruly/ --short", &[("SAMESTEP_FIXTURE", "long")]);
    ran.check(2, &[]);
    assert!(ran.stderr.contains("all chosen lanes are long"), "{ran}");
}
