//! The facts that the terminal and each format of a report have, and those that they leave out.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn no_result_has_the_values_of_variables() {
    let compose = "services:
  b: {command: sleep 1}
  c: {command: sh -c 'echo $MODE $URL $$S3_KEY failed; exit 1', env_file: c.env}
x-samestep:\n  clients: [b, c]\n  faults: none\n  vary: {MODE: [a-very-long-mode-1, a-very-long-mode-2]}\n";
    let project = require!(Project::new(compose));
    project.write(".env", "URL=pg://app:tulip@db");
    project.write("c.env", "S3_KEY=a-tulip-harbour");
    let command =
        format!("test -v --runs 1 --shrink 0 {}", FORMATS.map(|it| format!("--report {it}")).join(" "));
    let text = project.expect(&command, 1, "a-very-long-mode-1 ${URL} ${S3_KEY} failed");
    assert!(
        !text.contains("tulip") && project.read("sim-failures/1/c.log").contains("${URL} ${S3_KEY}"),
        "{text}"
    );
    assert!(project.read("sim-failures/.gitignore").ends_with("\n*\n"));
    let others = ["sim-regressions/compose.txt", "sim-failures/1/report.txt", "sim-failures/1/report.json"];
    for name in FORMATS.iter().chain(&others) {
        assert!(!project.read(name).contains("tulip"), "{name}");
    }
    let proposed = &text[text.find("  known:").unwrap()..];
    for entry in [proposed, "  known: ['= c exited with code 1: ** $URL a-tulip-harbour failed']"] {
        project.write("compose.yaml", &format!("{compose}{entry}"));
        project.expect(&command, 0, "PASSED");
        assert!(FORMATS.iter().all(|name| !project.read(name).contains("tulip")), "{entry}");
    }
}

#[test]
fn each_format_of_a_search_and_of_its_merge_names_what_was_not_checked() {
    let project = require!(Project::new(
        "services:
  b: {command: sleep $SIZE}
  c: {command: sh -c 'echo the cache is cold; exit 1'}
x-samestep: {clients: [b, c], faults: none, known: [cache], vary: {SIZE: [1, 2, 3]}}"
    ));
    for command in ["test --runs 1 --report r.json", "merge r.json"] {
        let terminal =
            project.expect(&format!("{command} --report r.xml --report r.md --report r.html"), 0, "");
        for text in FORMATS[1..].iter().map(|name| project.read(name)).chain([terminal]) {
            assert!(
                text.contains("not checked: the exit code of c") && text.contains("not tried: SIZE="),
                "{text}"
            );
        }
    }
}

#[test]
fn a_failure_prints_its_story_and_leaves_the_rest_to_verbose() {
    let project = require!(Project::new(
        "services:
  db: {command: sh -ec 'mkdir /once; sync; exec sleep infinity', init: true}
  c: {command: sleep 3}
x-samestep: {clients: [c], duration: 3s}"
    ));
    let brief = project.expect("test --fail-fast --report r.md", 1, "samestep replay sim-failures/1");
    assert!(brief.contains("db boots again") && project.read("r.md").contains("db boots again"), "{brief}");
    assert!(brief.lines().count() <= 20, "{brief}");
    assert!(
        project.read("sim-failures/1/report.txt").contains("entry for `x-samestep.known`: \"= db exited")
    );
    let verbose = project.expect("test --fail-fast --verbose", 1, "the workload begins");
    for part in ["each kind of fault", "  known:"] {
        assert!(verbose.contains(part) && !brief.contains(part), "{part}");
    }
}

const FORMATS: [&str; 4] = ["r.json", "r.xml", "r.md", "r.html"];
