//! Before `samestep crash` passes without a check, the next run on each state must leave the usual files.

use samestep_test_support::require;

use crate::crash_rule::{project, search};

/// Adds a line to a file correctly.
const ADD: &str = r"add() { { cat $1; echo $2; } | sort -u >next; sync next; mv next $1; sync .; }";

#[test]
fn each_fault_shows_a_change_that_no_run_completes() {
    let project = require!(project());
    for faults in ["power_cut,full_disk", "kill,full_disk", "kill,power_cut"] {
        for (order, code, text) in [
            ("add data ann; add other ann", 3, "the next run leaves other with other contents"),
            ("add other ann; add data ann", 0, "PASSED"),
        ] {
            project.script("save", &format!("{ADD}; if grep -q ann data; then exit 9; fi; {order}"));
            project.expect(&format!("crash --without {faults} ./save"), code, text);
        }
    }
}

#[test]
fn no_other_file_hides_such_a_change() {
    let project = require!(project());
    for (before, after) in
        [("mkdir lock", "rmdir lock"), ("add log begun", "add log done"), ("date +%N >>log", "")]
    {
        let command =
            format!("{ADD}; {before}\ngrep -q ann data || {{ add data ann; add other ann; }}\n{after}");
        let text = search(&project, &command, 3, "the next run leaves other with other contents");
        assert!(text.contains("--check './save; grep -q TEXT other'"), "{text}");
    }
}

#[test]
fn all_files_must_end_as_after_the_same_number_of_runs() {
    let project = require!(project());
    let count = "count() { echo $(($(cat $1) + $2)) >next; sync next; mv next $1; sync .; }";
    for (second, code, text) in [
        ("count other 1", 3, "the next run leaves other with other contents"),
        ("count other 0", 0, "PASSED"),
    ] {
        project.write("data", "9\n");
        project.write("other", "0\n");
        search(&project, &format!("{count}; count data -1; {second}"), code, text);
    }
}

#[test]
fn a_time_in_a_file_does_not_excuse_half_of_an_update() {
    let project = require!(project());
    project.write("other", &"old\n".repeat(100));
    let save =
        "save() { { date +%s%N; tail -n +2 other; echo $1; } >next; sync next; mv next other; sync .; }";
    let command = format!("{ADD}; {save}; if grep -q ann data; then save; else add data ann; save ann; fi");
    search(&project, &command, 3, "the next run leaves other with other contents");
    search(&project, &format!("{save}; save ann"), 0, "PASSED");
}

#[test]
fn a_damaged_new_file_that_the_next_run_reads_is_no_pass() {
    let project = require!(project());
    let rotate = |copy: &str| format!("{ADD}; if [ -e copy ]; then cat copy; else {copy}; fi; add data ann");
    search(&project, &rotate("cat data >copy"), 3, "the next run leaves copy with other contents");
    search(&project, &rotate("cat data >next; sync next; mv next copy"), 0, "PASSED");
}

#[test]
fn the_sync_of_an_unchanged_directory_commits_the_journal_of_ext4() {
    let project = require!(project());
    project.write("elsewhere/file", "");
    project.script("save", "echo new >next; sync next; mv next data; sync elsewhere");
    project.script("check", r#"[ "$SAMESTEP_EXIT_CODE" != 0 ] || grep -q new data"#);
    project.expect("crash --check ./check ./save", 0, "PASSED");
    project.expect("crash --disk posix --check ./check ./save", 1, "only --disk posix has this cause");
}

#[test]
fn a_failure_of_the_next_run_is_a_warning_only_for_a_stale_lock() {
    let project = require!(project());
    project.write("part0", "0\n");
    project.write("data", "0\n");
    let store = |sync: &str| {
        format!(
            "old=$(cat data); grep -qx $old part$old; new=$((old + 1)); echo $new >part$new; {sync}
            echo $new >next; sync next; mv next data; sync .; rm part$old"
        )
    };
    search(&project, &store("sync part$new"), 0, "PASSED");
    search(&project, &store(":"), 3, "the next run exits with code 1");
    let locked = format!("mkdir -p locks; mkdir locks/own; {}; rm -r locks", store("sync part$new"));
    search(&project, &locked, 0, "it leaves locks, locks/own, and the next run exits with code 1");
    // No kill leaves this temporary file corrupt, so it is no lock.
    let undo = format!(
        "[ ! -e undo ] || grep -q . undo; echo 1 >copy; mv copy undo; {}; rm undo",
        store("sync part$new")
    );
    search(&project, &undo, 3, "the next run exits with code 1");
}

#[test]
fn the_last_of_many_states_gets_its_next_run() {
    let project = require!(project());
    // The names have no digits, so each file has its own pattern of calls.
    let names: Vec<String> =
        ('a'..='z').flat_map(|one| ('a'..='e').map(move |two| format!("{one}{two}"))).collect();
    for name in &names {
        project.write(&format!("{name}/old"), "");
    }
    let marks = format!("for it in {}; do : >$it/mark; done; rm */mark", names.join(" "));
    project
        .script("save", &format!("{ADD}; {marks}; grep -q ann data || {{ add data ann; add other ann; }}"));
    project.expect(
        "crash --without power_cut,full_disk ./save",
        3,
        "the next run leaves other with other contents",
    );
}
