//! The lock file, the seeds and the reports of shards that releases wrote.

use std::fs;

use serde_json::Value;

use crate::command::Workspace;

#[test]
fn the_lock_file_passes_only_with_its_digest() {
    let workspace = with_golden_files();
    workspace.run_with("--iterations 2", SUITE).check(0, &["kept/steps"]);
    fs::write(workspace.path().join("determinism.lock"), workspace.lock().replace("4be6", "0000")).unwrap();
    workspace.run_with("--iterations 2", SUITE).check(1, &["FAILED   kept/steps"]);
}

#[test]
fn the_saved_seeds_run() {
    with_golden_files().run_with("soak --for 1h --max-seeds 1", SUITE).check(0, &["3 saved seeds"]);
}

#[test]
fn the_reports_of_shards_merge() {
    let workspace = with_golden_files();
    workspace.run_with("merge shard-1.json shard-2.json --report all.json", SUITE).check(0, &["kept/steps"]);
    let all: Value = serde_json::from_slice(&fs::read(workspace.path().join("all.json")).unwrap()).unwrap();
    assert_eq!([&all["iterations"], &all["summary"]["held"], &all["summary"]["caught"]], [4, 1, 1]);
}

#[test]
fn the_reports_with_a_masked_transcript_merge() {
    let merged = with_golden_files().run_with("merge masked-1.json masked-2.json", SUITE);
    merged.check(0, &["passed   kept/steps  4 runs", "digest 4be6"]);
}

fn with_golden_files() -> Workspace {
    let workspace = Workspace::new();
    for file in fs::read_dir("tests/golden").unwrap().map(Result::unwrap) {
        fs::copy(file.path(), workspace.path().join(file.file_name())).unwrap();
    }
    workspace
}

const SUITE: &[(&str, &str)] = &[("SAMESTEP_FIXTURE", "golden")];
