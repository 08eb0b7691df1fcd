//! Skips and modes, as seen from outside a test process.

use std::process::Command;

use samestep_test_support::{Capability, Missing, c, child, piers, require, size, sizes, skip};

/// Runs the child of the current test with only these variables. Returns whether it passed, and its output.
fn run(variables: &[(&str, &str)]) -> (bool, String) {
    // Without `--nocapture`, so that the harness captures the output of the test.
    let template = child::command();
    let output = Command::new(template.get_program())
        .args(template.get_args().filter(|argument| *argument != "--nocapture"))
        .env_clear()
        .envs(template.get_envs().filter_map(|(key, value)| Some((key, value?))))
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

#[track_caller]
fn check(variables: &[(&str, &str)], must_pass: bool, expected: &str) {
    let (passed, output) = run(variables);
    assert!(passed == must_pass && output.contains(expected), "{variables:?}: {output}");
}

fn no_browser() -> Missing {
    Capability::Browser.missing("none\nin PATH\n")
}

#[test]
fn a_skip_prints_one_line_past_the_capture() {
    child::enter(|| {
        eprintln!("captured");
        skip(&no_browser());
        require!(Err(no_browser()));
    });
    let (passed, output) = run(&[]);
    let line = "SKIPPED a_skip_prints_one_line_past_the_capture needs browser: none; in PATH\n";
    assert!(passed && output.matches(line).count() == 1 && !output.contains("captured\n"), "{output}");
}

#[test]
fn a_skip_obeys_the_variables() {
    child::enter(|| {
        assert_eq!(require!(Ok::<_, Missing>(7)), 7);
        let (): () = require!(Err(no_browser()));
        panic!("`require!` must return");
    });
    let all = ("SAMESTEP_REQUIRE", "all");
    check(&[], true, "SKIPPED ");
    check(&[all], false, "forbids a skip, and this test needs browser");
    check(&[all, ("SAMESTEP_OPTIONAL", "piers")], false, "forbids a skip");
    check(&[all, ("SAMESTEP_OPTIONAL", "piers, browser")], true, "SKIPPED ");
    check(&[("SAMESTEP_REQUIRE", "1")], false, "SAMESTEP_REQUIRE is \"1\": expected `all`");
    check(&[("SAMESTEP_OPTIONAL", "chrome")], false, "SAMESTEP_OPTIONAL has \"chrome\": expected one of");
}

#[test]
fn the_long_mode_selects_the_size() {
    child::enter(|| panic!("size {}", size(1, 2)));
    check(&[], false, "size 1");
    check(&[("SAMESTEP_LONG", "1")], false, "size 2");
    check(&[("SAMESTEP_LONG", "yes")], false, "SAMESTEP_LONG is \"yes\": expected `1`");
}

#[test]
fn the_medium_size_yields_to_the_long_mode() {
    child::enter(|| panic!("size {}", sizes(1, 2, 3)));
    check(&[], false, "size 1");
    check(&[("SAMESTEP_MEDIUM", "1")], false, "size 2");
    check(&[("SAMESTEP_MEDIUM", "1"), ("SAMESTEP_LONG", "1")], false, "size 3");
}

#[test]
fn a_missing_file_of_the_piers_is_a_failure() {
    child::enter(|| drop(require!(piers::read("piers.json"))));
    check(&[], true, "needs piers: SAMESTEP_PIERS is not set");
    check(&[("SAMESTEP_PIERS", env!("CARGO_MANIFEST_DIR"))], false, "piers.json: No such file");
}

#[test]
#[should_panic(expected = "typo.c: ")]
fn a_fixture_that_does_not_compile_is_a_failure() {
    let directory = tempfile::tempdir().unwrap();
    c::compile(directory.path(), "typo", "int main(void) { retrun 0; }", &[]);
}
