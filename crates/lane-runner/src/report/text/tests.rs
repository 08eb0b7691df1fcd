//! What reports say.

use std::path::PathBuf;
use std::time::Duration;

use expect_test::{Expect, expect};
use samestep_replay_traits::{Expectation, Seed};

use super::layout_note;
use crate::files::lock::Entry;
use crate::plan::capabilities::Capabilities;
use crate::record::Choice;
use crate::record::{Machine, Part};
use crate::report::{Kept, LaneReport, Setting, Summary};
use crate::verdict::{Locked, Outcome, RunFailure, Skips, Tally, Verdict};

const SEED: Seed = Seed::new(1);

#[track_caller]
fn check(runs: &[(u32, Outcome)], locked: Locked, expected: &Expect) {
    let mut tally = Tally::new(Expectation::Same);
    for (variation, outcome) in runs {
        tally.handle_run(*variation, outcome.clone(), Duration::from_micros(1500));
    }
    let (run_count, run_mean) = (tally.run_count(), tally.run_mean());
    let verdict = tally.judge(SEED, locked, Skips::Refused);
    let paths = vec![PathBuf::from("kept/one"), PathBuf::from("kept/two")];
    let kept = Kept { paths, failure: None };
    let report = LaneReport { name: "a/b".into(), seed: SEED, verdict, run_count, run_mean, kept };
    let setting = Setting {
        command: "cargo xtask determinism".into(),
        lock_path: "determinism.lock".into(),
        parts: vec![part()],
    };
    expected.assert_eq(&report.render(&setting));
}

fn part() -> Part {
    let machine = Machine {
        name: "one".into(),
        system: "linux".into(),
        capabilities: Capabilities::new(2),
        job_count: 2,
    };
    Part {
        machine,
        command: "lanes".into(),
        subject: None,
        coverage: None,
        lock_path: "determinism.lock".into(),
        first: 0,
        end: 100,
        wall_ns: 1_234_000_000,
    }
}

fn wrote(text: &str) -> Outcome {
    Outcome::Transcript(text.to_owned())
}

#[test]
fn passed_lane_is_rendered() {
    check(
        &[(0, wrote("a\n"))],
        Locked::Entry(Entry::of(SEED, "a\n")),
        &expect![[r#"
        passed   a/b  1 runs, 1.5 ms each, 1 lines, digest ea7daf8b8b8e0899adea399fbae36cb2
    "#]],
    );
    check(
        &[(0, wrote("a\n"))],
        Locked::Entry(Entry::of(Seed::new(2), "a\n")),
        &expect![[r#"
        passed   a/b  1 runs, 1.5 ms each, 1 lines, digest ea7daf8b8b8e0899adea399fbae36cb2; NOT compared with the lock file: seed 1 here, 2 there
    "#]],
    );
}

#[test]
fn divergence_is_rendered() {
    let runs = [(0, wrote("a\nb\nc\n")), (1, wrote("a\nb\nc\n")), (2, wrote("a\nx\nc\n"))];
    check(
        &runs,
        Locked::Blessing,
        &expect![[r#"
            FAILED   a/b  two runs wrote different transcripts
              seed 1, 3 runs, 1.5 ms each
              2 runs match iteration 0, 1 match iteration 2, 0 match neither
              the first line that differs is line 2:
              iteration 0
                      1 | a
                >     2 | b
                      3 | c
              iteration 2
                      1 | a
                >     2 | x
                      3 | c
              differences between the processes (iteration 0 / iteration 2)
                time zone (TZ): UTC / AoE12
                locale (LANG, LC_ALL): C / de_DE.UTF-8
                user: ann / root
                umask: 022 / 002
                heap fill (MALLOC_PERTURB_): 0 / 85
                heap before the lane: layout 0 with few holes / layout 2 with few holes
                thread counts (RAYON_NUM_THREADS, ..): 4 / 3
                terminal (COLUMNS, LINES, TERM, NO_COLOR): 80x24 xterm-256color / 200x60 dumb
                extra environment: 0 variables, 0 bytes / 2 variables, 899 bytes
                current directory: cwd/5eaddc20 / cwd/565234b0/99e6edaa/68662666
                home directory (HOME, XDG_*): home0 / home2xx
                temporary directory (TMPDIR): t0 / t2xx
                age added to a command's files: 0 s / 3 s
                order of a command's files: ascending / rotated
                modes of a command's files: as in the original / umask 002
                and between any two processes: hash seeds, addresses, process ids, directory names, wall time
              reproduce: cargo xtask determinism --lane a/b --seed 1 --variation 0 --variation 2
              kept:   kept/one
                      kept/two
        "#]],
    );
}

#[test]
fn lock_mismatch_is_rendered() {
    check(
        &[(0, wrote("a\n"))],
        Locked::Entry(Entry::of(SEED, "b\nc\n")),
        &expect![[r#"
            FAILED   a/b  the transcript is not the one in the lock file
              seed 1, 1 runs, 1.5 ms each
              locked  seed 1, 2 lines, digest ef95ab4c2bc5280afecbb4b8e2314b55
              found   seed 1, 1 lines, digest ea7daf8b8b8e0899adea399fbae36cb2
              All runs agree with each other, so the lane is not flaky. Its behaviour has changed
              since determinism.lock was reviewed.
              if the change is intended: cargo xtask determinism --lane a/b --bless
              kept:   kept/one
                      kept/two
        "#]],
    );
}

#[test]
fn missing_lock_entry_is_rendered() {
    check(
        &[(0, wrote("a\n"))],
        Locked::Absent,
        &expect![[r#"
        FAILED   a/b  the lock file has no line for it
          seed 1, 1 runs, 1.5 ms each
          found   seed 1, 1 lines, digest ea7daf8b8b8e0899adea399fbae36cb2
          to add it to determinism.lock: cargo xtask determinism --lane a/b --bless
          kept:   kept/one
                  kept/two
    "#]],
    );
}

#[test]
fn failed_run_is_rendered() {
    let failure = RunFailure { what: "exited with 101 (a panic)".into(), output_tail: "one\ntwo".into() };
    check(
        &[(3, Outcome::Failed(failure))],
        Locked::Absent,
        &expect![[r#"
            FAILED   a/b  iteration 3 exited with 101 (a panic)
              seed 1, 1 runs, 1.5 ms each
              the last lines of its output:
                | one
                | two
              reproduce: cargo xtask determinism --lane a/b --seed 1 --variation 3
              kept:   kept/one
                      kept/two
        "#]],
    );
}

#[test]
fn skipped_lane_is_rendered() {
    let skip = || Outcome::Skipped { reason: "no ring".into() };
    check(
        &[(0, skip()), (1, skip())],
        Locked::Absent,
        &expect![[r#"
            FAILED   a/b  skipped, but SAMESTEP_REQUIRE=all forbids it: no ring
              seed 1, 2 runs, 1.5 ms each
              kept:   kept/one
                      kept/two
        "#]],
    );
    check(
        &[(0, wrote("a\n")), (1, skip())],
        Locked::Absent,
        &expect![[r#"
            FAILED   a/b  1 runs were skipped (first: iteration 1), others ran (first: iteration 0)
              seed 1, 2 runs, 1.5 ms each
              reason: no ring
              differences between the processes (iteration 0 / iteration 1)
                time zone (TZ): UTC / Asia/Kathmandu
                locale (LANG, LC_ALL): C / en_US.UTF-8
                user: ann / build-user
                umask: 022 / 077
                heap fill (MALLOC_PERTURB_): 0 / 255
                heap before the lane: layout 0 with few holes / layout 1 with few holes for all threads
                CPUs: 2 of 2, from number 0 / 1 of 2, from number 1
                thread counts (RAYON_NUM_THREADS, ..): 4 / 1
                terminal (COLUMNS, LINES, TERM, NO_COLOR): 80x24 xterm-256color / 47x11 vt100 with NO_COLOR
                extra environment: 0 variables, 0 bytes / 1 variables, 529 bytes
                current directory: cwd/5eaddc20 / cwd/b566049/6edbde08
                home directory (HOME, XDG_*): home0 / home1x
                temporary directory (TMPDIR): t0 / t1x
                age added to a command's files: 0 s / 34560007 s
                order of a command's files: ascending / descending
                modes of a command's files: as in the original / umask 027
                and between any two processes: hash seeds, addresses, process ids, directory names, wall time
              reproduce: cargo xtask determinism --lane a/b --seed 1 --variation 0 --variation 1
              kept:   kept/one
                      kept/two
        "#]],
    );
}

#[test]
fn a_summary_demands_a_canary_of_every_check() {
    let mut summary = Summary { passed: 1, ..Summary::default() };
    assert!(!summary.has_passed(Choice::Check));
    assert!(summary.has_passed(Choice::Repeat));
    summary.handle_verdict(&Verdict::Caught { transcript_count: 2 });
    assert!(summary.has_passed(Choice::Check));
    expect![[r#"
        ok: 1 passed, 0 failed, 0 skipped, 1 canaries caught, in 1.2 s
    "#]]
    .assert_eq(&summary.render(Choice::Check, Duration::from_millis(1234)));
    summary.handle_verdict(&Verdict::Skipped { reason: String::new() });
    assert!(summary.has_passed(Choice::Check));
    summary.failed = 1;
    assert!(!summary.has_passed(Choice::Check) && !summary.has_passed(Choice::Repeat));
    let summary = Summary { failed: 1, not_compared: 2, ..Summary::default() };
    expect![[r#"
        NOT OK: 0 passed, 1 failed, 0 skipped, 0 canaries caught, in 1.2 s
        note: 2 lanes were not compared with the lock file
        note: no canary was caught, so the check may miss differences
    "#]]
    .assert_eq(&summary.render(Choice::Repeat, Duration::from_millis(1234)));
}

#[test]
fn layouts_that_do_not_differ_are_noted() {
    assert_eq!(layout_note(Some("2\n"), Some("00000000\n")), None);
    assert_eq!(layout_note(None, None), None);
    assert!(layout_note(Some("0\n"), None).is_some_and(|note| note.contains("randomize_va_space")));
    assert!(layout_note(Some("2\n"), Some("00040000\n")).is_some_and(|note| note.contains("ADDR_NO")));
}
