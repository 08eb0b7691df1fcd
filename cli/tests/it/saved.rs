//! The story of a failure, and its saved line after a change of the project.

use std::process::Command;

use samestep_sim::command::Rate;
use samestep_test_support::{Missing, require};
use serde_json::{Value, json};

use crate::project::Project;

#[test]
fn a_fix_is_compared_with_the_saved_rate() {
    let (project, text) = require!(found(STALE_LOCK, &["db"]));
    assert!(text.contains(" similar runs failed in the same way"), "{text}");
    let Rate { failed, runs } = saved_rate(&project).unwrap();
    project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    // The directory of this search inherits the rate.
    project.expect("test --fail-fast", 1, "File exists");
    project.script("main", IDLE);
    let text = project.expect("replay sim-failures/1", 0, "The failure did not come back in 16 similar runs");
    assert!(text.contains(&format!("Before your change, {failed} of {runs} such runs failed.\n")), "{text}");
    let text = project.expect(
        "replay sim-failures/1 --runs 2",
        3,
        "does not confirm the fix, because the runs are too few",
    );
    let longer = text.rsplit_once("samestep ").unwrap().1.lines().next().unwrap();
    assert!(!project.expect(longer, 0, "did not come back").contains("does not confirm"));
    assert!(!project.expect("replay sim-failures/1 --runs 0", 0, "passes").contains("come back"));
}

#[test]
fn idle_clients_and_an_entry_for_the_saved_cause_confirm_nothing() {
    let (project, _) = require!(found(STALE_LOCK, &["db"]));
    // Only the second restart fails now, so the saved run passes.
    project.script("main", "mkdir /first 2>/dev/null || mkdir /lock; sync; exec sleep infinity");
    project.write("compose.yaml", &compose(&["db"]).replace("swarm", "swarm, known: [File exists]"));
    project.expect("replay sim-failures/1 --runs 256", 3, "The bug is still there");
    project.script("main", IDLE);
    project.write("compose.yaml", &compose(&["db"]).replace("sleep 3", "sleep 0"));
    project.expect("replay sim-failures/1", 3, "does not confirm the fix, because the clients now end");
}

#[test]
fn runs_without_the_fault_or_with_a_known_failure_confirm_nothing() {
    let (project, _) = require!(found(STALE_LOCK, &["db"]));
    project.script("main", "sleep 2; echo out of memory >&2; exit 1");
    project.write("compose.yaml", &compose(&["db"]).replace("swarm", "swarm, known: [out of memory]"));
    project.expect("replay sim-failures/1", 3, "does not confirm the fix, because other failures");
    project.script("main", STALE_LOCK);
    for (faults, command, code) in
        [("{preset: swarm, spare: [db]}", "replay sim-failures/1", 3), ("none", "test --runs 1", 0)]
    {
        project.write("compose.yaml", &compose(&["cache", "db"]).replace("swarm", faults));
        project.expect(command, code, "does not confirm the fix, because its faults no longer act");
    }
}

#[test]
fn a_released_line_gets_16_runs_and_confirms_nothing() {
    let project = require!(Project::copy_of("tests/golden/shards"));
    let report: Value = serde_json::from_str(&project.read("2.json")).unwrap();
    let line = shlex::try_quote(report["causes"][0]["regression"].as_str().unwrap()).unwrap();
    project.expect(&format!("replay {line}"), 1, "this failure has the saved cause");
    project.write("compose.yaml", &compose(&["db1", "db2"]));
    let text = project.expect(&format!("replay {line}"), 3, "in 16 similar runs");
    assert!(text.contains("does not confirm the fix") && text.contains("samestep test -f"), "{text}");
}

#[test]
fn the_later_runs_of_a_search_give_a_rate_and_count_after_a_fix() {
    let project = require!(Project::new(LONE_CLIENT));
    // The run without faults has the first value.
    project.script("main", "sleep 1; test $MODE = safe");
    project.expect("test --shrink 0 --fail-fast", 1, "FAILED");
    assert_eq!(saved_rate(&project), None, "the find is no sample");
    project.write(REGRESSIONS, "");
    project.expect("test --shrink 0 --runs 24", 1, "FAILED");
    assert_eq!(saved_rate(&project), Some(Rate { failed: 4, runs: 4 }));

    project.script("main", "sleep 1");
    let similar_runs = |options: &str, summary| {
        let text = project.expect(&format!("test --report r.json {options}"), 0, summary);
        assert_eq!(text.matches("come back").count(), 1, "{text}");
        let report: Value = serde_json::from_str(&project.read("r.json")).unwrap();
        report["saved_results"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["runs"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(similar_runs("--runs 24", "4 of 4 such runs failed"), [16]);
    let saved = project.read(REGRESSIONS);
    project.write(REGRESSIONS, &format!("{saved}7@{}", saved.split_once('@').unwrap().1));
    // The second line shares the runs of the first.
    assert!(matches!(similar_runs("--runs 1", "2 saved failures did not come back")[..], [8 | 9, 16]));

    project.write(REGRESSIONS, &saved);
    project.expect("test --runs 2 --shard 1/2 --report 1.json", 0, "did not come back");
    let mut failed: Value = serde_json::from_str(&project.read("1.json")).unwrap();
    failed["causes"] = json!([{"id": failed["saved_results"][0]["id"], "message": "lost", "runs": 1}]);
    failed["saved_results"] = json!([]);
    failed["shard"]["number"] = 2.into();
    failed["verdict"] = "failed".into();
    project.write("2.json", &failed.to_string());
    assert!(!project.expect("merge 1.json 2.json", 1, "came back").contains("did not come back"));
}

/// Each change moves the calls or the code sites that the saved run names.
#[test]
fn a_wrong_fix_of_a_planted_bug_fails_and_the_real_one_passes() {
    for (name, servers, settings) in [
        ("narrow-race", "", "duration: 3s"),
        ("retry", "server: *app", "faults: {spare: [server], without: [partition]}"),
        ("compaction", "server: *app", "duration: 15s"),
    ] {
        let project = require!(Project::new(&format!(
            "
x-app: &app {{command: /main, working_dir: /data, volumes: [./main:/main:ro, /data], init: true}}
services: {{c: {{<<: *app, environment: [IS_CLIENT=1]}}, {servers}}}
x-samestep: {{clients: [c], date: 2031-07-24, {settings}}}"
        )));
        for (version, command, code, text) in [
            ("BUG", "test --fail-fast --runs 128", 1, "planted"),
            ("WRONG_FIX", "replay sim-failures/1", 1, "the saved cause"),
            // A failure that few similar runs have needs more than the default, and the replay says so.
            ("FIX", "replay sim-failures/1 --runs 256", 0, "did not come back"),
        ] {
            let source = format!("../benches/planted-bugs/programs/{name}.c");
            let options = ["-O1", "-w", "-pthread", &format!("-DVERSION={version}"), &source, "-o"];
            assert!(Command::new("cc").args(options).arg(project.path("main")).status().unwrap().success());
            project.expect(command, code, text);
        }
    }
}

#[test]
fn a_bug_that_has_only_moved_still_fails() {
    let script = |spared: &str| {
        format!(
            "test -e /id && test $(cat /id) != {spared} && echo bad id $(cat /id) >&2 && exit 1
        test -e /id || od -An -N4 -tu4 /dev/urandom >/id; sync; exec sleep infinity"
        )
    };
    let (project, text) = require!(found(&script("0"), &["db"]));
    let moved = script(text.split("bad id ").nth(1).unwrap().split_whitespace().next().unwrap());
    project.script("main", &moved.replace("bad id", "no such member"));
    project.expect("replay sim-failures/1", 1, "a failure with a different cause appeared");
    project.script("main", &moved);
    project.expect("replay sim-failures/1 --logs", 0, "passes");
    let saved = project.read("sim-failures/1/regression.txt");
    project.expect(&format!("replay {}", saved.split(' ').next().unwrap()), 1, "the saved cause came back");
    assert!(!project.expect("test --runs 1 --shrink 0", 1, "came back").contains("did not come back"));
}

#[test]
fn a_saved_failure_survives_other_services() {
    let (project, _) = require!(found(STALE_LOCK, &["a", "b", "db"]));
    for services in [&["a", "b", "cache", "cron", "db"][..], &["db"], &["b", "db", "web"]] {
        project.write("compose.yaml", &compose(services));
        project.expect("replay sim-failures/1 --logs", 1, "File exists");
        let directory = services.concat();
        project.expect(&format!("replay sim-failures/1 --export {directory}"), 0, "exported");
        assert!(project.path(directory).join("db/lock").exists());
    }
}

#[test]
fn another_run_names_the_facts_that_differ() {
    let (project, _) = require!(found(STALE_LOCK, &["db"]));
    assert_eq!(project.command("replay sim-failures/1").output().unwrap().stderr, b"");
    project.script("main", &format!("echo hello; {STALE_LOCK}"));
    project.expect("replay sim-failures/1", 1, "so a file or a variable has changed");
    for file in ["sim-failures/1/regression.txt", "sim-regressions/compose.txt"] {
        project.write(file, &project.read(file).replace(r#""cpu":""#, r#""cpu":"another "#));
    }
    project.expect("replay sim-failures/1 --export out", 0, "the CPU was another");
    project.expect("test --runs 1 --shrink 0", 1, "the CPU was another");
}

#[test]
fn a_crash_loop_is_in_the_story_and_explains_its_client() {
    let compose = "services:
  db: {command: /main, volumes: [./main:/main], restart: always}
  c: {command: sh -c 'sleep 20; echo no answer >&2; exit 1'}
x-samestep: {clients: [c], faults: none}";
    let project = require!(Project::new(compose));
    // A server that cannot reach another service may exit without any fault.
    project.script(
        "main",
        "mkdir /lock && sleep 5; bash -c 'true </dev/tcp/c/80' 2>/dev/null || true; mkdir /lock",
    );
    let text = project.expect(
        "test --runs 1 --shrink 0",
        1,
        "x db is in a crash loop: db exited with code 1: mkdir",
    );
    assert!(text.contains(" times until ") && text.contains("meanwhile, c exited"), "{text}");
}

fn found(script: &str, services: &[&str]) -> Result<(Project, String), Missing> {
    let project = Project::new(&compose(services))?;
    project.script("main", script);
    let text = project.expect("test --fail-fast", 1, "sim-failures/1");
    Ok((project, text))
}

fn saved_rate(project: &Project) -> Option<Rate> {
    let facts: Value = serde_json::from_str(project.read(REGRESSIONS).rsplit_once(" # ").unwrap().1).unwrap();
    serde_json::from_value(facts["similar"].clone()).unwrap()
}

fn compose(services: &[&str]) -> String {
    let service = |name: &&str| {
        format!(
            "{name}: {{command: {}, init: true}}",
            if *name == "db" { "/main, volumes: [./main:/main]" } else { "sleep infinity" }
        )
    };
    format!(
        "services: {{c: {{command: sleep 3}}, {}}}
x-samestep: {{clients: [c], duration: 3s, date: 2031-07-24, faults: swarm}}",
        services.iter().map(service).collect::<Vec<_>>().join(", ")
    )
}

const REGRESSIONS: &str = "sim-regressions/compose.txt";
const IDLE: &str = "exec sleep infinity";
const LONE_CLIENT: &str =
    "services: {c: {command: /main, volumes: [./main:/main], environment: [MODE=$MODE]}}
x-samestep: {clients: [c], duration: 1s, date: 2031-07-24, faults: none, vary: {MODE: [safe, fast]}}";
const STALE_LOCK: &str = "mkdir /lock; sync; exec sleep infinity";

#[test]
fn a_search_replaces_only_the_failures_of_its_own_subject() {
    let failing = "services: {c: {command: 'false'}}\nx-samestep: {clients: [c], faults: none}";
    let project = require!(Project::new(failing));
    project.write("other.yaml", failing);
    project.write("data", "old");
    project.write("late", "mkdir up & sleep 0.05; test -d up");
    let searches = [
        "test --runs 1 --shrink 0",
        "test -f other.yaml --runs 1 --shrink 0",
        "flaky --shrink 0 -- sh late",
        "flaky --shrink 0 -- sh late again",
        "crash -- sh -c 'echo new >data'",
        "crash --check 'test -s data' -- sh -c 'echo new >data'",
    ];
    let records = || {
        (1..=searches.len())
            .map(|number| project.read(&format!("sim-failures/{number}/project.json")))
            .collect::<Vec<_>>()
    };
    for search in searches {
        project.expect(search, 1, "FAILED");
    }
    let first = records();
    project.expect("flaky --runs 2 -- true", 0, "PASSED");
    project.expect("crash -- ./mistyped", 2, "error");
    for search in searches {
        project.expect(search, 1, "removed 1 failure of the previous search");
    }
    assert!(!project.path("sim-failures/7").exists());
    assert_eq!(records()[4..], first[4..]);
}
