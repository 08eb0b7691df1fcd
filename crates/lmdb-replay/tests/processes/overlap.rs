//! Tests commands whose leftovers or destinations overlap with data that must remain.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use samestep_lmdb_replay::vere::DiskVersion;

use crate::model::{make_pier, outcome, run, text, three_epochs, tree};

/// Asserts that the command and its dry run exit with `code`, print `reason`, and change nothing in `dir`.
pub(crate) fn assert_refused(dir: &Path, words: &[&str], code: i32, reason: &str) {
    let before = tree(dir);
    for words in [&[words, &["--dry-run"]].concat(), words] {
        let (found, said) = outcome(words);
        assert!(found == Some(code) && said.contains(reason), "{words:?}: {found:?} {said}");
        assert_eq!(tree(dir), before, "{words:?}");
    }
}

/// Calls `check` with the scratch directory, a command, the pier that it reads, and a leftover that it would remove.
fn for_each_leftover(check: impl Fn(&Path, &[&str], &Path, &Path)) {
    let (dir, root) = three_epochs();
    let [flat, to] = ["flat", "to"].map(|name| dir.path().join(name));
    make_pier(&flat, DiskVersion::Flat, 5);
    let pier = text(&root);
    for (words, source, leftover) in [
        (&["roll", pier][..], &root, "pier/.urb/log/.samestep-roll"),
        (&["chop", pier], &root, "pier/.urb/log/.samestep-roll"),
        (&["migrate", pier], &root, "pier/.urb/log/.samestep-top"),
        (&["migrate", text(&flat)], &flat, "flat/.urb/log/tmp"),
        (&["export", pier, text(&to)], &root, ".samestep-to"),
        (&["import", pier, text(&to)], &root, "to/.samestep-import"),
        (&["import", pier, pier], &root, "pier/.samestep-import"),
        (&["salvage", pier, text(&to)], &root, "to/.samestep-salvage"),
    ] {
        let leftover = dir.path().join(leftover);
        fs::create_dir_all(leftover.join("inner")).unwrap();
        check(dir.path(), words, source, &leftover);
        fs::remove_dir_all(leftover).unwrap();
    }
}

#[test]
#[cfg(target_os = "linux")]
fn no_command_removes_a_leftover_with_a_mount() {
    use samestep_test_support::{Mount, require};

    let disk = crate::model::scratch();
    fs::write(disk.path().join("file"), "precious").unwrap();
    for_each_leftover(|dir, words, _, leftover| {
        for point in [leftover, &leftover.join("inner")] {
            let _mount = require!(Mount::new(&["--bind", text(disk.path())], point));
            assert_refused(dir, words, 5, "is a mount point");
        }
    });
}

#[test]
fn no_command_removes_a_leftover_with_the_target_of_a_link() {
    for_each_leftover(|dir, words, source, leftover| {
        let events = if source.ends_with("flat") { "log/data.mdb" } else { "log/0i60/data.mdb" };
        for name in [events, "chk/north.bin"] {
            let (link, moved) = (source.join(".urb").join(name), leftover.join("moved"));
            fs::rename(&link, &moved).unwrap();
            symlink(&moved, &link).unwrap();
            assert_refused(dir, words, 2, "is a link into");
            fs::rename(moved, link).unwrap();
        }
    });
}

#[test]
fn export_does_not_take_its_source_for_a_leftover() {
    let (dir, root) = three_epochs();
    let [from, to] = [".samestep-to", "to"].map(|name| dir.path().join(name));
    fs::rename(root, &from).unwrap();
    assert_refused(dir.path(), &["export", text(&from), text(&to)], 2, "would remove");
}

#[test]
fn copies_refuse_a_destination_among_the_files_of_the_source() {
    let (dir, root) = three_epochs();
    fs::rename(root.join(".urb/log/0i0"), dir.path().join("disk")).unwrap();
    symlink(dir.path().join("disk"), root.join(".urb/log/0i0")).unwrap();
    symlink(root.join(".urb/log"), dir.path().join("alias")).unwrap();
    for name in ["export", "import", "salvage"] {
        for to in ["pier/.urb/log/0i999", "pier/.urb/chk/a/b", "pier/.urb/roc", "alias/0i999", "disk/copy"] {
            let words = [name, text(&root), &format!("{}/{to}", text(dir.path()))];
            assert_refused(dir.path(), &words, 1, "a part of the source");
        }
        assert!(run(&[name, text(&root), text(&root.join(name))]).status.success(), "{name}");
    }
}
