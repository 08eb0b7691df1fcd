//! Finds planted bugs that a hundred runs do not show, with the sanitizers. Building the standard
//! library for a sanitizer takes longer than all other tests, so this target runs only if it is named.
#![cfg(target_env = "gnu")]

use std::path::Path;
use std::process::Command;

use samestep_test_support::{Capability, skip};

/// The fixture builds itself with the sanitizer, and the sanitizer reports the bug in the lane's own code.
#[track_caller]
fn check_found(flag: &str, lane: &str, finding: &str) {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO"))
        .args(["run", "--quiet", "--example", "lane-runner-fixture", "--"])
        .args([flag, "--lane", lane, "--iterations", "2", "--bless", "--lock"])
        .arg(dir.path().join("lock"))
        .arg("--keep")
        .arg(dir.path())
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env("CARGO_TARGET_DIR", target)
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let text = said.concat();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("caught   a planted bug  "), "{text}");
    assert!(text.contains(&format!("FAILED   {lane}  iteration ")), "{text}");
    let is_it = |line: &str| line.contains(finding) && line.contains("tests/fixture/memory/bugs.rs");
    assert!(text.lines().any(is_it), "{text}");
}

#[test]
fn race_is_caught() {
    let sysroot = Command::new("rustc").args(["--print", "sysroot"]).output().unwrap().stdout;
    let sysroot = Path::new(str::from_utf8(&sysroot).unwrap().trim());
    if !sysroot.join("lib/rustlib/src/rust/library/Cargo.lock").is_file() {
        return skip(&Capability::Nightly.missing("the component rust-src is not installed"));
    }
    check_found("--race", "planted/race", "SUMMARY: ThreadSanitizer: data race");
}

#[test]
fn use_after_free_is_caught() {
    check_found("--asan", "planted/use-after-free", "SUMMARY: AddressSanitizer: heap-use-after-free");
}
