//! Small programs, each with a race or without one.

use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_sim::{Chaos, Check, CheckReport, FaultFamily};
use samestep_test_support::{Missing, require, size};

use crate::{assert_reports, client, search};

/// Compiles a file of `files` into a directory of the calling test.
fn compile(name: &str, flag: &str) -> Result<PathBuf, Missing> {
    programs_support::guest_support()?;
    let test = std::thread::current().name().unwrap().replace("::", "-");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(test + flag);
    std::fs::create_dir_all(&directory).unwrap();
    let path = directory.join(name);
    let status = Command::new("cc")
        .args([&format!("files/{name}.c"), flag, "-g", "-pthread", "-o"])
        .arg(&path)
        .status();
    assert!(status.unwrap().success());
    Ok(path)
}

fn runs(count: usize) -> Check {
    search().ignore_environment().seeds(count)
}

fn report(check: &Check, path: &Path, way: &'static str) -> CheckReport {
    check.report(client(path, way, Chaos::swarm()))
}

#[track_caller]
fn assert_passes_with_stalls(report: &CheckReport) {
    assert!(report.is_ok() && report.acted(FaultFamily::Pause) > 0, "{}", report.text());
}

#[test]
fn a_lost_update_shrinks_to_one_stall_with_its_function_and_line() {
    for flag in ["-O0", "-O2", "-static"] {
        let path = require!(compile("threads", flag));
        for way in ["two_sections", "two_atomics", "one_instruction", "static_buffer"] {
            let found = report(&runs(256), &path, way);
            assert_reports(&found, &["a sale is lost", &format!("in {way} at ./files/threads.c:")]);
            let (replay, _) = found.replays().next().unwrap();
            assert_eq!(replay.matches("code.").count(), 1, "{replay}");
        }
    }
}

#[test]
fn a_saved_find_fails_without_a_search() {
    let path = require!(compile("threads", "-O2"));
    for shrink_runs_max in [0, 200] {
        let saved = path.with_extension("txt");
        std::fs::write(&saved, "").unwrap();
        for count in [256, 1] {
            let check = runs(count).regressions(&saved).shrink_runs_max(shrink_runs_max);
            assert_reports(&report(&check, &path, "two_sections"), &["a sale is lost"]);
        }
    }
}

#[test]
fn correct_programs_pass_and_repeat() {
    let path = require!(compile("threads", "-O2"));
    for way in ["locked", "atomic", "makes_code"] {
        assert_passes_with_stalls(&report(&runs(96).check_every(1), &path, way));
    }
}

#[test]
fn a_thread_that_counts_while_it_waits_for_a_stalled_one_is_no_failure() {
    let path = require!(compile("threads", "-O2"));
    let report = report(&runs(40).check_every(0), &path, "counting_spin_lock");
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn a_pass_says_how_far_races_were_searched() {
    let path = require!(compile("threads", "-O2"));
    for (count, line) in [(32, "not tried: races inside executables"), (64, "threads were stopped at")] {
        let report = report(&runs(count), &path, "locked");
        assert!(report.text().contains(line), "{}", report.text());
    }
}

#[test]
fn a_pass_names_a_file_without_unwind_information() {
    for (flag, has_warning) in [("-fno-asynchronous-unwind-tables", true), ("-O0", false)] {
        let report = report(&runs(33), &require!(compile("threads", flag)), "locked");
        assert_eq!(report.text().contains("has no unwind information"), has_warning, "{}", report.text());
    }
}

#[test]
fn the_search_is_the_same_on_any_number_of_cores() {
    let path = require!(compile("threads", "-O2"));
    let [one, several] = [1, 3].map(|jobs| report(&runs(96).jobs(jobs), &path, "locked"));
    assert_passes_with_stalls(&one);
    assert_eq!(one.hashes(), several.hashes());
}

#[test]
fn a_program_that_sees_breakpoints_passes_with_a_warning() {
    let path = require!(compile("threads", "-O0"));
    for (way, sees_them) in
        [("reads_its_code", true), ("rarely_reads_its_code", true), ("unprotects_its_code", false)]
    {
        let report = report(&runs(64), &path, way);
        let has_warning = report.text().contains("races inside executables are not searched");
        assert!(report.is_ok() && has_warning == sees_them, "{way}: {}", report.text());
    }
}

#[test]
fn no_thread_stalls_without_pauses_or_after_the_chaos() {
    let path = require!(compile("threads", "-O2"));
    for chaos in [Chaos::none(), Chaos::swarm().without(FaultFamily::Pause)] {
        let report = runs(96).report(client(&path, "two_sections", chaos));
        assert!(report.is_ok() && report.acted(FaultFamily::Pause) == 0, "{}", report.text());
    }
    for (seconds, is_ok) in [(1, true), (30, false)] {
        let chaos = Chaos::swarm().for_secs(seconds);
        let report = runs(96).shrink_runs_max(0).report(client(&path, "late", chaos));
        assert_eq!(report.is_ok(), is_ok, "{}", report.text());
    }
}

#[test]
fn a_child_is_killed_between_two_stores_only_on_request() {
    let path = require!(compile("worker", "-O0"));
    assert_passes_with_stalls(&report(&runs(96), &path, ""));
    let report = runs(256).report(client(&path, "", Chaos::none().with_process_kills()));
    assert_reports(&report, &["an item is lost", "is killed in move_all at ./files/worker.c:14"]);
}

#[test]
fn races_of_a_stripped_go_server_are_found() {
    // Each has another layout of the table of functions.
    let builds = ["go-tickets", "go-tickets-1.15", "go-tickets-1.17"];
    for build in &builds[..size(1, builds.len())] {
        assert_finds_go_races(&require!(programs_servers::find(build)));
    }
}

fn assert_finds_go_races(path: &Path) {
    for (way, location) in [
        ("unlocked", "tickets.go:27"),
        ("collect", "in main.collect"),
        ("twoSections", "in main.twoSections"),
    ] {
        let found = report(&runs(256), path, way);
        println!("{}", found.text());
        assert_reports(&found, &["a sale is lost", location]);
    }
    assert_passes_with_stalls(&report(&runs(128).check_every(4), path, "locked"));
}
