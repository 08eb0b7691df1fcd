//! Lasting faults and old disks, with the kinds of calls from a history.

use std::process::Command;

use samestep_test_support::{Capability, Missing, is_long, require};

use crate::project::Project;

fn mirrors(mode: &str, faults: &str) -> Result<Project, Missing> {
    let python = Command::new("python3").arg("-V").output();
    python.map_err(|error| Capability::Server.missing(format!("python3: {error}")))?;
    let project = Project::new(&format!(
        "
x-all: &all {{volumes: [./mirror.py:/mirror.py:ro, /data], env_file: mode.env}}
services:
  db1: {{<<: *all, command: python3 -S /mirror.py server db2}}
  db2: {{<<: *all, command: python3 -S /mirror.py server}}
  client: {{<<: *all, command: python3 -S /mirror.py client}}
x-samestep: {{clients: [client], checker: set, duration: 12s, short_runs: false, faults: {faults}}}
"
    ))?;
    project.write("mirror.py", include_str!("../mirror.py"));
    project.write("mode.env", &format!("MODE={mode}"));
    Ok(project)
}

#[test]
fn a_primary_that_waits_for_a_hung_disk_fails() {
    let project = require!(mirrors("waits", "{without: [network]}"));
    let cause = "\"add\" starves beside a server whose disk hangs, and works once that server is killed";
    project.expect("test --fail-fast --shrink 0", 1, cause);
    project.expect("replay sim-failures/1", 1, "the control kills db2");
    if is_long() {
        project.write("mode.env", "MODE=fixed");
        project.expect("replay sim-failures/1", 0, "PASSED");
    }
}

#[test]
fn a_needed_primary_fails_only_with_the_declaration() {
    const FEW: &str = "without: [network, disk]";
    let report =
        require!(mirrors("fixed", &format!("{{{FEW}}}"))).expect("test --runs 12", 0, "progress: in ");
    assert!(report.contains("\"add\" stops while db1 is paused"), "{report}");
    let project = require!(mirrors("fixed", &format!("{{{FEW}, survives: 1}}")));
    project.expect(
        "test --runs 12 --fail-fast --shrink 0",
        1,
        "although the test declares that it survives one",
    );
    require!(mirrors("fixed", "{survives: 2}")).expect("test", 2, "no cluster has more servers than that");
}

#[test]
fn an_old_disk_loses_confirmed_writes() {
    let project = require!(mirrors("fixed", "{preset: none, with: [old_disk]}"));
    project.expect("test --runs 8 --fail-fast --shrink 0", 1, "the files of db1 are replaced with that copy");
}
