//! Lanes that fail without a difference between their runs.

use std::fs;
use std::process::{Command, Stdio};

use samestep_test_support::{HANG_TIMEOUT, wait_until};

use crate::command::{Workspace, fixture};

#[track_caller]
fn check(line: &str, code: i32, texts: &[&str]) {
    Workspace::new().run(line).check(code, texts);
}

#[test]
fn empty_transcript_fails() {
    check("--lane unruly/silent --iterations 3", 1, &["FAILED   unruly/silent  the transcript is empty"]);
}

#[test]
fn a_panic_fails_and_is_shown() {
    check(
        "--lane unruly/panicking --iterations 3",
        1,
        &[
            "FAILED   unruly/panicking  iteration ",
            "exited with 101 (a panic)",
            "the planted panic",
            "reproduce: lanes --lane unruly/panicking --seed 1 --variation ",
        ],
    );
}

#[test]
fn a_lane_that_fails_is_quoted() {
    check("--lane unruly/failing --iterations 3", 1, &["the lane failed: a planted fault"]);
}

#[test]
fn an_early_exit_is_no_success() {
    check("--lane unruly/exiting --iterations 3", 1, &["exited before the lane returned"]);
}

#[test]
fn a_signal_is_named() {
    check("--lane unruly/aborting --iterations 3", 1, &["killed by signal 6"]);
}

/// Workers have other current directories than the runner, and must still find their directories.
#[test]
fn relative_temporary_dir_is_accepted() {
    let ran = Workspace::new().run_with("--lane control/ --bless --iterations 2", &[("TMPDIR", ".")]);
    ran.check(0, &["passed   control/holds"]);
}

/// The timeout applies to one run. The first run that exceeds it settles its lane.
#[test]
fn a_hanging_lane_is_killed() {
    // On a busy machine, a short timeout may expire before the lane prints its line.
    let timeouts = std::iter::successors(Some(0.25), |seconds| Some(seconds * 2.0));
    let shows_output = timeouts.take_while(|seconds| *seconds < HANG_TIMEOUT.as_secs_f64()).any(|seconds| {
        let line = format!("--lane unruly/hanging --variation 0 --variation 1 --timeout {seconds} --jobs 1");
        let ran = Workspace::new().run(&line);
        ran.check(
            1,
            &[
                &format!("FAILED   unruly/hanging  iteration 0 timed out after {seconds} s and was killed"),
                "seed 1, 1 runs",
                &format!("reproduce: lanes --timeout {seconds} --lane unruly/hanging --seed 1 --variation 0"),
            ],
        );
        ran.stdout.contains("| about to hang")
    });
    assert!(shows_output);
}

#[test]
fn a_skip_is_counted_and_quoted() {
    check(
        "--lane unruly/skipping --iterations 3",
        0,
        &["skipped  unruly/skipping  no ring here\n", "0 passed, 0 failed, 1 skipped"],
    );
}

#[test]
fn a_skip_fails_where_all_is_required() {
    let line = "--lane unruly/skipping --iterations 3";
    let ran = Workspace::new().run_with(line, &[("SAMESTEP_REQUIRE", "all")]);
    ran.check(1, &["SAMESTEP_REQUIRE=all forbids it: no ring here", "0 passed, 1 failed, 0 skipped"]);
    let ran = Workspace::new().run_with(line, &[("SAMESTEP_REQUIRE", "some")]);
    ran.check(2, &[]);
    assert!(ran.stderr.contains("expected `all`"), "{ran}");
}

#[test]
fn a_lane_that_is_skipped_in_some_runs_fails() {
    check(
        "--lane unruly/skipping-sometimes --iterations 10",
        1,
        &[
            "2 runs were skipped (first: iteration 4), others ran (first: iteration 0)",
            "reason: seven is too many",
        ],
    );
}

#[test]
fn a_canary_that_agrees_fails_the_run() {
    check("--lane canary/agreeing --iterations 3", 1, &["all 3 runs of this canary agree"]);
    // The built-in canary runs as well, and is caught.
    let workspace = Workspace::new();
    let suite = [("SAMESTEP_FIXTURE", "agreed")];
    workspace.run_with("--lane control/ --bless --iterations 2", &suite).check(0, &[]);
    workspace.run_with("--iterations 3", &suite).check(
        1,
        &[
            "caught   canary/hash-order",
            "passed   control/holds",
            "FAILED   canary/agreeing",
            "NOT OK: 1 passed, 1 failed, 0 skipped, 1 canaries caught",
        ],
    );
}

#[test]
fn lane_output_is_not_part_of_the_transcript() {
    let workspace = Workspace::new();
    workspace.run("--lane unruly/chatty --iterations 3 --bless").check(0, &["passed   unruly/chatty"]);
    let ran = workspace.run("show unruly/chatty");
    assert_eq!((ran.code, ran.stdout.as_str()), (Some(0), "written\n"));
    assert!(ran.stderr.contains("this is not the transcript\nnor is this\n"), "{ran}");
}

/// As in a read-only checkout, or on a full disk.
#[test]
fn mismatch_is_reported_if_transcripts_cannot_be_kept() {
    let workspace = Workspace::new();
    fs::write(workspace.path().join("file"), "").unwrap();
    workspace.run("--lane planted/hash-order --iterations 3 --keep file").check(
        1,
        &[
            "FAILED   planted/hash-order  two runs wrote different transcripts",
            "the first line that differs is line ",
            "not kept (`--keep DIR` chooses another directory): file/planted/hash-order/iteration-",
        ],
    );
}

#[test]
fn transcripts_are_kept_in_the_target_dir() {
    let workspace = Workspace::new();
    let line = "--lane planted/hash-order --iterations 2";
    workspace
        .run_with(line, &[("CARGO_TARGET_DIR", "elsewhere")])
        .check(1, &["elsewhere/determinism/planted"]);
    assert!(workspace.path().join("elsewhere/determinism/planted/hash-order").is_dir());
    assert!(!workspace.path().join("target").exists());
}

/// The transcripts of two runs of one iteration have two files.
#[test]
fn both_transcripts_of_an_iteration_are_kept() {
    let workspace = Workspace::new();
    workspace
        .run("--lane planted/hash-order --variation 3 --variation 3 --keep kept")
        .check(1, &["two runs wrote different transcripts"]);
    let kept =
        |name: &str| fs::read_to_string(workspace.path().join("kept/planted/hash-order").join(name)).unwrap();
    assert_ne!(kept("iteration-3.transcript.txt"), kept("iteration-3.second-transcript.txt"));
}

/// The processes that lanes have started end, although neither the terminal's interrupt nor a kill of the check reaches
/// them. TERM ends a check like an interrupt, which is ignored if the tests run in the background.
#[test]
fn killed_check_leaves_nothing() {
    for signal in ["TERM", "KILL"] {
        let workspace = Workspace::new();
        let temporary = workspace.path().join("temporary");
        fs::create_dir(&temporary).unwrap();
        let mut check = Command::new(fixture())
            .args(["--lane", "unruly/parent", "--iterations", "2"])
            .current_dir(workspace.path())
            .env("TMPDIR", &temporary)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        // The lane writes the process id of its child.
        let children = || -> Vec<String> {
            let dirs = fs::read_dir(&temporary).into_iter().flatten().flatten();
            dirs.filter_map(|dir| fs::read_to_string(dir.path().join("t0/scratch/child")).ok())
                .filter(|child| !child.is_empty())
                .collect()
        };
        wait_until("a lane has started a child", || !children().is_empty());
        let children = children();
        let kill = format!("kill -s {signal} {}", check.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        check.wait().unwrap();
        wait_until(&format!("{signal} has left no directory"), || {
            fs::read_dir(&temporary).unwrap().count() == 0
        });
        let is_gone = |child: &String| {
            let state = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
            state.is_empty() || state.contains(") Z ")
        };
        wait_until(&format!("{signal} has left no process"), || children.iter().all(is_gone));
    }
}

/// Two runs are enough to catch each lane.
#[test]
fn dependence_on_the_user_is_caught() {
    for lane in ["home", "user", "umask"] {
        let line = format!("--lane unruly/{lane} --iterations 2 --bless");
        check(&line, 1, &[&format!("FAILED   unruly/{lane}  two runs wrote different transcripts")]);
    }
}

#[test]
fn unvaried_factors_are_reported() {
    let line = "--lane unruly/chatty --iterations 2 --bless --report r.html";
    let workspace = Workspace::new();
    let ran = workspace.run_with(line, &[("SAMESTEP_OTHER_TMPDIR", "")]);
    let said =
        "not varied: file system: only one is used; set SAMESTEP_OTHER_TMPDIR to a directory on another";
    ran.check(0, &[said]);
    let page = fs::read_to_string(workspace.path().join("r.html")).unwrap();
    assert!(page.contains("<p class=\"warn\">Not varied: file system: only one is used"), "{page}");
    let other = tempfile::tempdir().unwrap();
    let ran = workspace.run_with(line, &[("SAMESTEP_OTHER_TMPDIR", &other.path().display().to_string())]);
    assert!(ran.code == Some(0) && !ran.stdout.contains("not varied: file system"), "{ran}");
}

#[test]
fn failed_flag_reruns_only_failed_lanes() {
    let workspace = Workspace::new();
    let ran = workspace.run("--failed");
    ran.check(2, &[]);
    assert!(ran.stderr.contains("error: no lane failed in the last check"), "{ran}");

    workspace.run("--lane control/ --lane unruly/failing --lane unruly/silent --iterations 2").check(1, &[]);
    let ran = workspace.run("--failed --iterations 2 --bless");
    ran.check(
        1,
        &[
            "passed   control/holds",
            "FAILED   unruly/failing",
            "FAILED   unruly/silent",
            "1 passed, 2 failed",
        ],
    );
    // Lanes that did not run again still count as failed.
    workspace.run("--lane unruly/silent --iterations 2").check(1, &["0 passed, 1 failed"]);
    workspace.run("--failed --iterations 2").check(1, &["0 passed, 2 failed"]);
}

/// As on a disk that is full after a while: here, odd iterations have no space for their directories.
#[test]
fn a_lane_that_failed_before_the_check_ended_early_is_run_again() {
    let workspace = Workspace::new();
    let line = "--lane unruly/failing --iterations 2 --jobs 1";
    let ran = workspace.run_with(line, &[("SAMESTEP_OTHER_TMPDIR", "/no/such/dir")]);
    ran.check(2, &["FAILED   unruly/failing"]);
    workspace.run("--failed --iterations 2").check(1, &["FAILED   unruly/failing", "0 passed, 1 failed"]);
}

/// Users repeat two iterations to study a mismatch. If these agree, the lane still counts as failed.
#[test]
fn repeated_iterations_do_not_clear_a_failed_lane() {
    let workspace = Workspace::new();
    workspace.run("--lane planted/local-time --iterations 2").check(1, &[]);
    workspace
        .run("--lane planted/local-time --variation 0 --variation 0 --bless")
        .check(0, &["ok: 1 passed"]);
    workspace.run("--failed --iterations 2").check(1, &["FAILED   planted/local-time  two runs wrote"]);

    // A failure that was seen elsewhere and repeated here counts, too.
    workspace.run("--lane unruly/failing --variation 1").check(1, &["0 passed, 1 failed"]);
    workspace.run("--failed --iterations 2").check(1, &["0 passed, 2 failed"]);
}
