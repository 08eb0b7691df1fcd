//! The first programs of the guide and of two READMEs are those in `src/`, and they work at every start.

use std::process::Command;

use samestep_lmdb_replay::WriteOptions;
use samestep_lmdb_replay::vere::maintain::{Appender, EpochFormat, PierSpec, create_pier};
use samestep_lmdb_replay::vere::{DiskVersion, Identity, StoredEvent};
use samestep_noun::{Atom, Noun};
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
    assert_shown(include_str!("../../../docs/guide/src/first-rust-test.md"), include_str!("../src/main.rs"));
    assert_shown(include_str!("../../../crates/lmdb-log/README.md"), include_str!("../src/bin/sums.rs"));
    assert_shown(
        include_str!("../../../crates/lmdb-replay/README.md"),
        include_str!("../src/bin/print_jobs.rs"),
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
}

#[test]
fn each_start_prints_the_jobs_of_a_pier() {
    let dir = tempfile::tempdir().unwrap();
    let spec = PierSpec {
        identity: Identity { who: 0, is_fake: true, life: 1 },
        disk: DiskVersion::Epochs,
        format: EpochFormat::Image,
        runtime: "4.0".to_owned(),
        write: WriteOptions::default().map_bytes(1 << 20),
    };
    let pier = create_pier(dir.path(), &spec).unwrap();
    let boot = Noun::from((1, 0, 0, 42)).jam();
    let now = Noun::from(Atom::from_u128(0x8000_000d_3400_0000 << 64));
    let job = Noun::from((now, Noun::list(["d", "term"]), "belt", 0)).jam();
    let events = [StoredEvent { mug: 0, jam: &boot }, StoredEvent { mug: 7, jam: &job }];
    Appender::open(&pier, spec.write).unwrap().append(&events).unwrap();
    drop(pier);
    for _ in 0..2 {
        let output = Command::new(env!("CARGO_BIN_EXE_print_jobs")).arg(dir.path()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "2 /d/term belt\n", "{output:?}");
    }
}
