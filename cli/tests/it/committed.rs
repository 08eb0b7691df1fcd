//! The files that users commit contain no text of a program, and no guess about secrets selects them.

use std::fs;
use std::path::Path;

use samestep_test_support::require;

use crate::project::Project;

/// Fails if its job is late. It then runs `fail` with its own arguments.
const LATE: &str = "mkdir up & sleep 0.05; test -d up || . ./fail";
/// The ways in which programs report a failure. `V` stands for a value.
const FAILURES: [&str; 7] = [
    "echo Error: no V >&2",
    "echo V",
    r#"echo '{"antithesis_assert": {"message": "V", "assert_type": "always", "must_hit": true, "hit": true, "condition": false}}' >>${ANTITHESIS_OUTPUT_DIR:-$TMPDIR}/sdk.jsonl; echo V"#,
    r"printf 'TAP version 13\nnot ok 1 - V\n1..1\n'",
    r"printf '=== RUN   TestV\n--- FAIL: TestV (0.00s)\n    a_test.go:1: V\nFAIL\n'",
    r"printf 'FAILED a.py::test_login[V] - AssertionError: V\n== 1 failed in 0.1s ==\n'",
    r#"echo "thread 'V' panicked at V.rs:1:1:" >&2; echo V >&2"#,
];

/// No variable has these values, and they look like words. So only the format of a file can keep them out.
#[test]
fn no_entry_point_commits_the_output_or_the_arguments_of_a_program() {
    let mut values = (1..).map(word);
    for failure in FAILURES {
        let [printed, argument] = [(); 2].map(|()| values.next().unwrap());
        let project = require!(Project::new(&format!(
            "services: {{c: {{command: sh /fail {argument}, volumes: ['./fail:/fail']}}}}
x-samestep: {{clients: [c], faults: none}}"
        )));
        project.write("print", &format!("{} $1", failure.replace('V', &printed)));
        project.write("fail", &format!("{}; exit 1", project.read("print")));
        project.write("late", LATE);
        project.expect("test --runs 1 --shrink 0 --report r.json", 1, &printed);
        project.expect(&format!("flaky --shrink 0 -- sh late {argument}"), 1, &printed);
        // A shard of release 0.3.0 has the message in its line.
        project.write("old.json", &project.read("r.json").replace(", cause ", &format!(" {printed} ")));
        project.expect("merge r.json --regressions sim-regressions/merged.txt", 1, "commit that file");
        project.expect("merge old.json --regressions sim-regressions/old.txt", 1, "commit that file");
        project.expect(
            &format!("check --native --jobs 2 --iterations 2 --bless -- sh print {argument}"),
            0,
            "wrote",
        );

        let files =
            [files_below(&project.path("sim-regressions")), files_below(&project.path("determinism.lock"))];
        let files = files.concat();
        assert_eq!(files.len(), 5, "{files:?}");
        for file in files {
            assert!(file.lines().skip(1).any(|it| !it.starts_with('#')), "{file}");
            assert!(!file.contains(&printed) && !file.contains(&argument), "{file}");
        }
    }
}

#[test]
fn a_line_runs_whatever_the_secrets_and_the_files_of_a_machine() {
    let project = require!(project());
    project.write("only-in-ci", "");
    let search = |token: &str, variable: &str, runs: usize| {
        let mut search =
            project.command(&format!("flaky --shrink 0 --runs {runs} -- sh late {token} only-in-ci"));
        let text = String::from_utf8(search.env(variable, token).output().unwrap().stdout).unwrap();
        assert!(text.contains(if runs == 1 { "(from the regression file)" } else { "FAILED" }), "{text}");
    };
    search("Tr0ub4dor", "API_TOKEN", 256);
    let files = files_below(&project.path("sim-regressions"));
    search("Tr0ub4dor", "HARMLESS", 1);
    search("r0tatedOne", "API_TOKEN", 1);
    fs::remove_file(project.path("only-in-ci")).unwrap();
    search("r0tatedOne", "HARMLESS", 1);
    assert_eq!(project.path("sim-regressions/flaky").read_dir().unwrap().count(), 1);

    // Up to release 0.3.0, the name of the file had a hash of the command.
    fs::remove_dir_all(project.path("sim-regressions")).unwrap();
    project.write("sim-regressions/flaky/sh-0123abcd.txt", files[0].split_once('\n').unwrap().1);
    search("r0tatedOne", "HARMLESS", 1);
}

#[test]
fn a_cut_argument_prevents_a_confirmation_and_a_rotated_variable_does_not() {
    for (argument, code, text) in
        [("Tr0ub4dor", 3, "NOT CONFIRMED: the saved command omits"), ("", 0, "PASSED")]
    {
        let project = require!(project());
        let run = |arguments: &str, token: &str| {
            project.command(arguments).env("API_TOKEN", token).output().unwrap()
        };
        assert_eq!(run(&format!("flaky -- sh late {argument}"), "Tr0ub4dor").status.code(), Some(1));
        project.expect("replay sim-failures/1 --runs 0", 1, "FAILED");
        project.write("late", "mkdir up & wait; test -d up");
        let output = run("replay sim-failures/1", "r0tatedOne");
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.code() == Some(code) && printed.contains(text), "{printed}");
    }
}

#[test]
fn a_search_keeps_the_failure_of_a_command_that_differs_only_in_a_secret() {
    let project = require!(project());
    for suite in ["Suite-1", "Suite-2"] {
        let mut search = project.command(&format!("flaky --shrink 0 -- sh late {suite}"));
        assert_eq!(search.env("STEP_KEY", suite).output().unwrap().status.code(), Some(1));
    }
    assert!(project.path("sim-failures/1").exists() && project.path("sim-failures/2").exists());
}

#[test]
fn a_replay_finds_a_tool_that_has_moved() {
    let project = require!(project());
    project.script("cache/runner", "exec sh late");
    let run = |directory: &str, arguments: &str| {
        let searched = format!("{}:/usr/bin:/bin", project.path(directory).display());
        project.command(arguments).env("PATH", searched).output().unwrap()
    };
    assert_eq!(run("cache", "flaky --shrink 0 -- sh -c runner").status.code(), Some(1));
    fs::rename(project.path("cache"), project.path("versions")).unwrap();
    let text = String::from_utf8(run("versions", "replay sim-failures/1").stdout).unwrap();
    assert!(text.contains("not ready") && text.contains("FAILED"), "{text}");
}

fn project() -> Result<Project, samestep_test_support::Missing> {
    let project = Project::new("")?;
    project.write("late", LATE);
    project.write("fail", "echo not ready >&2; exit 1");
    Ok(project)
}

/// A pronounceable word of eight letters.
fn word(seed: u64) -> String {
    let bytes = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    let letters = bytes.iter().zip([&b"bgklmnprstvz"[..], b"aeiou"].into_iter().cycle());
    letters.map(|(byte, all)| char::from(all[usize::from(*byte) % all.len()])).collect()
}

/// Each has its name in its first line.
fn files_below(path: &Path) -> Vec<String> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|it| files_below(&it.unwrap().path())).collect(),
        Err(_) => {
            vec![format!("{}\n{}", path.file_name().unwrap().display(), fs::read_to_string(path).unwrap())]
        }
    }
}
