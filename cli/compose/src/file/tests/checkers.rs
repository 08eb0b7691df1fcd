//! `x-samestep.checker` and `x-samestep.checkers`.

use samestep_workloads::Checker;

use super::{assert_refused, file, load, with_keys};
use crate::file::Checkers;

/// The settings begin in line 2.
fn with_settings(settings: &str) -> String {
    format!("x-samestep:\n  {}\n{}", settings.replace('\n', "\n  "), with_keys(""))
}

fn checker(name: &str, options: &[&str]) -> Checker {
    options
        .iter()
        .fold(name.parse().unwrap(), |checker: Checker, option| checker.with_option(option).unwrap())
}

#[test]
fn a_checker_has_a_short_and_a_long_form() {
    let cases: [(&str, &str, Checker); 4] = [
        ("bank=100", "bank=100", checker("bank=100", &[])),
        ("{type: set, allow_stale_reads: false, x-note: a}", "set", checker("set", &[])),
        (
            "{type: log, allow_stale_reads: true, allow_duplicates: true}",
            "log with allow_duplicates and allow_stale_reads",
            checker("log", &["allow_stale_reads", "allow_duplicates"]),
        ),
        (
            "{type: snapshot, allow_stale_reads: yes}",
            "snapshot with allow_stale_reads",
            checker("snapshot", &["allow_stale_reads"]),
        ),
    ];
    for (text, description, checker) in cases {
        let settings = file(&with_settings(&format!("checker: {text}"))).unwrap().settings;
        assert_eq!(settings.checker, Some((description.to_owned(), Checkers::Whole(checker))));
    }
}

#[test]
fn a_later_file_changes_single_parts() {
    let first = with_settings("checkers: {jobs: queue, locks: leases, users: sessions}");
    let second =
        "x-samestep:\n  checkers: {jobs: {type: queue, forbid_duplicates: true}, users: !reset null}";
    let settings = load(&[("a.yaml", first.as_str()), ("b.yaml", second)], &[]).unwrap().settings;
    let parts = [
        ("jobs".to_owned(), checker("queue", &["forbid_duplicates"])),
        ("locks".to_owned(), checker("leases", &[])),
    ];
    let description = "queue with forbid_duplicates for jobs, leases for locks".to_owned();
    assert_eq!(settings.checker, Some((description, Checkers::Parts(parts.into()))));
}

#[test]
fn mistakes_have_their_line_and_the_next_step() {
    for (settings, line, reason) in [
        ("checker: magic", 2, "use register, registers, set, log, queue"),
        ("checker:\n  type: magic", 3, "is no checker"),
        ("checker:\n  type: set\n  allow_duplicates: false", 4, "no option of set: use allow_stale_reads"),
        ("checker:\n  type: leases\n  \"\\e\": true", 4, "leases has no options: remove"),
        ("checker:\n  type: snapshot\n  require_durability: true", 4, "is the default: remove it"),
        ("checker:\n  type: set\n  allow_stale_reads: 1", 4, "`true` or `false` for `allow_stale_reads`"),
        ("checker:\n  type: set\n  allow_stale_reads:", 4, "found no value"),
        ("checker: {jobs: queue}", 2, "such as `type: set`"),
        ("checker: [set, log]", 2, "under `checkers`"),
        ("checkers: [set, log]", 2, "such as `{orders: queue}`"),
        ("checkers: {}", 2, "such as `{orders: queue}`"),
        ("checkers:\n  a: set\n  b:", 4, "found no value"),
        ("checkers:\n  a: magic\n  b: spell", 3, "c.yaml:4: \"spell\" is no checker"),
        ("checkers: {a: set}\nchecker: set", 3, "move this one to `checkers`"),
    ] {
        assert_refused(file(&with_settings(settings)), &format!("c.yaml:{line}: "), reason);
    }
}
