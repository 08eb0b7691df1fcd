//! Lanes that only the lock file has, and checks without a lane.

use std::fs;

use crate::command::Workspace;

const TAME: (&str, &str) = ("SAMESTEP_FIXTURE", "tame");
const REQUIRE_ALL: (&str, &str) = ("SAMESTEP_REQUIRE", "all");
const REQUIRE_LOCKED: (&str, &str) = ("SAMESTEP_REQUIRE_LOCKED", "1");
const SKIPPED: &[&str] = &["skipped  control/gone  it is in the lock file", "1 passed, 0 failed, 1 skipped"];
const FAILED: &[&str] = &["FAILED   control/gone  it is in the lock file", "1 passed, 1 failed, 0 skipped"];
const MERGE: &str = "merge 1.json 2.json";

fn with_missing_lane() -> Workspace {
    let workspace = Workspace::new();
    workspace.run_with("--bless --iterations 2", &[TAME]).check(0, &[]);
    let lock = format!("{}control/gone 1 1 {:032}\n", workspace.lock(), 0);
    fs::write(workspace.path().join("determinism.lock"), lock).unwrap();
    workspace
}

fn run_shards(workspace: &Workspace, environment: &[(&str, &str)]) {
    for number in 1..=2 {
        workspace.run_with(&format!("--iterations 4 --shard {number}/2 --report {number}.json"), environment);
    }
}

#[track_caller]
fn check_reports(workspace: &Workspace, expected: [(&str, &str); 3]) {
    for (file, text) in expected {
        let report = fs::read_to_string(workspace.path().join(file)).unwrap();
        assert!(report.contains(text), "{report}");
    }
}

#[test]
fn missing_lane_is_skipped_in_each_report_and_in_a_merge() {
    let workspace = with_missing_lane();
    run_shards(&workspace, &[TAME]);
    for line in ["--iterations 2", MERGE] {
        let line = format!("{line} --report r.json --report r.xml --report r.html");
        workspace.run_with(&line, &[TAME]).check(0, SKIPPED);
        check_reports(
            &workspace,
            [("r.json", "\"skipped\": 1"), ("r.xml", "<skipped "), ("r.html", "1 skipped")],
        );
    }
}

#[test]
fn required_lane_fails_if_it_is_selected_and_missing() {
    let workspace = with_missing_lane();
    for required in [REQUIRE_ALL, REQUIRE_LOCKED] {
        let run = |line: &str| workspace.run_with(line, &[TAME, required]);
        run("--iterations 2").check(1, FAILED);
        run("--iterations 2 --lane control/").check(1, FAILED);
        run("--iterations 2 --lane control/holds").check(0, &["0 skipped"]);
        run("--iterations 2 --partial").check(0, &["0 skipped"]);
        run_shards(&workspace, &[TAME]);
        run(MERGE).check(1, FAILED);
        run_shards(&workspace, &[TAME, required]);
        workspace.run(MERGE).check(1, FAILED);
    }
}

#[test]
fn lane_that_skips_itself_is_not_missing() {
    let environment = [("SAMESTEP_FIXTURE", "skipped"), REQUIRE_LOCKED];
    Workspace::new().run_with("--iterations 2", &environment).check(0, &["1 skipped"]);
}

#[test]
fn check_or_merge_without_a_lane_fails() {
    let empty = [("SAMESTEP_FIXTURE", "empty")];
    for workspace in [Workspace::new(), with_missing_lane()] {
        run_shards(&workspace, &empty);
        for line in ["--iterations 2", "--iterations 2 --partial", "--iterations 2 --bless", MERGE] {
            let line = format!("{line} --report r.json --report r.xml --report r.html");
            workspace.run_with(&line, &empty).check(1, &["NOT OK", "the check has no lane"]);
            check_reports(
                &workspace,
                [("r.json", "\"has_held\": false"), ("r.xml", "<error "), ("r.html", "no lane")],
            );
        }
    }
}
