//! Runs each fuzz target on a few inputs, without coverage. `.ci/fuzz` has the guided search.

use std::fs;
use std::path::Path;
use std::process::Command;

#[test]
fn each_target_passes_a_hundred_inputs() {
    let artifacts = tempfile::tempdir().unwrap();
    for source in fs::read_dir("fuzz_targets").unwrap() {
        let source = source.unwrap().path();
        let target = Path::new(env!("CARGO_BIN_EXE_wal_bytes")).with_file_name(source.file_stem().unwrap());
        let output =
            Command::new(&target).args(["-runs=100", "-seed=1"]).current_dir(&artifacts).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains("Done 100 runs"), "{}:\n{log}", target.display());
    }
}
