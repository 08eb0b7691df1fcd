//! Version 1 of the JSON reports and of a failure's directory.

use samestep_test_support::require;
use serde_json::Value;

use crate::project::Project;

/// The Compose file has no default name, so only `project.json` leads to it.
#[test]
fn a_saved_failure_replays() {
    let project = require!(Project::copy_of("tests/golden"));
    for name in ["project.json", "report.json"] {
        project.write(&format!("sim-failures/1/{name}"), &project.read(name));
    }
    project.expect("replay sim-failures/1", 1, "code 7");
    project.expect("replay sim-failures/1", 1, "saved before a correction");
}

#[test]
fn a_saved_fingerprint_matches_only_its_value() {
    let project = require!(Project::copy_of("tests/golden"));
    project.write("sim-failures/1/project.json", &project.read("project-variables.json"));
    project.write("sim-failures/1/report.json", &project.read("report.json"));
    for (value, differs) in [("night", false), ("day", true)] {
        let output =
            project.command("replay sim-failures/1").env("COMPOSE_PROFILES", value).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(text.contains("COMPOSE_PROFILES has another value"), differs, "{text}");
    }
}

#[test]
fn reports_keep_their_keys_and_types() {
    let project = require!(Project::copy_of("tests/golden"));
    project.expect("test -f stack.yaml --runs 1 --shrink 0 --report new.json", 1, "code 7");
    let read = |name| serde_json::from_str::<Value>(&project.read(name)).unwrap();
    for (golden, new) in [("search.json", "new.json"), ("report.json", "sim-failures/1/report.json")] {
        assert_shape(&read(golden), &read(new), golden);
    }
}

#[test]
fn released_shards_merge_and_their_failure_replays() {
    let project = require!(Project::copy_of("tests/golden/shards"));
    project.expect("merge 1.json", 3, "shard 2 of 2 is missing");
    project.expect("merge 1.json 2.json --report r.json", 1, "FAILED: 1 of 6 runs");
    let report: Value = serde_json::from_str(&project.read("r.json")).unwrap();
    assert_eq!(report["faults"]["db1"]["crash"], 4);
    let notes = report["notes"].to_string();
    let kept =
        ["db1 exited", "db2 exited", "SIZE=2", "SIZE=4", "SIZE=1", "SIZE=3"].map(|it| notes.contains(it));
    assert_eq!(kept, [true, true, true, true, false, false], "{notes}");
    project.expect(&format!("replay {}", report["causes"][0]["replay"]), 1, "the order is too large");
}

/// `new` may have further keys, and other values.
fn assert_shape(golden: &Value, new: &Value, path: &str) {
    match (golden, new) {
        (Value::Object(golden), Value::Object(new)) => {
            for (key, value) in golden {
                let path = format!("{path}/{key}");
                assert_shape(value, new.get(key).unwrap_or_else(|| panic!("{path} is gone")), &path);
            }
        }
        (Value::Array(golden), Value::Array(new)) => {
            if let Some((golden, new)) = golden.first().zip(new.first()) {
                assert_shape(golden, new, path);
            }
        }
        (Value::Null, _) => {}
        _ => assert_eq!(std::mem::discriminant(golden), std::mem::discriminant(new), "{path} is {new}"),
    }
}
