//! `samestep merge`, and the formats of its report.

use std::fs;

use samestep_test_support::browser::Browser;
use samestep_test_support::{Missing, require};
use serde_json::{Value, json};

use crate::project::Project;

#[test]
fn each_cause_appears_once_and_replays_where_it_was_gathered() {
    let project = require!(searched(
        r"
        case $(($(od -An -N1 -tu1 /dev/urandom) % 2)) in
            0) echo 'an order is lost' >&2 ;;
            1) printf '</pre><img src=x onerror=alert(1)> [a](b) \033[2J\n' >&2 ;;
        esac; exit 1"
    ));
    let text = project.expect(
        "merge night/1.json night/2.json --report pages/r.html --report r.md --report r.json",
        1,
        "FAILED: 18 of 18",
    );
    let report: Value = serde_json::from_str(&project.read("r.json")).unwrap();
    assert_eq!(report["causes"].as_array().unwrap().len(), 2, "{text}");
    for cause in report["causes"].as_array().unwrap() {
        let command = cause["command"].as_str().unwrap();
        assert!(command.starts_with("samestep replay night/shard-"), "{command}");
        project.expect(&command["samestep".len()..], 1, &cause["message"].as_str().unwrap()[..30]);
    }
    assert_eq!(project.read("sim-regressions/compose.txt").lines().count(), 3);
    assert!(project.read("r.md").contains(r"&lt;img src=x onerror=alert\(1)&gt; \[a\]"));
    project.expect("merge night/2.json gone.json", 1, "warning: shard 1 of 2 is missing");

    let mut browser = require!(Browser::start());
    browser.open(&project.path("pages/r.html"));
    assert_eq!(
        browser
            .evaluate("['article', 'svg', 'img', 'script'].map(it => document.querySelectorAll(it).length)"),
        json!([2, 2, 0, 0])
    );
    assert_eq!(browser.evaluate("document.body.innerText.includes('</pre><img src=x')"), true);
    assert!(fs::exists(browser.evaluate("decodeURI(document.links[0].pathname)").as_str().unwrap()).unwrap());
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn only_a_whole_set_of_shards_passes() {
    let project = require!(searched("true"));
    project.expect("merge night/2.json night/1.json", 0, "PASSED: 16 runs checked the exit code of c");
    project.expect("test --runs 2 --shard 2/2 --seed 7 --report seed.json", 0, "PASSED");
    project.expect("test -f missing.yaml --shard 2/2 --report unfinished.json", 2, "error");
    project.write("compose.yaml", &COMPOSE.replace("1s", "2s"));
    project.expect("test --runs 2 --shard 2/2 --report other.json", 0, "PASSED");
    project.write("torn.json", &project.read("night/2.json")[..100]);
    for (others, reason) in [
        ("", "shard 2 of 2 is missing"),
        ("night/2.json night/2.json", "is there twice"),
        ("seed.json", "another search"),
        ("other.json", "another search"),
        ("unfinished.json", "did not end"),
        ("night/2.json torn.json", "cannot read torn.json"),
    ] {
        project.expect(&format!("merge night/1.json {others}"), 3, reason);
    }
    project.expect("merge compose.yaml", 2, "samestep test --report");
    project.expect("merge night/1.json --report night/1.json", 2, "also an input");
    project.write("released.json", include_str!("../golden/search.json"));
    project.expect("merge released.json", 1, "FAILED");
}

#[test]
fn one_shard_is_enough_to_reach_an_assertion() {
    let project = require!(Project::new(COMPOSE));
    for (shard, holds, code, merged_code) in [(1, false, 3, 3), (2, false, 3, 3), (2, true, 0, 0)] {
        let assertion = json!({ "message": "retried", "assert_type": "sometimes", "hit": true, "must_hit": true, "condition": holds });
        project.script(
            "main",
            &format!(
                "echo '{}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl",
                json!({ "antithesis_assert": assertion })
            ),
        );
        project.expect(&format!("test --strict --runs 2 --shard {shard}/2 --report {shard}.json"), code, "");
        project.expect("merge 1.json 2.json", merged_code, "");
    }
}

#[test]
fn shards_divide_the_saved_failures() {
    let project = require!(Project::new(COMPOSE));
    project.script("main", "true");
    project.write("sim-regressions/compose.txt", "1 # a\n2 # b\n3 # c\n");
    for (shard, expected) in [(1, [true, false, true]), (2, [false, true, false])] {
        let text = project.expect(&format!("test --runs 2 --shard {shard}/2"), 0, "repeated saved failures");
        assert_eq!(["(a)", "(b)", "(c)"].map(|name| text.contains(name)), expected);
    }
}

#[test]
fn a_crash_of_a_merge_leaves_the_old_or_the_new_regression_file() {
    let project = require!(Project::copy_of("tests/golden/shards"));
    project.write("sim-regressions/compose.txt", "# An earlier line.\n");
    let samestep = env!("CARGO_BIN_EXE_samestep");
    project.expect(
        &format!("crash --share '{samestep}' -- sh -c '$0 merge 2.json; true' '{samestep}'"),
        0,
        "compose.txt",
    );
}

/// Searches in two checkouts, and moves their results into `night` of a third.
fn searched(script: &str) -> Result<Project, Missing> {
    let checkout = || Project::new(COMPOSE).inspect(|project| project.script("main", script));
    let gathered = checkout()?;
    fs::create_dir(gathered.path("night")).unwrap();
    for shard in 1..=2 {
        let project = checkout()?;
        project
            .command(&format!(
                "test --runs 16 --shrink 0 --shard {shard}/2 --report sim-failures/{shard}.json"
            ))
            .output()
            .unwrap();
        for name in [format!("{shard}.json"), format!("shard-{shard}")] {
            fs::rename(project.path("sim-failures").join(&name), gathered.path("night").join(&name)).unwrap();
        }
    }
    Ok(gathered)
}

const COMPOSE: &str = "services: {c: {command: /main, volumes: [./main:/main]}}
x-samestep: {clients: [c], faults: none, duration: 1s, date: 2031-07-24}";
