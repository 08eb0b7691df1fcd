//! `x-samestep.vary`.

use samestep_test_support::{Missing, require};

use crate::project::Project;

/// The server runs `script` at each start.
fn project(script: &str) -> Result<Project, Missing> {
    let project = Project::new(
        "
services:
  a:
    command: /server ${CACHE:?}
    environment: [COLOUR, LEVEL]
    volumes: [./server:/server:ro, /data]
  c: {command: sh -c 'sleep $$SAMESTEP_FAULT_SECONDS'}
x-samestep:
  clients: [c]
  vary: {CACHE: [large, small], COLOUR: [red, green, blue], LEVEL: [1, 2]}
",
    )?;
    project.script("server", &format!("{script}\nexec sleep infinity"));
    Ok(project)
}

#[test]
fn a_failure_shrinks_to_the_setting_that_it_needs() {
    let script = "test $1 = large || test ! -e /data/used || { echo the cache overflows >&2; exit 1; }
        touch /data/used; sync";
    for seed in 0..2 {
        let project = require!(project(script));
        let report = project.expect(&format!("test --seed {seed} --fail-fast"), 1, "the cache overflows");
        assert!(report.contains("CACHE is small instead of large"), "{report}");
        assert!(!report.contains("COLOUR is") && !report.contains("LEVEL is"), "{report}");
        let replay = project.command("replay sim-failures/1").output().unwrap();
        assert_eq!((replay.status.code(), replay.stderr.as_slice()), (Some(1), &b""[..]), "{replay:?}");
        project.expect("replay sim-failures/1 --export out", 0, "CACHE is small");
    }
}

#[test]
fn a_setting_can_break_the_start() {
    let script = "test $1$COLOUR$LEVEL != smallblue2 || { echo the flags conflict >&2; exit 1; }";
    let project = require!(project(script));
    project.expect("up", 0, "");
    let report = project.expect("test --runs 256 --fail-fast", 1, "the flags conflict");
    assert_eq!(report.matches(" instead of ").count(), 3, "{report}");
    project.expect("replay sim-failures/1", 1, "the flags conflict");
}

#[test]
fn each_run_from_a_snapshot_has_its_own_settings() {
    let project = require!(project("echo $1 $COLOUR $LEVEL"));
    let output = project.command("test --runs 24 --repeat-every 1").output().unwrap();
    assert!(
        output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("warning"),
        "{output:?}"
    );
}

#[test]
fn the_environment_fixes_a_variable_and_a_file_does_not() {
    let project = require!(project("test $1 = large"));
    project.write(".env", "CACHE=large");
    project.expect("test --fail-fast --output first", 1, "CACHE is small");
    let output = project.command("test --runs 16").env("CACHE", "large").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains("not tried: other values of CACHE"), "{output:?}");
}

#[test]
fn an_error_with_one_value_precedes_the_search() {
    for (service, values, text) in [
        ("{command: sleep 9, restart: $V}", "[no, never]", "if V is never instead of no"),
        ("{command: sleep 9, scale: $V}", "[1, 2]", "the file has other services"),
        ("{command: sleep 9}", "[1, 2]", "never uses the variable `V`"),
        ("{command: sleep $V}", "[1, 1]", "two or more values"),
        ("{command: sleep $V}", &format!("{:?}", (0..257).collect::<Vec<_>>()), "limit of 256 combinations"),
    ] {
        let compose = format!("services:\n  a: {service}\nx-samestep:\n  vary: {{V: {values}}}");
        require!(Project::new(&compose)).expect("test", 2, text);
    }
}

#[test]
fn a_pass_names_the_values_that_no_run_had() {
    let compose = "
services: {c: {command: sleep $V, hostname: 'c${UNUSED:+x}'}}
x-samestep: {clients: [c], duration: 1s, vary: {V: [1, 2, 3, 4], UNUSED: [a, b]}}
";
    let project = require!(Project::new(compose));
    project.expect("test --runs 2", 0, "which no run had");
    let report = project.expect("test --runs 48", 0, "the values of UNUSED in `vary` change no service");
    assert!(!report.contains("which no run had"), "{report}");
}

#[test]
fn no_output_has_the_value_of_a_variable() {
    let project = require!(Project::new(
        "services:
  db: {command: sleep infinity, init: true, environment: [URL=$URL], volumes: [./app:/app]}
  c: {command: sleep 3}
x-samestep:
  clients: [c]
  duration: 3s
  vary: {URL: [none, 'db://${PASSWORD}']}
  upgrade: {db: [sleep infinity, 'sh -c \"touch /app/new; false\" ${PASSWORD}']}"
    ));
    project.write(".env", "PASSWORD=swordfish");
    project.write("app/.env", "");
    let output = project.command("test --runs 8 --shrink 0 --report r.xml --report r.html").output().unwrap();
    project.write("output", &String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
    let report: serde_json::Value =
        serde_json::from_str(&project.read("sim-failures/1/report.json")).unwrap();
    project.expect(
        &format!("replay sim-failures/1 --export out --at {}ns", report["ended_at_ns"]),
        0,
        "db/app/.env, which may hold secrets",
    );
    let found = std::process::Command::new("grep")
        .args(["-rl", "swordfish"])
        .current_dir(project.path(""))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), ".env\n");
    assert!(project.read("r.xml").contains("${PASSWORD}"));
}
