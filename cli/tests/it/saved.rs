//! The story of a failure, and its saved line after a change of the project.

use samestep_test_support::{Missing, require};

use crate::project::Project;

#[test]
fn a_fix_is_compared_with_the_saved_rate() {
    let (project, text) = require!(found(STALE_LOCK, &["db"]));
    assert!(text.contains("each fault is needed") && text.contains("fail 8 of 8 other starts"), "{text}");
    project.script("main", "exec sleep infinity");
    project.expect("replay sim-failures/1", 0, "it failed 8 of 8 starts, and now none\n");
    project.expect("test --runs 1", 0, "it failed 8 of 8 starts, and now none\n");
    project.write("compose.yaml", &project.read("compose.yaml").replace("swarm", "none"));
    project.expect("test --runs 1", 0, "shows little, because its faults no longer all act");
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
    project.script("main", &script(text.split("bad id ").nth(1).unwrap().split_whitespace().next().unwrap()));
    project.expect("replay sim-failures/1 --logs", 0, "passes");
    project.expect("replay sim-failures/1", 1, "after another start");
    project.expect("test --runs 1 --shrink 0", 1, "fails from another start");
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
    project.script("main", "mkdir /lock; sleep 5; mkdir /lock");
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

const STALE_LOCK: &str = "mkdir /lock; sync; exec sleep infinity";
