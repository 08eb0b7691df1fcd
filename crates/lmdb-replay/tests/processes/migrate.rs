//! `migrate` and `chop` use the event in the snapshot, not a contradicting one from the command line.

use std::fs;
use std::path::Path;

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::vere::{DiskVersion, StoredEvent};
use samestep_lmdb_replay::{EpochWriter, Layout};
use serde_json::Value;

use crate::model::{
    WRITE, epochs, events, jam, make_pier, put_snapshot, run, scratch, text, three_epochs, tree,
};

/// Sets the version of a snapshot's layout, in the last word of its first 16 KiB.
fn set_layout(dir: &Path, version: u32) {
    let path = dir.join("south.bin");
    let mut bytes = fs::read(&path).unwrap();
    let at = 16 * 1024 - 4;
    bytes[at..at + 4].copy_from_slice(&version.to_le_bytes());
    fs::write(path, bytes).unwrap();
}

/// The event can be read from the snapshots of all runtimes that wrote flat logs of this layout.
#[test]
fn event_number_is_read_from_the_snapshot() {
    for version in [2, 3, 4] {
        let dir = scratch();
        let root = dir.path().join("pier");
        make_pier(&root, DiskVersion::Flat, 30);
        let all = events(&root);
        set_layout(&root.join(".urb/chk"), version);
        let output = run(&["migrate", text(&root)]);
        assert!(output.status.success(), "{version}: {output:?}");
        assert_eq!((epochs(&root), events(&root)), (vec![0, 30], all), "{version}");
    }
}

/// If the given event contradicts the snapshot, the command refuses and changes nothing.
#[test]
fn wrong_event_number_is_refused() {
    for version in [2, 3, 4] {
        let dir = scratch();
        let root = dir.path().join("pier");
        make_pier(&root, DiskVersion::Flat, 30);
        put_snapshot(&root.join(".urb/chk"), 20);
        set_layout(&root.join(".urb/chk"), version);
        let before = tree(&root);
        let output = run(&["migrate", text(&root), "--snapshot-at", "30"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8(output.stderr).unwrap().contains("includes events up to 20"), "{version}");
        assert_eq!(tree(&root), before, "{version}");
    }
}

/// `--dry-run` lists the steps that the command then runs, including those for the new epoch.
#[test]
fn a_dry_run_lists_every_step() {
    for disk in [DiskVersion::Flat, DiskVersion::Epochs] {
        let dir = scratch();
        let root = dir.path().join("pier");
        make_pier(&root, disk, 30);
        // Left over from an interrupted roll.
        fs::create_dir(root.join(".urb/log/.samestep-roll")).unwrap();
        let migrate = |options: &[&str]| {
            let output = run(&[&["migrate", text(&root)], options].concat());
            assert!(output.status.success(), "{disk:?} {options:?}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let steps = |options: &[&str]| {
            let report: Value = serde_json::from_str(&migrate(options)).unwrap();
            report["steps"].as_array().unwrap().clone()
        };
        let before = tree(&root);
        let shown = migrate(&["--dry-run"]);
        let planned = steps(&["--dry-run", "--json"]);
        assert_eq!(tree(&root), before, "{disk:?}");
        let lines: Vec<String> =
            planned.iter().map(|step| format!("would {}", step.as_str().unwrap())).collect();
        assert_eq!(shown.lines().collect::<Vec<_>>(), lines, "{disk:?}");
        assert_eq!(steps(&["--json"]), planned, "{disk:?}");
        assert_eq!(epochs(&root), [0, 30], "{disk:?}");
        assert_eq!(migrate(&[]), "nothing to do\n", "{disk:?}");
    }
}

/// If Vere 2.x has chopped the log, only its last event is left. The log is sound before and after the migration.
#[test]
fn a_chopped_log_stays_sound() {
    let dir = scratch();
    let [root, copy, back] = ["pier", "copy", "back"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Flat, 0);
    let log = root.join(".urb/log");
    fs::create_dir(log.join("chop")).unwrap();
    fs::write(log.join("chop/data_1-29.mdb.bak"), "the older events").unwrap();
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let mut writer = EpochWriter::open(&log, 29, Layout::VERE, WRITE, &guard).unwrap();
    writer.append([StoredEvent { mug: 31, jam: &jam(30) }.encode()]).unwrap();
    writer.close();
    put_snapshot(&root.join(".urb/chk"), 30);
    let all = events(&root);
    assert!(all.len() == 1 && all.contains_key(&30));
    for words in [
        &["verify", text(&root)][..],
        &["migrate", text(&root)],
        &["verify", text(&root)],
        &["dump", text(&root)],
        &["export", text(&root), text(&copy)],
        &["import", text(&copy), text(&back)],
    ] {
        let output = run(words);
        assert!(output.status.success(), "{words:?}: {output:?}");
    }
    assert_eq!((events(&root), events(&back)), (all.clone(), all));
}

/// If no new epoch can start, the command does not say that there is nothing to do.
#[test]
fn an_old_snapshot_is_refused() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 30);
    put_snapshot(&root.join(".urb/chk"), 20);
    for (words, code) in [(&["migrate"][..], 1), (&["migrate", "--dry-run"], 0)] {
        let output = run(&[words, &[text(&root)]].concat());
        assert_eq!((output.status.code(), output.stdout.len()), (Some(code), 0), "{words:?}");
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains("includes events up to 20"), "{words:?}: {said}");
    }
}

/// If the event of an epoch's snapshot is unknown, the events before the epoch are not removed.
#[test]
fn chop_needs_a_start_that_is_known() {
    let (_dir, root) = three_epochs();
    set_layout(&root.join(".urb/log/0i60"), 77);
    let before = tree(&root);
    let output = run(&["chop", text(&root), "--keep", "1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(tree(&root), before);
}
