//! Planted bugs, each caught by a check, and a control lane that passes.

use std::fs;

use samestep_test_support::size;

use crate::command::Workspace;

/// The check must catch `lane` and show the first difference on both sides. Eight iterations have every time zone and
/// heap fill.
#[track_caller]
fn check_caught(lane: &str, marked: &str, cause: &str) {
    check_caught_in(size(8, 100), lane, marked, cause);
}

#[track_caller]
fn check_caught_in(iterations: u32, lane: &str, marked: &str, cause: &str) {
    let workspace = Workspace::new();
    let ran = workspace.run(&format!("--lane {lane} --iterations {iterations}"));
    ran.check(
        1,
        &[
            &format!("FAILED   {lane}  two runs wrote different transcripts\n"),
            &format!("seed 1, {iterations} runs"),
            "the first line that differs is line 2:\n  iteration 0\n          1 | begin\n    >     2 | ",
            &format!("cause: differs with {cause}"),
            &format!("reproduce: lanes --lane {lane} --seed 1 --variation 0 --variation "),
            "NOT OK: 0 passed, 1 failed, 0 skipped, 1 canaries caught",
        ],
    );
    let lines: Vec<&str> = ran.stdout.lines().filter(|line| line.starts_with("    >     2 | ")).collect();
    assert!(lines.len() == 2 && lines[0] != lines[1], "{ran}");
    assert!(lines.iter().all(|line| line.contains(marked)), "{ran}");
    check_kept(&workspace, lane, &lines);

    // The printed command reproduces the failure.
    let command = ran.stdout.lines().find_map(|line| line.trim().strip_prefix("reproduce: lanes ")).unwrap();
    workspace.run(command).check(1, &["two runs wrote different transcripts", "seed 1, 2 runs"]);

    // So do the two commands of the diagnosis.
    let commands = ran.stdout.lines().filter_map(|line| line.strip_prefix("    lanes "));
    let shown: Vec<String> = commands.map(|line| workspace.run(line).stdout).collect();
    assert!(shown.len() == 2 && shown[0] != shown[1], "{ran}");
}

/// Both transcripts are kept whole: the marked lines are their second lines.
#[track_caller]
fn check_kept(workspace: &Workspace, lane: &str, marked: &[&str]) {
    let dir = workspace.path().join("target/determinism").join(lane);
    let mut kept: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    kept.sort();
    assert_eq!(kept.len(), 2, "{kept:?}");
    for (path, marked) in kept.iter().zip(marked) {
        let text = fs::read_to_string(path).unwrap();
        assert!(marked.ends_with(text.lines().nth(1).unwrap()), "{text} {marked}");
    }
}

#[test]
fn hash_map_order_is_caught() {
    let cause = if FINDS_SOURCES { "the seed of a hash map\n    source: " } else { "nothing varied" };
    check_caught("planted/hash-order", "keys|are=", cause);
}

#[test]
fn address_order_is_caught() {
    check_caught("planted/address-order", "nodes|numbers=", "the heap layout (the order of addresses)\n");
}

#[test]
#[cfg(target_env = "gnu")]
fn address_order_on_another_thread_is_caught() {
    check_caught("planted/address-order-in-thread", "nodes|numbers=", "the heap layout");
}

/// Iteration 15 is the first one with enough holes.
#[test]
#[cfg(target_env = "gnu")]
fn address_order_after_many_blocks_is_caught() {
    check_caught_in(16, "planted/address-order-late", "nodes|numbers=", "the heap layout");
}

#[test]
fn local_time_is_caught() {
    check_caught("planted/local-time", "created|at=2001-09-", "the time zone\n");
}

/// The cause depends on the allocator: glibc leaves a random address in a small block.
#[test]
fn uninitialised_padding_is_caught() {
    check_caught("planted/uninitialised-padding", "record|bytes=[07, ", "");
}

#[test]
#[cfg(target_env = "gnu")]
fn uninitialised_buffer_is_caught() {
    check_caught("planted/uninitialised-buffer", "buffer|byte=", "the heap fill (uninitialized memory)\n");
}

/// The runner chooses among the CPUs only on Linux.
#[test]
#[cfg(target_os = "linux")]
fn thread_count_is_caught() {
    use samestep_test_support::{Capability, skip};

    #[expect(clippy::disallowed_methods, reason = "whether the bug can show depends on the machine")]
    let cpu_count = std::thread::available_parallelism().unwrap().get();
    if cpu_count == 1 {
        return skip(&Capability::Cpus.missing("this process may use only one"));
    }
    // With a quota of CPU time, only the runs with the fewest CPUs differ. Each iteration has one CPU less.
    let iterations = rustix::thread::sched_getaffinity(None).unwrap().count();
    check_caught_in(iterations, "planted/thread-count", "part|sum=", "the number of CPUs\n");
}

/// The last run of a lane starts at least a second after the first, so the seconds differ.
#[test]
fn wall_time_in_seconds_is_caught() {
    let cause =
        if FINDS_SOURCES { "cause: differs with a clock\n" } else { "cause: differs with nothing varied" };
    let ran = Workspace::new().run("--lane planted/wall-clock --iterations 2");
    ran.check(1, &["two runs wrote different transcripts", "stamp|seconds=", cause]);
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
fn a_read_that_only_the_second_iteration_makes_is_named() {
    let sources = ["COLUMNS", "TERM"].map(|name| format!("source: the environment variable {name}, "));
    Workspace::new().run("--lane planted/two-variables --iterations 2").check(1, &[&sources[0], &sources[1]]);
}

#[test]
fn control_lane_passes() {
    let workspace = Workspace::new();
    workspace
        .run("--lane control/holds --bless --iterations 2")
        .check(0, &["passed   control/holds", "wrote "]);
    workspace.run("--lane control/holds").check(
        0,
        &[
            "passed   control/holds  100 runs",
            "4 lines, digest c255e885e6d9b6ff80353e911db754c6\n",
            "ok: 1 passed, 0 failed, 0 skipped, 1 canaries caught",
        ],
    );
}

/// A race and a use after free do not change the transcript. `tests/sanitized.rs` finds them.
#[test]
fn memory_bugs_pass_without_a_sanitizer() {
    let workspace = Workspace::new();
    let line = "--lane planted/race --lane planted/use-after-free";
    workspace.run(&format!("{line} --iterations 2 --bless")).check(0, &[]);
    let iterations = size(4, 100);
    let passed = ["race", "use-after-free"].map(|lane| format!("passed   planted/{lane}  {iterations} runs"));
    workspace.run(&format!("{line} --iterations {iterations}")).check(0, &[&passed[0], &passed[1]]);
}

const FINDS_SOURCES: bool = cfg!(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"));
