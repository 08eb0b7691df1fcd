//! The program as users run it.

use std::process::Command;

#[test]
fn three_leaders_are_killed_on_tokio() {
    check("tokio");
}

#[test]
#[cfg(target_os = "linux")]
fn three_leaders_are_killed_on_uring() {
    samestep_test_support::require!(samestep_test_support::kernel::io_uring());
    check("uring");
}

#[test]
#[cfg(target_os = "linux")]
fn three_leaders_are_killed_on_the_threads_of_uring_rt() {
    check("uring-threads");
}

/// The program kills three leaders and reports that no event was lost or duplicated.
fn check(runtime: &str) {
    let scratch = tempfile::tempdir().expect("there is a temporary directory");
    let output = Command::new(env!("CARGO_BIN_EXE_replicated-outbox"))
        .args(["--kills", "3", "--runtime", runtime, "--dir"])
        .arg(scratch.path())
        .output()
        .expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains(&format!("three nodes on {runtime} at")), "{text}");
    assert!(text.contains("0 lost, 0 doubled"), "{text}");
    assert_eq!(text.lines().filter(|line| line.starts_with("kill ")).count(), 3, "{text}");
}
