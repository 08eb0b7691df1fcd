//! Replays of failures that `samestep crash` has saved, also in earlier releases.

use std::fs;

use samestep_test_support::{c, require};

use crate::project::Project;

/// Each has calls that shift the numbers in its replay line: they set a time, or write into a hole.
#[test]
fn a_saved_failure_of_each_fault_replays_the_same_crash() {
    let project = require!(Project::new(""));
    project.write("data", &"o".repeat(40 * 4096));
    project.write("torn", &("n".repeat(10 * 4096) + &"o".repeat(4096) + &"n".repeat(29 * 4096)));
    project.write("old/README", "");
    c::compile(&project.path(""), "save", include_str!("../save.c"), &[]);
    // The headline, the fault, and the lost and kept ranges.
    let facts = |story: &str| -> Vec<String> {
        let is_fact = |line: &&str| {
            !line.starts_with(' ') || ["fault:", "lost:", "kept:"].iter().any(|it| line.contains(it))
        };
        story.lines().filter(is_fact).map(str::to_owned).collect()
    };
    for name in
        ["kill", "power-cut", "far-power-cut", "full-disk", "full-disk-before-a-hole", "version-2", "posix"]
    {
        let golden = |file| fs::read_to_string(format!("tests/golden/crash/{name}/{file}")).unwrap();
        project.write("sim-failures/1/project.json", &golden("project.json"));
        let output = project.command("replay sim-failures/1").output().unwrap();
        let [story, warnings] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(1), "{name}: {warnings}{story}");
        let story = story.strip_suffix("FAILED: the replayed crash\n").expect(&story);
        assert_eq!(facts(story), facts(&golden("report.txt")), "{name}");
        if name == "full-disk-before-a-hole" {
            assert!(warnings.contains("may differ from the saved one"), "{warnings}");
        } else {
            assert_eq!(warnings, "", "{name}");
        }
    }
}

#[test]
fn another_name_of_a_temporary_file_is_the_same_crash() {
    let project = require!(Project::new(""));
    project.write("data", "old\n");
    project.script("save", "echo new >next$SUFFIX; mv next$SUFFIX data");
    project.expect("crash ./save", 1, "data has 4 bytes of zeros");
    let output = project.command("replay sim-failures/1").env("SUFFIX", "x").output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(1), Vec::new()));
}

#[test]
fn a_saved_command_of_format_3_gets_each_variable_that_was_cut_out() {
    let project = require!(Project::copy_of("tests/golden/crash/version-3"));
    project.write("data", "old\n");
    project.write("sim-failures/1/project.json", &project.read("project.json"));
    project.expect("replay sim-failures/1", 2, "LOGIN_TOKEN as in the search");
    let mut replay = project.command("replay sim-failures/1");
    let output =
        replay.env("LOGIN_TOKEN", "tulip-harbour").env("GITHUB_EVENT_NAME", "pull_request").output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(1), Vec::new()));
}
