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
    let assertion = json!({ "message": "retried", "assert_type": "sometimes", "hit": true, "must_hit": true, "condition": false });
    project.script(
        "main",
        &format!("echo '{}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl", json!({ "antithesis_assert": assertion })),
    );
    for shard in 1..=2 {
        project.expect(&format!("test --strict --runs 2 --shard {shard}/2 --report {shard}.json"), 3, "");
    }
    project.expect("merge 1.json 2.json", 3, "\"retried\" never held");
    project.write("2.json", &project.read("2.json").replace("\"unreached\"", "\"passed\""));
    assert!(!project.expect("merge 1.json 2.json", 0, "PASSED").contains("retried"));
}

/// Two writable mounts of one directory get a disk of their own. The server reads `again` only after a restart.
#[test]
fn shards_must_have_read_the_same_versions_of_mounted_files() {
    for mode in ["ro", "rw"] {
        let project = require!(Project::new(&format!(
            "services:
  db: {{command: sh -c 'ls -l /app; cat /app/new; mkdir /once || cat /app/again; sync; sleep infinity', volumes: ['./app:/app:{mode}']}}
  c: {{command: /app/main, volumes: ['./app:/app:{mode}']}}
x-samestep: {{clients: [c], duration: 3s, date: 2031-07-24}}"
        )));
        let search = |shard, changed| {
            for name in ["main", "again", "unread"] {
                project.script(&format!("app/{name}"), &format!("sleep 3 # {}", name == changed));
            }
            project.expect(&format!("test --runs 8 --shard {shard}/2 --report {shard}.json"), 0, "");
        };
        search(1, "");
        for (changed, code, text) in
            [("unread", 0, "PASSED"), ("main", 3, "/app/main"), ("again", 3, "/app/again")]
        {
            search(2, changed);
            project.expect("merge 1.json 2.json", code, text);
        }
        project.write("app/new", "");
        search(2, "");
        project.expect("merge 1.json 2.json", 3, "has read other files");
    }
}

#[test]
fn a_regression_file_without_its_compose_file_gets_a_warning() {
    let project = require!(Project::new(COMPOSE));
    project.script("main", "true");
    project.write("sim-regressions/stack.txt", "1 # lost\n");
    project.expect("test --runs 1", 0, "warning: the failures in sim-regressions/stack.txt were not run");
    project.write("stack.yml", COMPOSE);
    assert!(!project.expect("test --runs 1", 0, "PASSED").contains("stack"));
}

#[test]
fn shards_divide_the_saved_failures() {
    let project = require!(Project::new(COMPOSE));
    project.script("main", "true");
    project.write("sim-regressions/compose.txt", "1 # a\n2 # b\n3 # c\n");
    for (shard, expected) in [(1, [true, false, true]), (2, [false, true, false])] {
        let text =
            project.expect(&format!("test -v --runs 2 --shard {shard}/2"), 0, "repeated saved failures");
        assert_eq!(["(a)", "(b)", "(c)"].map(|name| text.contains(name)), expected);
    }
}

#[test]
fn a_crash_of_a_merge_leaves_the_old_or_the_new_regression_file() {
    let project = require!(Project::copy_of("tests/golden/shards"));
    project.write("sim-regressions/compose.txt", "# An earlier line.\n");
    let samestep = env!("CARGO_BIN_EXE_samestep");
    // The merge exits with 1 for the failure of its shard, so the command hides the error of a full disk too.
    for (options, code, text) in [("--without full_disk", 0, "compose.txt"), ("", 3, "has its old contents")]
    {
        let crash =
            format!("crash {options} --share '{samestep}' -- sh -c '$0 merge 2.json; true' '{samestep}'");
        project.expect(&crash, code, text);
    }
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
