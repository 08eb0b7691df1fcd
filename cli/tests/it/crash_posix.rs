//! `samestep crash --disk posix`.

use samestep_test_support::require;

use crate::crash::report;
use crate::crash_rule::project;

const NOTE: &str = "ext4 survives it";

#[test]
fn each_kind_of_entry_needs_the_sync_of_its_own_directory() {
    let project = require!(project());
    project.write("sub/data", "old\n");
    // The change, a sync that is enough on ext4, the result that must last, and the directory that loses it.
    for (change, weak_sync, result, lost) in [
        ("echo new >sub/new", "sync sub/new", "[ -s sub/new ]", "sub"),
        ("mkdir new; echo new >new/file; sync new/file", "sync new", "[ -s new/file ]", "."),
        ("echo new >sub/next; sync sub/next; mv sub/next sub/data", "sync .", "grep -q new sub/data", "sub"),
        ("rm sub/data", "sync .", "[ ! -e sub/data ]", "sub"),
        ("ln -s data sub/link", "sync .", "[ -L sub/link ]", "sub"),
        ("ln sub/data sub/link", "sleep 60", "[ -e sub/link ]", "sub"),
    ] {
        project.script("check", &format!(r#"[ "$SAMESTEP_EXIT_CODE" != 0 ] || {result}"#));
        project.script("save", &format!("{change}; {weak_sync}"));
        project.expect("crash --check ./check ./save", 0, "PASSED");
        let fault = format!("and {lost}/ loses its unsynced entries");
        for arguments in
            ["crash --disk posix --report report.json --check ./check ./save", "replay sim-failures/1"]
        {
            let text = project.expect(arguments, 1, &fault);
            assert!(text.contains(NOTE) && text.contains("the directory is not synced"), "{text}");
        }
        assert_eq!(report(&project)["disk"], "posix");
        for sync in [format!("sync {lost}"), "sync".to_owned()] {
            project.script("save", &format!("{change}; {weak_sync}; {sync}"));
            project.expect("crash --disk posix --check ./check ./save", 0, "on ext4 and on the POSIX disk");
        }
    }
}

#[test]
fn a_cause_that_ext4_has_too_is_shown_there() {
    let project = require!(project());
    project.script("check", r#"[ "$SAMESTEP_EXIT_CODE" != 0 ] || grep -q new data"#);
    project.script("save", "echo new >next; sync next; mv next data");
    let text = project.expect("crash --disk posix --check ./check ./save", 1, "cause 1 of 1");
    assert!(!text.contains(NOTE), "{text}");
}

#[test]
fn the_default_rule_covers_the_states_of_the_model() {
    let project = require!(project());
    project.write("data", "0\n");
    project.write("parts/0", "0\n");
    let store = |sync: &str| {
        format!(
            "old=$(cat data); cat parts/$old; new=$((old + 1)); echo $new >parts/$new; sync parts/$new {sync}
            echo $new >next; sync next; mv next data; sync ."
        )
    };
    for (sync, disk, code, text) in [
        ("", "ext4", 0, "PASSED"),
        ("", "posix", 3, "parts/ loses its unsynced entries"),
        ("parts", "posix", 0, "PASSED"),
    ] {
        project.script("save", &store(sync));
        project.expect(&format!("crash --disk {disk} ./save"), code, text);
    }
    project.script("save", "echo new >parts/next; sync parts/next; mv parts/next parts/0; sync .");
    project.expect("crash ./save", 0, "test that with --disk posix");
    project.expect("crash --disk posix ./save", 0, "can restore the old contents of parts/0");
}
