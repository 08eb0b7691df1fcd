//! The first hour: the choice of files, the errors of a project, and the run without faults.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn variables_and_options_select_the_project_as_in_docker_compose() {
    let project = require!(Project::new(
        "services:
  c: {command: sh -c 'echo mode $$MODE >&2; exit 1', environment: {MODE: '${MODE:-plain}'}}
  d: {command: sh -c 'echo debug >&2; exit 1', profiles: [debug]}
x-samestep: {clients: [c], faults: none}"
    ));
    project.write("other/fast.yaml", "services: {c: {environment: {MODE: fast}}}");
    project.write("other/base.yaml", &project.read("compose.yaml"));
    project.write("other/.env", "MODE=beside");
    project.write("ci.env", "MODE=ci");
    let cases = [
        ("COMPOSE_FILE=compose.yaml:other/fast.yaml", "", "", "mode fast"),
        ("COMPOSE_FILE=compose.yaml,other/fast.yaml\nCOMPOSE_PATH_SEPARATOR=,", "", "", "mode fast"),
        ("COMPOSE_FILE=compose.yaml:other/fast.yaml", "", "-f compose.yaml", "mode plain"),
        ("COMPOSE_FILE=other/base.yaml", "", "--output sim-failures", "mode beside"),
        ("COMPOSE_FILE=other/base.yaml\nMODE=own", "", "--output sim-failures", "mode own"),
        ("MODE=own", "", "--env-file ci.env", "mode ci"),
        ("MODE=own", "COMPOSE_ENV_FILES=.env,ci.env", "", "mode ci"),
        ("MODE=own", "COMPOSE_DISABLE_ENV_FILE=true", "", "mode plain"),
        ("", "", "--profile debug", "d exited with code 1: debug"),
    ];
    for (dotenv, variable, options, text) in cases {
        project.write(".env", dotenv);
        // The failure of other files would keep its number.
        let _may_be_missing = std::fs::remove_dir_all(project.path("sim-failures"));
        let mut search = project.command(&format!("test --runs 1 --shrink 0 {options}"));
        let output = search.envs(variable.split_once('=')).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(text), "{dotenv} {options}: {output:?}");
        // The failure remembers the options, but not a variable that turns a file off.
        if !variable.contains("DISABLE") {
            project.expect("replay sim-failures/1", 1, text);
        }
    }
    project.write("inner/most/.keep", "");
    let output = project.command("up").current_dir(project.path("inner/most")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("files: ../../compose.yaml"), "{output:?}");
}

#[test]
fn errors_of_the_file_and_missing_images_come_together() {
    let project = require!(Project::new(
        "services:\n  a: {image: ./a.tar, restart: sometimes}\n  b: {image: ./b.tar}\n  c: {image: ./b.tar}"
    ));
    let output = project.command("test").output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let errors: Vec<&str> = text.lines().filter(|line| line.starts_with("error: compose.yaml:")).collect();
    assert_eq!((output.status.code(), errors.len()), (Some(2), 3), "{text}");
    for (error, part) in errors.iter().zip(["sometimes", "a.tar does not exist", "b.tar does not exist"]) {
        assert!(error.contains(part), "{text}");
    }
}

#[test]
fn hooks_groups_and_inline_configs_reach_the_service() {
    let project = require!(Project::new(
        r#"
services:
  db:
    command: sleep infinity
    user: "70"
    volumes: [v:/v]
    post_start:
      - {command: sh -ec 'sleep 5; id -u >first; echo $$WORD >>first', user: root, working_dir: /v, environment: [WORD=hi]}
      - command: sh -ec 'id -u >/v/second; exit $CODE'
  c:
    command: /check
    group_add: [root, 4711]
    user: "70:71"
    configs: [inline]
    secrets: [token]
    volumes: [v:/v:ro, ./check:/check]
    read_only: true
volumes: {v: }
configs: {inline: {content: "code $CODE"}}
secrets: {token: {environment: CODE}}
x-samestep: {clients: [c], faults: none}
"#
    ));
    project.script(
        "check",
        r#"set -x; test "$(echo $(cat /v/first /v/second; id -G; cat /inline /run/secrets/token))" = '0 hi 70 71 0 4711 code 00'"#,
    );
    project.write(".env", "CODE=0");
    project.expect("test --runs 1", 0, "`read_only` is ignored");
    project.write(".env", "CODE=4");
    project.expect("test --runs 1", 3, "the `post_start` hook of db exited with code 4");
}

/// Each run would end only after a simulated day of computing, so the output cannot have waited for its end.
#[test]
fn errors_and_logs_are_printed_while_the_run_goes_on() {
    let project = require!(Project::new(
        "services:
  busy: {command: sh -c 'while true; do sleep 0.001; done'}
  worker: {command: sh -c 'echo No module named celery >&2; exit 1', restart: always}
x-samestep: {timeout: 24h}"
    ));
    for arguments in ["test -v", "up", "replay 7 --logs"] {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut child = project
            .command(arguments)
            .stdout(writer.try_clone().unwrap())
            .stderr(Stdio::from(writer))
            .spawn()
            .unwrap();
        let is_printed =
            BufReader::new(reader).lines().any(|line| line.unwrap().contains("No module named celery"));
        let has_ended = child.try_wait().unwrap().is_some();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(is_printed && !has_ended, "{arguments}");
    }
}

#[test]
fn up_has_the_exit_codes_of_a_search() {
    for (server, client, code, text) in [
        ("sleep infinity", "echo hello", 0, "hello"),
        ("sleep infinity", "'false'", 1, "fails without any fault"),
        ("'false'", "'true'", 3, "never became ready"),
    ] {
        let compose = format!(
            "services: {{a: {{command: {server}}}, c: {{command: {client}}}}}\nx-samestep: {{clients: [c]}}"
        );
        require!(Project::new(&compose)).expect("up", code, text);
    }
}

#[test]
fn the_search_goes_on_after_a_failure_without_faults() {
    let project = require!(Project::new(
        "services:
  a: {command: sh -ec 'mkdir /once; exec sleep infinity'}
  c: {command: sh -c 'sleep 9; echo always wrong >&2; exit 1'}
x-samestep: {clients: [c], duration: 3s}"
    ));
    let text = project.expect("test --runs 4 --shrink 0", 1, "x a exited with code 1: mkdir");
    assert!(text.contains("cause 1 of 2: the run without faults\n  faults: none"), "{text}");
    project.expect("replay sim-failures/1", 1, "always wrong");
}

#[test]
fn no_power_cut_undoes_the_first_start() {
    for disk in ["ext4", "posix"] {
        let project = require!(Project::new(&format!(
            "services: {{a: {{command: /main, volumes: [./main:/main, v:/v]}}, c: {{command: sleep 2, volumes: [v:/v]}}}}\n\
             volumes: {{v: }}\nx-samestep: {{clients: [c], duration: 2s, disk: {disk}}}"
        )));
        project.script(
            "main",
            "test -e /once || { : >/once; sync; mkdir /d; echo a >/d/a; echo b >/v/b; }
            grep a /d/a; grep b /v/b; exec sleep infinity",
        );
        project.expect("test --runs 12", 0, "PASSED");
    }
}

#[test]
fn the_default_report_leaves_the_details_in_the_directory() {
    let project = require!(Project::new(
        "services: {a: {command: /main, volumes: [./main:/main]}, c: {command: sleep 2}}\nx-samestep: {clients: [c], duration: 2s}"
    ));
    project.script(
        "main",
        "echo banner; echo 1 >>/starts; sync; test $(wc -l </starts) = 1; exec sleep infinity",
    );
    let text = project.expect("test --fail-fast --shrink 0", 1, "timeline.html are in sim-failures/1");
    let whole = project.read("sim-failures/1/report.txt");
    for detail in ["last output of a", "reproduce with", " of starts"] {
        assert!(whole.contains(detail) && !text.contains(detail), "{detail}:\n{text}\n{whole}");
    }
}
