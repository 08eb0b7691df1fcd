//! Tests commands on a disk without free blocks or inodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_test_support::c;

use crate::model::{command, copy_tree, epochs, make_three_epochs, scratch, text, tree};

const EBUSY: &str = "16";
const ENOSPC: &str = "28";
const EDQUOT: &str = "122";

fn preload(dir: &Path) -> std::path::PathBuf {
    c::compile_preload(dir, "no_space", include_str!("../c/no_space.c"))
}

/// The command, on a disk where the `calls` fail with `errno`.
fn without_space(arguments: &[&str], library: &Path, calls: &str, errno: &str) -> Command {
    let mut command = command(arguments);
    command.env("LD_PRELOAD", library).env("NO_SPACE", calls).env("NO_SPACE_ERRNO", errno);
    command
}

#[test]
fn chop_needs_no_space_and_excludes_other_commands() {
    let dir = scratch();
    let [original, root, codes] = ["original", "pier", "codes"].map(|name| dir.path().join(name));
    make_three_epochs(&original);
    let (library, pier) = (preload(dir.path()), text(&root));
    let program = env!("CARGO_BIN_EXE_samestep-lmdb");
    let others = format!(
        "for word in verify chop roll; do {program} $word {pier} >&2; echo $?; done >{}",
        text(&codes)
    );
    for calls in ["write", "create", "write create rename"] {
        for errno in [ENOSPC, EDQUOT] {
            copy_tree(&original, &root);
            let mut chop = without_space(&["chop", "--keep", "1", pier], &library, calls, errno);
            let output = chop.env("MEANWHILE", &others).output().unwrap();
            assert!(output.status.success(), "{calls} {errno}: {output:?}");
            assert_eq!(fs::read_to_string(&codes).unwrap(), "3\n3\n3\n", "{calls} {errno}");
            assert_eq!(epochs(&root), [60]);
            assert!(tree(&root).keys().all(|name| !name.contains("chop") && name != ".vere.lock"));
            fs::remove_dir_all(&root).unwrap();
        }
    }
}

/// A ship can create the lock file as soon as an inode is free.
#[test]
fn chop_without_a_lock_file_stops_when_a_ship_starts() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_three_epochs(&root);
    let (pier, lock_file) = (text(&root), root.join(".vere.lock"));
    let mut chop = without_space(&["chop", "--keep", "1", pier], &preload(dir.path()), "create", ENOSPC);
    let start_ship = format!("echo {} >{}", std::process::id(), text(&lock_file));
    let output = chop.env("MEANWHILE", start_ship).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    fs::remove_file(lock_file).unwrap();
    assert_eq!(epochs(&root), [40, 60]);
}

#[test]
fn roll_changes_nothing_without_a_lock_file() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_three_epochs(&root);
    let before = tree(&root);
    let mut roll = without_space(&["roll", text(&root)], &preload(dir.path()), "create", ENOSPC);
    let output = roll.output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert_eq!(tree(&root), before);
}

#[test]
fn roll_reports_a_full_disk_at_the_new_file() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_three_epochs(&root);
    let (before, library) = (tree(&root), preload(dir.path()));
    for (calls, file) in [("lock", "-roll/lock.mdb"), ("short", "-roll "), ("create", "-roll/north.bin")] {
        for errno in [ENOSPC, EDQUOT] {
            fs::write(root.join(".vere.lock"), "").unwrap();
            let output = without_space(&["roll", text(&root)], &library, calls, errno).output().unwrap();
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(said.contains(file) && said.contains(&format!("os error {errno})")), "{calls}: {said}");
            assert_eq!(output.status.code(), Some(5), "{calls}: {said}");
            assert_eq!(tree(&root), before, "{calls}");
        }
    }
}

#[test]
fn chop_names_an_epoch_that_is_a_mount_point() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_three_epochs(&root);
    let output =
        without_space(&["chop", text(&root)], &preload(dir.path()), "rename", EBUSY).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("log/0i0 ") && said.contains("unmount it"), "{said}");
    assert_eq!(epochs(&root), [0, 40, 60]);
}
