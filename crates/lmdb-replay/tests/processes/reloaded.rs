//! Tests piers whose tables are not in Vere's order, as after `mdb_dump` and `mdb_load`.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_lmdb_replay::vere::DiskVersion;
use samestep_test_support::{c, require};

use crate::model::{append, events, json, make_pier, outcome, run, scratch, text};

/// Replaces each occurrence of `old` in a file.
fn replace(path: &Path, old: &[u8], new: &[u8]) {
    let mut bytes = fs::read(path).unwrap();
    let offsets: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(old)).collect();
    assert!(!offsets.is_empty());
    for at in offsets {
        bytes[at..at + new.len()].copy_from_slice(new);
    }
    fs::write(path, bytes).unwrap();
}

/// With more than 255 events, the order of the keys as bytes differs from their order as numbers.
#[test]
fn events_without_integer_keys_are_one_finding_and_salvage_copies_all() {
    let tools = scratch();
    require!(c::probe_liblmdb(tools.path()));
    let reload = c::compile(tools.path(), "reload", include_str!("../c/reload.c"), &["-llmdb"]);
    for (file, is_reloaded) in
        ["data.mdb", "0i0/data.mdb", "0i300/data.mdb"].iter().flat_map(|file| [(file, true), (file, false)])
    {
        let dir = scratch();
        let [root, to, copy] = ["pier", "new", "copy.mdb"].map(|name| dir.path().join(name));
        let is_flat = *file == "data.mdb";
        make_pier(&root, if is_flat { DiskVersion::Flat } else { DiskVersion::Epochs }, 300);
        if file.starts_with("0i300") {
            assert!(run(&["roll", text(&root)]).status.success());
            append(&root, 520);
        }
        let (expected, path) = (events(&root), root.join(".urb/log").join(file));
        if is_reloaded {
            assert!(Command::new(&reload).args([&path, &copy]).status().unwrap().success());
            fs::rename(&copy, &path).unwrap();
        } else {
            replace(&path, b"EVENTS\0\0\0\0\x08", b"EVENTS\0\0\0\0\0");
        }

        let report = json(&run(&["verify", "--json", text(&root)]));
        let [finding] = &report["findings"].as_array().unwrap()[..] else { panic!("{file}: {report}") };
        assert!(
            finding["lost"] == "nothing" && finding["advice"].to_string().contains("`salvage`"),
            "{report}"
        );
        let mut commands =
            vec!["info", "epochs", "verify", "dump", "stats", if is_flat { "migrate" } else { "roll" }];
        // These piers cannot boot, so a replay does not reach a later epoch.
        commands.extend((!file.starts_with("0i300")).then_some("play"));
        for command in commands {
            let (code, said) = outcome(&[command, text(&root)]);
            let has_invented_number =
                said.split_whitespace().any(|word| word.parse::<u64>().is_ok_and(|number| number > 1 << 48));
            assert!(
                said.contains("lacks the flag for integer keys") && !has_invented_number,
                "{file}, {command}: {said}"
            );
            assert_eq!(code, Some(2), "{file}, {command}: {said}");
        }

        for words in [&["salvage", text(&root), text(&to)][..], &["verify", text(&to)]] {
            let (code, said) = outcome(words);
            assert_eq!(code, Some(0), "{file}: {said}");
        }
        assert!(events(&to) == expected, "{file}: the events differ");
    }
}

#[test]
fn meta_out_of_order_is_corruption() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 5);
    replace(&root.join(".urb/log/0i0/data.mdb"), b"fake", b"zake");
    let (code, said) = outcome(&["verify", text(&root)]);
    assert!(code == Some(2) && said.contains("is out of order"), "{said}");
}
