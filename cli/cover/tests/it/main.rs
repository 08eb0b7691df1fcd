//! Builds a project with the command, and judges the reports of its searches.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

mod generator;
mod project;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_test_support::{Capability, Missing, require};
use serde_json::Value;

use generator::native_log;
use project::{SMALL, built, output, run, search};

#[test]
fn a_kill_inside_any_call_leaves_the_counts_of_a_native_run() {
    require!(guest_support());
    let mut logs = Vec::new();
    for call in 1.. {
        let (log, has_ended) = native_log(generated(), call);
        logs.push(log);
        if has_ended {
            break;
        }
    }
    let reached = logs.last().unwrap().len();
    assert!(
        logs.len() > 30 && reached + 10 < SMALL.branches.len(),
        "the program must have calls and dead branches"
    );
    for way in ["function", "executable"] {
        let text = search(&output("kills"), &["kills", way, &logs.len().to_string()]);
        let lcovs: Vec<&str> = text.split_terminator("=====\n").collect();
        assert_eq!(lcovs.len(), logs.len());
        for (call, (lcov, log)) in (1..).zip(lcovs.into_iter().zip(&logs)) {
            assert_counts(lcov, log, 1, &format!("{way}, call {call}"));
        }
    }
}

#[test]
fn parallel_runs_of_tasks_have_their_own_counts() {
    assert_counts(&search(&output("tasks"), &["tasks"]), &native_log(generated(), 0).0, 8, "tasks");
}

#[test]
fn a_pass_names_the_recovery_that_never_ran() {
    require!(guest_support());
    for way in ["tasks", "function", "executable"] {
        let directory = output("pass");
        let text = search(&directory, &["store", way, "calm"]);
        assert!(
            text.contains("0 of 48 runs failed")
                && text.contains("the last 47 of 48 runs reached no new code"),
            "{text}"
        );
        let [summary] = &files(&directory, "coverage.json")[..] else { panic!("{text}") };
        let mut merge = Command::new(env!("CARGO_BIN_EXE_samestep-cover"));
        merge.arg("merge").arg(directory.join("sum.lcov")).args([summary, summary]);
        let merged = run(merge);
        assert_eq!(merged.lines().next(), text.lines().find(|line| line.starts_with("coverage: ")));
        let lcov = fs::read_to_string(directory.join("sum.lcov")).unwrap();
        let counts = line_counts(&lcov, "src/store.rs");
        assert_eq!([17, 18, 19, 21, 25, 33].map(|line| counts[&line]), [96, 0, 0, 96, 0, 0], "{way}");
        assert!(
            lcov.contains("FNDA:96,open\n")
                && lcov.contains("FNDA:0,recover\n")
                && lcov.contains("FNDA:0,unused\n")
        );
    }
}

#[test]
fn a_failure_names_the_recovery_and_neither_the_check_nor_the_unwinding() {
    require!(guest_support());
    for way in ["tasks", "function", "executable"] {
        let directory = output("failure");
        let text = search(&directory, &["store", way, "faults"]);
        let (_, ranking) = text.split_once("code that is correlated with this failure:\n").expect(&text);
        let line = ranking
            .lines()
            .find(|line| line.starts_with("    recover at src/store.rs:24: ran in "))
            .expect(&text);
        assert!(line.contains(" failing runs, 0 of "), "{text}");
        let report = &files(&directory, "report.json")[0];
        let json: Value = serde_json::from_slice(&fs::read(report).unwrap()).unwrap();
        let functions = json["correlated"]["functions"].as_array().unwrap();
        assert!(functions.iter().any(|it| it["is_significant"] == false), "{json}");
        assert!(
            !functions
                .iter()
                .any(|it| it["function"] == "check_of_the_client" || it["function"] == "Guard::drop")
        );
        let page = fs::read_to_string(report.with_file_name("timeline.html")).unwrap();
        assert!(page.contains("<li>recover at src/store.rs:24") && page.contains("(not significant)</li>"));
    }
}

#[test]
fn counters_hide_no_spin_loop() {
    require!(guest_support());
    search(&output("spins"), &["spins"]);
}

#[test]
fn the_profiles_of_llvm_equal_those_of_a_native_run() {
    require!(guest_support());
    let large = built("large");
    // The program ends by itself, or is killed inside a call. A native run exits there, through a function of its own.
    for (last_call, expected) in [("0", 0), ("500", 2)] {
        let profile = |binary: &str, arguments: &[&str], name: &str| {
            let (directory, mut command) = (output("llvm"), Command::new(built(binary)));
            command
                .args(arguments)
                .env("LAST_CALL", last_call)
                .env("LLVM_PROFILE_FILE", directory.join("%m.profraw"));
            command.envs((arguments == ["native"]).then_some(("IS_NATIVE", "1"))).output().unwrap();
            let paths = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
            let paths: Vec<_> = paths.filter(|path| name.is_empty() || path.ends_with(name)).collect();
            assert_eq!(paths.len(), 1, "{arguments:?} must write one profile");
            let mut bytes = fs::read(&paths[0]).unwrap();
            // These fields of the header are addresses.
            bytes[112..128].fill(0);
            bytes
        };
        let pairs = [
            (profile("llvm", &["native"], ""), profile("llvm", &["function"], "")),
            (
                profile("large", &["native"], ""),
                profile("llvm", &["executable", large.to_str().unwrap()], "large.profraw"),
            ),
        ];
        for (native, simulated) in pairs {
            assert!(native.len() == simulated.len() && native.len() > 4 * 4096);
            let differences = native.chunks(8).zip(simulated.chunks(8)).filter(|(one, other)| one != other);
            assert_eq!(differences.count(), expected, "with the last call {last_call}");
        }
    }
}

fn assert_counts(lcov: &str, log: &BTreeMap<usize, u64>, runs: u64, case: &str) {
    let counts = line_counts(lcov, "src/generated.rs");
    for (first, others) in &SMALL.branches {
        let expected = runs * log.get(first).unwrap_or(&0);
        assert_eq!(counts.get(first), Some(&expected), "{case}: line {first}");
        for line in others.iter().filter(|_| expected == 0) {
            assert_eq!(counts.get(line).unwrap_or(&0), &0, "{case}: line {line} has never run");
        }
    }
}

fn line_counts(lcov: &str, file: &str) -> BTreeMap<usize, u64> {
    let (_, record) = lcov.split_once(&format!("SF:{file}\n")).expect(lcov);
    let lines = record.lines().take_while(|line| *line != "end_of_record");
    let counts = lines.filter_map(|line| line.strip_prefix("DA:")?.split_once(','));
    counts.map(|(line, count)| (line.parse().unwrap(), count.parse().unwrap())).collect()
}

/// The files with this name below a directory.
fn files(directory: &Path, name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.ends_with(name) { vec![path] } else { files(&path, name) }).collect()
}

fn generated() -> Command {
    let mut command = Command::new(built("fixture"));
    command.arg("generated");
    command
}

fn guest_support() -> Result<(), Missing> {
    let output = Command::new(built("fixture")).arg("support").output().unwrap();
    let reason = String::from_utf8_lossy(&output.stdout);
    if reason.is_empty() { Ok(()) } else { Err(Capability::Guest.missing(reason)) }
}
