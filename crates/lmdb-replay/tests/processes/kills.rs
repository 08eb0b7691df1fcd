//! Kills the command before each system call that changes a file. The pier must be intact, and the same command must
//! then finish the work.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::{Access, Depth, DiskVersion, Pier, Severity, verify};
use samestep_test_support::c;

use crate::model::{
    append, command, copy_tree, epochs, events, make_pier, make_three_epochs, put_snapshot, run, scratch,
    text, three_epochs, tree,
};

/// Runs `command` on copies of `base`, killed before call 0, 1, 2 and so on, until it ends without being killed. After
/// each kill, `check` checks the pier. Then the command must succeed, and `check_done` checks the result.
pub(crate) fn kill_everywhere(
    dir: &Path,
    base: &Path,
    command_of: impl Fn(&Path) -> Command,
    check: impl Fn(&Path, usize),
    check_done: impl Fn(&Path, usize),
) {
    let library = c::compile_die_at(dir);
    let mut deaths = 0;
    for at in 0.. {
        let work = dir.join("work");
        if work.exists() {
            fs::remove_dir_all(&work).unwrap();
        }
        copy_tree(base, &work);
        let mut killed = command_of(&work);
        let killed = killed.env("LD_PRELOAD", &library).env("DIE_AT", at.to_string()).output().unwrap();
        if killed.status.success() {
            check_done(&work, at);
            break;
        }
        let error = String::from_utf8_lossy(&killed.stderr);
        assert_eq!(killed.status.signal(), Some(9), "call {at}: {error}");
        deaths += 1;
        check(&work, at);
        let again = command_of(&work).output().unwrap();
        let error = String::from_utf8_lossy(&again.stderr);
        assert!(again.status.success(), "call {at}, again: {error}");
        check_done(&work, at);
        // A third run has nothing to do.
        let before = tree(&work);
        assert!(command_of(&work).output().unwrap().status.success(), "call {at}, once more");
        assert_eq!(tree(&work), before, "call {at}, once more");
    }
    println!("killed before {deaths} calls");
    assert!(deaths > 20, "the deaths are felt: {deaths}");
}

/// Checks that no page and no event is corrupt, and that these are the events.
fn assert_whole(root: &Path, expected: &BTreeMap<u64, Vec<u8>>, at: usize) {
    assert_eq!(&events(root), expected, "call {at}");
    let pier = Pier::open(root, Access::Read, ProcessIds::Honour).unwrap();
    let verified = verify(&pier, Depth::Events, |_, _| {}).unwrap();
    let damages: Vec<_> =
        verified.findings.iter().filter(|finding| finding.severity() == Severity::Damage).collect();
    assert!(damages.is_empty(), "call {at}: {damages:?}");
}

/// Checks that no temporary file is left.
fn assert_clean(root: &Path, at: usize) {
    let left: Vec<String> =
        tree(root).into_keys().filter(|name| name.contains("samestep") || name.ends_with("tmp")).collect();
    assert_eq!(left, [""; 0], "call {at}");
    assert!(!root.join(".vere.lock").exists(), "call {at}");
}

#[test]
fn roll_survives_a_kill_at_any_call() {
    let dir = scratch();
    let base = dir.path().join("base");
    make_pier(&base, DiskVersion::Epochs, 40);
    let expected = events(&base);
    kill_everywhere(
        dir.path(),
        &base,
        |work| command(&["roll", text(work)]),
        |work, at| assert_whole(work, &expected, at),
        |work, at| {
            assert_whole(work, &expected, at);
            assert_eq!(epochs(work), [0, 40], "call {at}");
            let snapshot = fs::read(work.join(".urb/log/0i40/south.bin")).unwrap();
            assert_eq!(snapshot, fs::read(work.join(".urb/chk/south.bin")).unwrap(), "call {at}");
            assert_clean(work, at);
        },
    );
}

#[test]
fn chop_survives_a_kill_at_any_call() {
    let (dir, base) = three_epochs();
    let all = events(&base);
    let kept: BTreeMap<_, _> = all.clone().into_iter().filter(|(number, _)| *number > 60).collect();
    kill_everywhere(
        dir.path(),
        &base,
        |work| command(&["chop", text(work), "--keep", "1"]),
        |work, at| {
            // The log is complete from some epoch on, and always has the newest one.
            let left = events(work);
            assert!(all.iter().rev().take(left.len()).eq(left.iter().rev()), "call {at}");
            assert!(left.len() >= kept.len(), "call {at}");
        },
        |work, at| {
            assert_whole(work, &kept, at);
            assert_eq!(epochs(work), [60], "call {at}");
            assert_clean(work, at);
        },
    );
}

#[test]
fn migrate_survives_a_kill_at_any_call() {
    let dir = scratch();
    let base = dir.path().join("base");
    make_pier(&base, DiskVersion::Flat, 40);
    let expected = events(&base);
    kill_everywhere(
        dir.path(),
        &base,
        |work| command(&["migrate", text(work)]),
        |work, at| assert_whole(work, &expected, at),
        |work, at| {
            assert_whole(work, &expected, at);
            assert_eq!(epochs(work), [0, 40], "call {at}");
            assert_clean(work, at);
        },
    );
}

#[test]
fn import_survives_a_kill_at_any_call() {
    let dir = scratch();
    let [pier, base] = ["pier", "base"].map(|name| dir.path().join(name));
    make_three_epochs(&pier);
    fs::create_dir(&base).unwrap();
    let expected = events(&pier);
    let before = tree(&pier);
    kill_everywhere(
        dir.path(),
        &base,
        |work| command(&["import", text(&pier), text(work)]),
        |work, at| {
            // There is either no log or the complete one.
            if work.join(".urb").exists() {
                assert_whole(work, &expected, at);
            }
        },
        |work, at| {
            assert_whole(work, &expected, at);
            assert_clean(work, at);
        },
    );
    assert_eq!(tree(&pier), before, "what is imported is only read");
}

/// After a killed append, the next one continues after the last durable event.
#[test]
fn a_rolled_pier_takes_events() {
    let (_dir, root) = three_epochs();
    assert!(run(&["roll", text(&root)]).status.success());
    append(&root, 70);
    put_snapshot(&root.join(".urb/chk"), 70);
    assert_eq!(epochs(&root), [0, 40, 60, 61]);
    assert_eq!(events(&root).len(), 70);
}
