//! Reports in files, and merged reports of shards.

use std::fs;
use std::path::Path;

use roxmltree::Document;
use serde_json::Value;

use crate::command::Workspace;

/// Lanes with all results except a failed process. After one, a lane stops early, at a different run each time.
const LANES: &str = "--lane control/ --lane canary/ --lane planted/local-time --lane unruly/surroundings \
                     --lane unruly/chatty --lane unruly/skipping --lane unruly/skipping-sometimes";

fn json(path: &Path) -> Value {
    serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn each_format_is_written_to_its_path() {
    let workspace = Workspace::new();
    let line = "--lane control/ --lane planted/local-time --iterations 4 --report out/r.html --report out/r.json \
                --report out/r.xml --report out/r.txt";
    let ran = workspace.run(line);
    ran.check(1, &["time per lane: ", "wrote out/r.html\n", "wrote out/r.json\n", "wrote out/r.xml\n"]);
    let read = |name: &str| fs::read_to_string(workspace.path().join("out").join(name)).unwrap();
    let xml = read("r.xml");
    let document = Document::parse(&xml).unwrap();
    let count = |tag: &str| document.descendants().filter(|node| node.has_tag_name(tag)).count();
    assert_eq!((count("testcase"), count("failure")), (3, 2), "{xml}");
    assert!(read("r.html").contains("planted/local-time"));
    // Lanes finish in any order, but a report lists them by name.
    let mut printed: Vec<_> = ran.stdout.lines().filter(|line| line.starts_with("caught")).collect();
    printed.extend(ran.stdout.lines().filter(|line| line.starts_with("FAILED")));
    printed.sort_by_key(|line| line.split_whitespace().nth(1).unwrap().to_owned());
    let text = read("r.txt");
    let filed = text.lines().filter(|line| line.starts_with("caught") || line.starts_with("FAILED"));
    assert_eq!(filed.collect::<Vec<_>>(), printed);
}

#[test]
fn a_report_that_cannot_be_written_is_an_error() {
    let workspace = Workspace::new();
    fs::write(workspace.path().join("file"), "").unwrap();
    let ran = workspace.run("--lane control/ --iterations 2 --report file/r.html");
    ran.check(2, &[]);
    assert!(ran.stderr.contains("error: cannot write the report file/r.html: "), "{ran}");
}

/// Removes everything that differs between a whole run and four shards: times, machines, and the runs of a canary that
/// stops when it is caught.
fn normalize(value: &mut Value) {
    value.as_object_mut().unwrap().remove("parts").unwrap();
    for lane in value["lanes"].as_array_mut().unwrap() {
        for run in lane["runs"].as_array_mut().unwrap() {
            run.as_object_mut().unwrap().remove("time_ns").unwrap();
        }
        if lane["name"] == "canary/hash-order" {
            lane.as_object_mut().unwrap().retain(|key, _| key != "transcripts" && key != "runs");
        }
    }
}

#[test]
fn four_shards_merged_are_one_whole_run() {
    let workspace = Workspace::new();
    workspace.run("--lane control/ --lane unruly/chatty --bless --iterations 2").check(0, &[]);
    let whole = workspace.run(&format!("{LANES} --iterations 10 --report whole.json --report whole.txt"));
    for number in [3, 1, 4, 2] {
        let ran =
            workspace.run(&format!("{LANES} --iterations 10 --shard {number}/4 --report {number}.json"));
        assert_eq!(ran.code, Some(1), "{ran}");
    }
    let merged = workspace.run("merge 4.json 2.json 1.json 3.json --report merged.json --report merged.txt");
    assert_eq!((merged.code, whole.code), (Some(1), Some(1)), "{merged}");
    merged.check(
        1,
        &["passed   control/holds  10 runs", "FAILED   planted/local-time", "caught   canary/hash-order"],
    );

    let [mut left, mut right] = ["whole.json", "merged.json"].map(|name| json(&workspace.path().join(name)));
    assert_eq!(right["parts"].as_array().unwrap().len(), 4);
    assert_ne!(left, right);
    normalize(&mut left);
    normalize(&mut right);
    assert_eq!(left, right);
}

/// A lane that passed in each shard fails if another shard wrote a different transcript.
#[test]
fn a_difference_between_shards_is_found_by_merging() {
    let workspace = Workspace::new();
    for (number, suite) in [(1, "tame"), (2, "tame-but-other")] {
        let line = format!("--lane control/ --iterations 4 --shard {number}/2 --report {number}.json");
        let ran = workspace.run_with(&line, &[("SAMESTEP_FIXTURE", suite)]);
        ran.check(1, &["FAILED   control/holds  the lock file has no line for it"]);
    }
    workspace.run("merge 1.json 2.json").check(
        1,
        &[
            "FAILED   control/holds  two runs wrote different transcripts",
            "2 runs match iteration 0, 2 match iteration 2, 0 match neither",
        ],
    );
}

#[test]
fn incomplete_or_mismatched_shards_are_not_merged() {
    let workspace = Workspace::new();
    let shard = |line: &str| {
        workspace.run(&format!("--lane control/ {line}"));
    };
    shard("--iterations 4 --shard 1/2 --report 1.json");
    shard("--iterations 4 --shard 2/2 --report 2.json");
    shard("--iterations 6 --shard 2/2 --report other.json");
    shard("--iterations 4 --seed 5 --shard 2/2 --report seed.json");
    shard("--iterations 6 --shard 2/3 --report third.json");
    shard("--iterations 4 --report whole.json");
    let path = workspace.path().join("2.json");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(workspace.path().join("corrupt.json"), text.replace("begin", "began")).unwrap();
    fs::write(workspace.path().join("renamed.json"), text.replace("control/holds", "../../holds")).unwrap();
    fs::write(workspace.path().join("newer.json"), text.replace("determinism-1", "determinism-2")).unwrap();
    fs::write(workspace.path().join("torn.json"), &text[..text.len() / 2]).unwrap();
    for (files, message) in [
        ("1.json", "the report of shard 2/2 is missing"),
        ("1.json 2.json 1.json", "two of the reports are of shard 1"),
        ("1.json other.json", "disagree on the number of iterations"),
        ("1.json seed.json", "disagree on the lanes, their seeds or the lock file"),
        ("1.json third.json", "disagree on the number of shards"),
        ("1.json whole.json", "whole.json is the report of a whole check"),
        ("1.json corrupt.json", "corrupt.json is corrupt: the transcripts of "),
        ("1.json renamed.json", "renamed.json is corrupt: \"../../holds\" is not the name of a lane"),
        ("1.json newer.json", "newer.json has the format \"samestep-determinism-2\""),
        ("1.json torn.json", "torn.json is not a JSON report: pass files of `--report FILE.json`: "),
        ("1.json none.json", "cannot read none.json: "),
    ] {
        let ran = workspace.run(&format!("merge {files}"));
        ran.check(2, &[]);
        assert!(ran.stderr.contains(message), "{message}: {ran}");
    }
    let ran = workspace.run("--lane control/ --iterations 3 --shard 1/2 --report x.json");
    ran.check(2, &[]);
    assert!(ran.stderr.contains("each shard needs at least 2"), "{ran}");
}
