//! Tests commands on a disk without free blocks or inodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_lmdb_replay::vere::DiskVersion;
use samestep_test_support::{Mount, c, require};

use crate::model::{
    command, copy_tree, epochs, make_pier, make_three_epochs, outcome, run, scratch, text, three_epochs, tree,
};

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

/// A ship can create the lock file as soon as an inode is free. Only the removal that freed it may take place.
#[test]
fn chop_without_a_lock_file_stops_when_a_ship_starts() {
    let dir = scratch();
    let library = preload(dir.path());
    for calls in ["create", "create rename"] {
        let root = dir.path().join(calls.replace(' ', "-"));
        make_three_epochs(&root);
        let (words, lock_file) = (["chop", "--keep", "1", text(&root)], root.join(".vere.lock"));
        let entries = tree(&root).len();
        let start_ship = format!("echo {} >{}", std::process::id(), text(&lock_file));
        let output =
            without_space(&words, &library, calls, ENOSPC).env("MEANWHILE", start_ship).output().unwrap();
        assert_eq!(output.status.code(), Some(3), "{calls}: {output:?}");
        fs::remove_file(lock_file).unwrap();
        assert_eq!(tree(&root).len(), entries - 1, "{calls}");
        assert!(run(&words).status.success(), "{calls}");
        assert_eq!(epochs(&root), [60]);
    }
}

/// LMDB maps its lock file, and a write to a hole in it would be SIGBUS.
#[test]
fn sparse_lock_file_on_a_full_disk_is_an_error() {
    let (dir, disk) = (scratch(), scratch());
    let _mount = require!(Mount::new(&["-t", "tmpfs", "-o", "size=2m", "none"], disk.path()));
    let [root, filler] = ["pier", "filler"].map(|name| disk.path().join(name));
    make_pier(dir.path(), DiskVersion::Flat, 5);
    copy_tree(dir.path(), &root);
    // This process opens no file on the disk: a child of another thread could inherit it, and keep the mount busy.
    let script = ": >\"$0\" && truncate -s 8192 \"$0\" && ! cat /dev/zero >\"$1\"";
    let mut fill = Command::new("sh");
    fill.args(["-c", script]).arg(root.join(".urb/log/lock.mdb")).arg(&filler);
    assert!(fill.output().unwrap().status.success());
    let (code, said) = outcome(&["migrate", text(&root)]);
    assert!(
        code == Some(5) && said.contains("log/lock.mdb") && said.contains("os error 28"),
        "{code:?} {said}"
    );
    fs::remove_file(filler).unwrap();
    assert!(run(&["migrate", text(&root)]).status.success());
    assert!(run(&["verify", text(&root)]).status.success());
}

#[test]
fn dry_runs_report_a_full_disk() {
    let (_dir, original) = three_epochs();
    for (fill, reason) in [("cat /dev/zero >filler", "iB, but"), ("touch $(seq 64)", "0 inodes free")] {
        let disk = scratch();
        let _mount =
            require!(Mount::new(&["-t", "tmpfs", "-o", "size=8m,nr_inodes=64", "none"], disk.path()));
        // As above, this process opens no file on the disk.
        let script = format!("cp -R \"$0\" \"$1/pier\" && cd \"$1\" && ! {fill}");
        let filled = Command::new("sh").args(["-c", &script, text(&original), text(disk.path())]).output();
        assert!(filled.unwrap().status.success());
        let root = disk.path().join("pier");
        let (code, said) = outcome(&["roll", "--dry-run", text(&root)]);
        assert!(code == Some(5) && said.contains(reason), "{said}");
        assert!(run(&["chop", "--dry-run", text(&root)]).status.success());
    }
}

#[test]
fn a_read_only_log_is_reported_before_the_first_step() {
    let (_dir, root) = three_epochs();
    let log = root.join(".urb/log");
    let _mount = require!(Mount::new(&["--bind", "-o", "ro", text(&log)], &log));
    for words in [&["chop"][..], &["chop", "--dry-run"], &["roll"], &["roll", "--dry-run"]] {
        let (code, said) = outcome(&[words, &[text(&root)]].concat());
        assert!(code == Some(5) && said.contains("Read-only") && !said.contains(".samestep-"), "{said}");
    }
}

#[test]
fn roll_changes_nothing_without_a_lock_file() {
    let (dir, root) = three_epochs();
    let before = tree(&root);
    let mut roll = without_space(&["roll", text(&root)], &preload(dir.path()), "create", ENOSPC);
    let output = roll.output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert_eq!(tree(&root), before);
}

#[test]
fn roll_reports_a_full_disk_at_the_new_file() {
    let (dir, root) = three_epochs();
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
fn chop_names_an_epoch_that_is_busy() {
    let (dir, root) = three_epochs();
    let output =
        without_space(&["chop", text(&root)], &preload(dir.path()), "rename", EBUSY).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("log/0i0 ") && said.contains("unmount it"), "{said}");
    assert_eq!(epochs(&root), [0, 40, 60]);
}

#[test]
fn chop_and_its_dry_run_refuse_a_mount_point() {
    let dir = scratch();
    let [root, disk] = ["a pier\\", "disk"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    let log = root.join(".urb/log");
    fs::rename(log.join("0i40"), &disk).unwrap();
    for name in ["0i40", "0i0/inner"] {
        fs::create_dir(log.join(name)).unwrap();
        let _mount = require!(Mount::new(&["--bind", text(&disk)], &log.join(name)));
        for flag in ["--dry-run", "--json"] {
            let (code, said) = outcome(&["chop", "--keep", "1", flag, text(&root)]);
            let is_named = said.contains(&format!("log/{name} ")) && said.contains("is a mount point");
            assert!(code == Some(5) && is_named, "{name} {flag}: {said}");
            assert!(log.join("0i0/data.mdb").exists() && disk.join("data.mdb").exists());
        }
    }
    assert!(run(&["chop", "--keep", "1", text(&root)]).status.success());
    assert_eq!(epochs(&root), [60]);
}

#[test]
fn chop_removes_its_own_leftovers_and_names_those_of_vere() {
    let (_dir, root) = three_epochs();
    let log = root.join(".urb/log");
    let names = [".samestep-roll", ".samestep-epoch", ".samestep-top", "chop"];
    for keep in ["3", "1"] {
        for name in names {
            fs::create_dir_all(log.join(name)).unwrap();
            fs::write(log.join(name).join("file"), [1; 2048]).unwrap();
        }
        let (code, said) = outcome(&["chop", "--keep", keep, text(&root)]);
        assert!(code == Some(0) && said.contains("log/chop, with 2.00 KiB"), "{said}");
        assert_eq!(names.map(|name| log.join(name).exists()), [false, false, false, true]);
    }
}
