//! Tests logs of newer versions, whose files differ from the known ones.

use std::fs;
use std::path::Path;

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::vere::DiskVersion;
use samestep_lmdb_replay::{DataFile, EpochWriter, Layout};
use serde_json::Value;

use crate::cli::stdout;
use crate::model::{WRITE, copy_tree, make_pier, make_three_epochs, outcome, run, scratch, text};

fn set_disk_version(dir: &Path) {
    let guard = lock::write(&dir.join("lock"), ProcessIds::Honour).unwrap();
    let mut writer = EpochWriter::open(dir, 0, Layout::VERE, WRITE, &guard).unwrap();
    writer.put_pairs("META", &[("version", &[4]), ("life", b"another encoding")]).unwrap();
}

/// Leaves only an `epoc.txt` of version 3 in the epoch.
fn replace_epoch(dir: &Path) {
    fs::remove_dir_all(dir).unwrap();
    fs::create_dir(dir).unwrap();
    fs::write(dir.join("epoc.txt"), "3").unwrap();
}

/// Sets the data version in both meta pages to that of LMDB 1.0.
fn set_lmdb_version(dir: &Path) {
    let path = dir.join("data.mdb");
    let page_bytes = DataFile::open(&path).unwrap().page_bytes();
    let mut bytes = fs::read(&path).unwrap();
    bytes[20] = 3;
    bytes[page_bytes + 20] = 3;
    fs::write(path, bytes).unwrap();
}

#[test]
fn flat_log_of_a_newer_lmdb_is_not_corrupt() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Flat, 5);
    set_lmdb_version(&root.join(".urb/log"));
    let said = stdout(&run(&["verify", text(&root)]));
    assert!(said.starts_with("warning") && !said.contains("salvage"), "{said}");
}

#[test]
fn every_command_names_the_host_of_a_32_bit_file_and_no_loss() {
    // A 32-bit build of LMDB wrote the file.
    let foreign = include_bytes!("../../../lmdb-log/tests/golden/32-bit.mdb");
    for (disk, file) in [
        (DiskVersion::Flat, "data.mdb"),
        (DiskVersion::Epochs, "data.mdb"),
        (DiskVersion::Epochs, "0i0/data.mdb"),
    ] {
        let dir = scratch();
        let [root, to] = ["pier", "new"].map(|name| dir.path().join(name));
        make_pier(&root, disk, 5);
        fs::write(root.join(".urb/log").join(file), foreign).unwrap();
        let commands = ["info", "epochs", "verify", "dump", "stats", "play", "roll", "chop", "migrate"];
        let commands = commands.map(|command| vec![command, text(&root)]);
        for words in commands.into_iter().chain([vec!["salvage", text(&root), text(&to)]]) {
            let (_, said) = outcome(&words);
            assert!(said.contains("on a 32-bit little-endian host"), "{file} {words:?}: {said}");
            assert!(!said.contains("is corrupt") && !said.contains("salvage"), "{file} {words:?}: {said}");
        }
    }
}

#[test]
fn every_command_names_the_newer_version_and_no_loss() {
    let dir = scratch();
    let [known, root] = ["known", "pier"].map(|name| dir.path().join(name));
    make_three_epochs(&known);
    let changes: [fn(&Path); 11] = [
        |log| fs::write(log.join("0i40/epoc.txt"), "1000000").unwrap(),
        |log| fs::write(log.join("0i60/epoc.txt"), "9".repeat(20)).unwrap(),
        set_lmdb_version,
        |log| set_lmdb_version(&log.join("0i40")),
        |log| replace_epoch(&log.join("0i0")),
        |log| replace_epoch(&log.join("0i40")),
        |log| replace_epoch(&log.join("0i60")),
        |log| {
            replace_epoch(&log.join("0i60"));
            fs::write(log.join("0i60/data.mdb"), "another format").unwrap();
        },
        |log| set_disk_version(&log.join("0i40")),
        set_disk_version,
        |log| {
            set_disk_version(log);
            for name in ["0i0", "0i40", "0i60"] {
                fs::remove_dir_all(log.join(name)).unwrap();
            }
        },
    ];
    for (at, change) in changes.iter().enumerate() {
        copy_tree(&known, &root);
        change(&root.join(".urb/log"));
        let pier = text(&root);
        let report: Value = serde_json::from_str(&stdout(&run(&["verify", "--json", pier]))).unwrap();
        let [finding] = &report["findings"].as_array().unwrap()[..] else { panic!("{at}: {report}") };
        assert!(finding["severity"] == "warning" && finding["lost"] == "nothing", "{at}: {report}");
        let commands = "info,epochs,verify,dump,stats,lock,rock list,play,roll,chop,migrate,rock save";
        let commands = commands.split(',').map(|words| words.split(' ').chain([pier]).collect());
        for words in commands.chain([vec!["show", pier, "61"]]) {
            let (_, said) = outcome(&words);
            assert!(said.contains("is newer than"), "{at} {words:?}: {said}");
            for word in ["salvage", "restore", "corrupt ", "cannot be read", "must contain"] {
                assert!(!said.contains(word), "{at} {words:?}: {said}");
            }
        }
        fs::remove_dir_all(&root).unwrap();
    }
}
