//! The facts that the terminal and each format of a report have, and those that they leave out.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn only_logs_have_the_values_of_variables() {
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
    assert!(!text.contains("tulip") && project.read("sim-failures/1/c.log").contains("tulip"), "{text}");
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

const FORMATS: [&str; 4] = ["r.json", "r.xml", "r.md", "r.html"];
