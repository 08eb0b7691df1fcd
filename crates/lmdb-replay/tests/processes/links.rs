//! Tests piers with symbolic links to a disk that is not mounted.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::maintain::Appender;
use samestep_lmdb_replay::vere::{Access, DiskVersion, Pier};

use crate::model::{
    WRITE, copy_tree, events, make_pier, make_three_epochs, outcome, run, scratch, text, three_epochs, tree,
};

#[test]
fn commands_name_a_dangling_link_and_change_nothing() {
    let dir = scratch();
    let [root, aside, to] = ["pier", "aside", "to"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    fs::create_dir(root.join(".urb/roc")).unwrap();
    fs::write(root.join(".urb/roc/5.jam"), "").unwrap();
    let (before, pier) = (tree(&root), text(&root));
    let all: &[&[&str]] = &[
        &["info", pier],
        &["verify", pier],
        &["dump", pier],
        &["export", pier, text(&to)],
        &["epochs", pier],
        &["stats", pier],
        &["play", pier, "--full"],
        &["roll", pier],
        &["chop", pier],
        &["salvage", pier, text(&to)],
        &["salvage", pier, text(&to), "--dry-run"],
        &["migrate", pier],
    ];
    let rocks: &[&[&str]] = &[&["rock", "list", pier]];
    for (name, commands) in [
        ("", all),
        ("log", all),
        ("log/data.mdb", all),
        ("log/0i60/epoc.txt", &all[7..]),
        ("log/0i60/data.mdb", &all[7..]),
        ("log/0i0", all),
        ("log/0i60", all),
        ("log/0i60/data.mdb", &all[..4]),
        ("chk", &all[..4]),
        ("roc", rocks),
        ("roc/5.jam", rocks),
    ] {
        let link: PathBuf = root.join(".urb").join(name).components().collect();
        fs::rename(&link, &aside).unwrap();
        symlink("unmounted", &link).unwrap();
        for words in commands {
            let (code, said) = outcome(words);
            assert!(
                said.contains(&format!("the link {} to unmounted", text(&link))),
                "{name} {words:?}: {said}"
            );
            assert_eq!(code, Some(5), "{name} {words:?}: {said}");
        }
        fs::remove_file(&link).unwrap();
        fs::rename(&aside, &link).unwrap();
        assert_eq!(tree(&root), before, "{name}");
    }
}

#[test]
fn appender_does_not_fall_back_to_an_older_epoch() {
    let (_dir, root) = three_epochs();
    let pier = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
    let newest = root.join(".urb/log/0i60");
    fs::remove_dir_all(&newest).unwrap();
    symlink("unmounted", &newest).unwrap();
    Appender::open(&pier, WRITE).unwrap_err();
}

#[test]
fn export_refuses_an_epoch_without_a_data_file() {
    let dir = scratch();
    let [root, aside, to] = ["pier", "aside", "to"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    for name in ["0i0", "0i40", "0i60", "0i0/data.mdb", "0i60/data.mdb", ""] {
        let path = root.join(".urb/log").join(name);
        fs::rename(&path, &aside).unwrap();
        if aside.is_dir() {
            fs::create_dir(&path).unwrap();
        }
        for flag in ["--json", "--live", "--dry-run"].iter().filter(|_| !name.is_empty()) {
            let (code, said) = outcome(&["export", flag, text(&root), text(&to)]);
            assert!(
                code == Some(2) && said.contains("no data file") && !to.exists(),
                "{name} {flag}: {said}"
            );
        }
        let (_, said) = outcome(&["verify", text(&root)]);
        let advice = said.lines().find(|line| line.contains("do: ")).unwrap();
        assert!(advice.contains("is mounted"), "{name}: {said}");
        fs::rename(&aside, &path).unwrap();
    }
}

#[test]
fn export_accepts_the_empty_epoch_of_an_unfinished_migration() {
    let dir = scratch();
    let [root, to] = ["pier", "to"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Flat, 5);
    fs::create_dir(root.join(".urb/log/0i0")).unwrap();
    assert!(run(&["export", text(&root), text(&to)]).status.success());
    assert_eq!(events(&to), events(&root));
}

#[test]
fn chop_refuses_a_kept_link_into_a_removed_epoch() {
    let dir = scratch();
    let [original, root] = ["original", "pier"].map(|name| dir.path().join(name));
    make_three_epochs(&original);
    let log = root.join(".urb/log");
    for name in ["0i60", "0i60/data.mdb", "0i40/north.bin", "data.mdb"] {
        for is_removed_a_link in [false, true] {
            copy_tree(&original, &root);
            if is_removed_a_link {
                fs::rename(log.join("0i0"), root.join("disk")).unwrap();
                symlink("../../disk", log.join("0i0")).unwrap();
            }
            fs::rename(log.join(name), log.join("0i0/moved")).unwrap();
            symlink(log.join("0i0/moved"), log.join(name)).unwrap();
            let before = tree(&root);
            let (code, said) = outcome(&["chop", text(&root)]);
            assert!(code == Some(2) && said.contains("is a link into"), "{name}: {said}");
            assert_eq!(tree(&root), before, "{name}");
            fs::remove_dir_all(&root).unwrap();
        }
    }
}

#[test]
fn chop_reports_the_data_behind_a_removed_link() {
    let (dir, root) = three_epochs();
    let moves = [("0i0", "a"), ("0i40/data.mdb", "b"), ("0i60", "c")];
    let targets = moves.map(|(name, to)| {
        let (link, target) = (root.join(".urb/log").join(name), dir.path().join(to));
        fs::rename(&link, &target).unwrap();
        symlink(&target, link).unwrap();
        fs::canonicalize(target).unwrap()
    });
    let (code, said) = outcome(&["chop", "--keep", "1", text(&root)]);
    assert_eq!(code, Some(0), "{said}");
    let is_named =
        |target: PathBuf| target.exists() && said.contains(&format!("remains in {}", text(&target)));
    assert_eq!(targets.map(is_named), [true, true, false], "{said}");
}

#[test]
fn rock_does_not_replace_a_dangling_link() {
    let dir = scratch();
    let link = dir.path().join(".urb/roc/5.jam");
    fs::create_dir_all(link.parent().unwrap()).unwrap();
    symlink("unmounted", &link).unwrap();
    samestep_lmdb_replay::rock::write(dir.path(), 5, b"jam").unwrap_err();
    let (code, said) = outcome(&["rock", "save", text(dir.path()), "--to", text(&link)]);
    assert!(code == Some(5) && said.contains("to unmounted") && link.is_symlink(), "{said}");
}
