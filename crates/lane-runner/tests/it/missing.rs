//! Lanes that only the lock file has, and checks without a lane.

use std::fs;

use crate::command::Workspace;

const TAME: (&str, &str) = ("SAMESTEP_FIXTURE", "tame");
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
fn missing_lane_fails_in_each_report_and_in_a_merge() {
    let workspace = with_missing_lane();
    run_shards(&workspace, &[TAME]);
    for line in ["--iterations 2", MERGE] {
        let line = format!("{line} --report r.json --report r.xml --report r.html");
        workspace.run_with(&line, &[TAME]).check(1, FAILED);
        check_reports(
            &workspace,
            [("r.json", "\"failed\": 1"), ("r.xml", "<failure "), ("r.html", "1 of 3 lanes failed")],
        );
    }
}

#[test]
fn missing_lane_fails_only_if_it_is_selected() {
    let workspace = with_missing_lane();
    let run = |line: &str| workspace.run_with(line, &[TAME]);
    run("--iterations 2 --lane control/").check(1, FAILED);
    run("--iterations 2 --lane control/holds").check(0, &["0 skipped"]);
    run("--iterations 2 --partial").check(0, &["0 skipped"]);
}

#[test]
fn whole_check_or_merge_fails_unless_it_has_run_a_lane() {
    for (fixture, workspace) in
        [("empty", Workspace::new()), ("empty", with_missing_lane()), ("skipped", Workspace::new())]
    {
        let environment = [("SAMESTEP_FIXTURE", fixture)];
        run_shards(&workspace, &environment);
        for line in ["--iterations 2", "--iterations 2 --partial", "--iterations 2 --bless", MERGE] {
            let line = format!("{line} --report r.json --report r.xml --report r.html");
            workspace.run_with(&line, &environment).check(1, &["NOT OK", "the check has run no lane"]);
            check_reports(
                &workspace,
                [("r.json", "\"has_held\": false"), ("r.xml", "<error "), ("r.html", "Not OK")],
            );
        }
    }
}
