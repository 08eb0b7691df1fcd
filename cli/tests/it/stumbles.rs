//! The mistakes of a new user get an answer that names the next step.

use samestep_test_support::require;

use crate::crash::directory;

#[test]
fn a_missing_program_gets_advice_for_its_name() {
    let project = require!(directory());
    for search in ["crash", "flaky"] {
        for (command, advice) in [
            ("no-such-program", "check its name, and PATH"),
            ("'cat data'", "sh -c"),
            ("NAME=value cat data", "env NAME=VALUE"),
        ] {
            project.expect(&format!("{search} -- {command}"), 2, advice);
        }
    }
}

#[test]
fn a_replay_names_the_failures_that_exist() {
    let project = require!(directory());
    let _only_for_other_tests = std::fs::remove_file(project.path("compose.yaml"));
    project.expect("replay sim-failures/1", 2, "no failure is saved here");
    project.expect("crash --without kill,full_disk -- sed -i s/old/new/ data", 1, "sim-failures/1");
    project.expect("replay 1", 2, "samestep replay sim-failures/1");
    project.expect("replay sim-failures/9", 2, "the only saved failure is sim-failures/1");
    project.expect("crash -- cat data", 3, "INCONCLUSIVE");
    project.expect("replay sim-failures/9", 2, "the only saved failure is sim-failures/1");
    project.expect("crash --without power_cut,full_disk -- sed -i s/old/new/ data", 0, "removed 1 failure");
    project.expect("replay sim-failures/1", 2, "no failure is saved here");
}
