//! The first programs of three READMEs are those in `src/`, and they work at every start.

use std::process::Command;

use samestep_test_support::{Capability, require};

/// Compares the first program of `readme` with `program`, which may begin with a comment of its own.
fn assert_shown(readme: &str, program: &str) {
    let code = readme.split("```rust").nth(1).and_then(|rest| rest.split_once('\n')).unwrap().1;
    let shown = code.split("```").next().unwrap();
    assert!(
        program.ends_with(shown),
        "the first program of the README differs from the one in src/:\n{shown}"
    );
}

/// Starts `program` once for each expected output, always in the same directory.
fn assert_prints(program: &str, outputs: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    for expected in outputs {
        let output = Command::new(program).current_dir(dir.path()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), *expected, "{output:?}");
    }
}

#[test]
fn the_readmes_show_these_programs() {
    assert_shown(include_str!("../../../README.md"), include_str!("../src/main.rs"));
    assert_shown(include_str!("../../../crates/lmdb-log/README.md"), include_str!("../src/bin/sums.rs"));
    assert_shown(
        include_str!("../../../crates/lmdb-replay/README.md"),
        include_str!("../src/bin/count_bytes.rs"),
    );
}

#[test]
fn each_start_passes_all_seeds() {
    require!(samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error)));
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let output = Command::new(env!("CARGO_BIN_EXE_quickstart")).current_dir(dir.path()).output().unwrap();
        let report = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && report.contains("64 seeds passed"), "{report}");
    }
}

#[test]
fn each_start_replays_the_whole_log() {
    let sums = ["the sum after event 2 is 42\n", "the sum after event 4 is 84\n"];
    assert_prints(env!("CARGO_BIN_EXE_sums"), &sums);
    assert_prints(env!("CARGO_BIN_EXE_count_bytes"), &["after event 2 the sum is 15\n"; 2]);
}
