//! Tests piers with symbolic links to a disk that is not mounted.

use std::fs;
use std::os::unix::fs::symlink;

use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::maintain::Appender;
use samestep_lmdb_replay::vere::{Access, Pier};

use crate::model::{WRITE, make_three_epochs, run, scratch, text, tree};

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
    ];
    let rocks: &[&[&str]] = &[&["rock", "list", pier]];
    for (name, commands) in [
        ("log", all),
        ("log/0i0", all),
        ("log/0i60", all),
        ("log/0i60/data.mdb", &all[..4]),
        ("chk", &all[..4]),
        ("roc", rocks),
        ("roc/5.jam", rocks),
    ] {
        let link = root.join(".urb").join(name);
        fs::rename(&link, &aside).unwrap();
        symlink("unmounted", &link).unwrap();
        for words in commands {
            let output = run(words);
            let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(
                said.contains(&format!("the link {} to unmounted", text(&link))),
                "{name} {words:?}: {said}"
            );
            assert_eq!(output.status.code(), Some(5), "{name} {words:?}: {said}");
        }
        fs::remove_file(&link).unwrap();
        fs::rename(&aside, &link).unwrap();
        assert_eq!(tree(&root), before, "{name}");
    }
}

#[test]
fn appender_does_not_fall_back_to_an_older_epoch() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_three_epochs(&root);
    let pier = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
    let newest = root.join(".urb/log/0i60");
    fs::remove_dir_all(&newest).unwrap();
    symlink("unmounted", &newest).unwrap();
    Appender::open(&pier, WRITE).unwrap_err();
}
