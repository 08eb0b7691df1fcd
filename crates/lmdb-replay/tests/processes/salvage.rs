//! `salvage` copies or reports every event of a corrupt log, and `verify` of the new log reports the same losses.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::vere::{DiskVersion, StoredEvent};
use samestep_lmdb_replay::{DataFile, EpochWriter, Layout};
use samestep_test_support::size;
use serde_json::Value;

use crate::corruptions::{CORRUPTIONS, change_pages_of};
use crate::model::{
    WRITE, append, copy_tree, events, jam, make_pier, make_three_epochs, outcome, put_snapshot, run, scratch,
    text, tree,
};

type Events = BTreeMap<u64, Vec<u8>>;

/// The expected result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// All events are copied, and the new log is sound.
    All,
    /// Exactly these events are missing.
    Lost(u64, u64),
    /// All known events are copied, but there may have been more.
    UnknownEnd,
}

/// The example in `--help` verifies the new pier, even if events are missing.
#[test]
fn the_example_verifies_after_a_loss() {
    let dir = scratch();
    let root = dir.path().join("broken-zod");
    make_three_epochs(&root);
    fs::remove_dir_all(root.join(".urb/log/0i40")).unwrap();
    let help = String::from_utf8(run(&["salvage", "--help"]).stdout).unwrap();
    let example = help.split_once("Examples:\n").unwrap().1.replace("samestep-lmdb", "\"$0\"");
    let mut shell = Command::new("sh");
    shell.args(["-c", example.as_str(), env!("CARGO_BIN_EXE_samestep-lmdb")]).current_dir(dir.path());
    let shown = String::from_utf8(shell.output().unwrap().stdout).unwrap();
    assert!(shown.contains("events 41 to 60: missing") && shown.contains("41 events read"), "{shown}");
}

/// The output has no `1 epochs` and no `events 61 to 61`.
#[test]
fn counts_of_one_are_printed_in_the_singular() {
    let dir = scratch();
    let [root, saved, small] = ["pier", "saved", "small"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    change_pages_of(&root.join(".urb/log/0i60/data.mdb"), 61, |page| page.fill(0));
    let salvaged = String::from_utf8(run(&["salvage", text(&root), text(&saved)]).stdout).unwrap();
    assert!(salvaged.contains("\nevent 61: missing\n"), "{salvaged}");
    make_pier(&small, DiskVersion::Epochs, 9);
    let verified = String::from_utf8(run(&["verify", text(&small)]).stdout).unwrap();
    assert!(verified.starts_with("sound: 1 epoch, 9 events read\n"), "{verified}");
}

#[test]
fn log_without_its_boot_events_is_incomplete() {
    for disk in [DiskVersion::Epochs, DiskVersion::Flat] {
        for (last, code, line) in [(0, 2, "no event was found"), (1, 2, "event 2: missing"), (2, 0, "")] {
            let dir = scratch();
            let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
            make_pier(&root, disk, last);
            fs::remove_dir_all(root.join(".urb/chk")).unwrap();
            let (found, shown) = outcome(&["salvage", text(&root), text(&saved)]);
            assert!(found == Some(code) && shown.contains(line), "{disk:?} {last}: {shown}");
            assert_eq!(shown.contains("cannot be replayed"), last == 0, "{shown}");
            assert_eq!(outcome(&["verify", text(&saved)]).0, Some(code));
        }
    }
}

/// All readable events of all files.
fn events_around_gaps(root: &Path) -> Events {
    let log_dir = root.join(".urb/log");
    let mut files = vec![log_dir.join("data.mdb")];
    files.extend(
        Layout::VERE.epochs_in(&log_dir).unwrap().into_iter().map(|epoch| epoch.path.join("data.mdb")),
    );
    let mut events = Events::new();
    for file in files {
        let file = DataFile::open(file).unwrap();
        let Some(table) = file.table(b"EVENTS").unwrap() else { continue };
        let mut reader = file.events(table).unwrap();
        while let Some(event) = reader.next_event().unwrap() {
            assert!(
                events.insert(event.number, event.value.to_vec()).is_none(),
                "event {} twice",
                event.number
            );
        }
    }
    events
}

/// Corrupts a pier of epochs with events 1 to 40, 41 to 60, and 61 alone, and salvages it.
fn check(what: &str, expected: Expected, corruption: impl Fn(&Path)) {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    let all = events(&root);
    corruption(&root);
    check_salvage(what, expected, &all, &root, &saved);
}

fn check_salvage(what: &str, expected: Expected, all: &Events, root: &Path, saved: &Path) {
    let before = tree(root);
    let output = run(&["salvage", "--json", text(root), text(saved)]);
    assert_eq!(tree(root), before, "{what}: the corrupt pier is only read");
    let report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{what}: {output:?}"));
    let (first, last) = match expected {
        Expected::Lost(first, last) => (first, last),
        _ => (1, 0),
    };
    let kept: Events =
        all.iter().filter(|(n, _)| !(first..=last).contains(n)).map(|(n, v)| (*n, v.clone())).collect();
    let found = events_around_gaps(saved);
    assert_eq!(found.keys().collect::<Vec<_>>(), kept.keys().collect::<Vec<_>>(), "{what}: {report}");
    assert_eq!(found, kept, "{what}: values");
    let code = if expected == Expected::All { 0 } else { 2 };
    assert_eq!(output.status.code(), Some(code), "{what}: {report}");
    let missing = if first <= last { serde_json::json!([[first, last]]) } else { serde_json::json!([]) };
    assert_eq!(report["missing"], missing, "{what}: {report}");
    let verified = run(&["verify", text(saved)]);
    let said = String::from_utf8(verified.stdout).unwrap();
    assert_eq!(verified.status.code(), Some(code), "{what}: {said}");
    let range = if first == last { first.to_string() } else { format!("{first} to {last}") };
    match expected {
        Expected::All => assert!(said.contains("sound: "), "{what}: {said}"),
        Expected::Lost(..) => {
            assert!(said.contains(&format!("events {range} of the original")), "{what}: {said}");
        }
        Expected::UnknownEnd => assert!(said.contains("is not known"), "{what}: {said}"),
    }
}

const EPOCH: &str = ".urb/log/0i40";

/// A sound pier is copied completely, with its rocks and snapshots.
#[test]
fn intact_pier_is_copied_completely() {
    check("whole", Expected::All, |_| ());
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    fs::create_dir(root.join(".urb/roc")).unwrap();
    fs::write(root.join(".urb/roc/60.jam"), "a rock").unwrap();
    assert!(run(&["salvage", text(&root), text(&saved)]).status.success());
    for name in [".urb/roc/60.jam", ".urb/chk/south.bin", ".urb/log/0i60/north.bin", ".urb/log/0i40/epoc.txt"]
    {
        assert_eq!(fs::read(root.join(name)).unwrap(), fs::read(saved.join(name)).unwrap(), "{name}");
    }
}

#[test]
fn corrupt_files_are_salvaged() {
    let data = |root: &Path| root.join(EPOCH).join("data.mdb");
    check("a leaf, and its older copies with event 50", Expected::Lost(50, 60), |root| {
        change_pages_of(&data(root), 50, |page| page.fill(0));
    });
    check("the newest epoch's only event", Expected::Lost(61, 61), |root| {
        change_pages_of(&root.join(".urb/log/0i60/data.mdb"), 61, |page| page.fill(0));
    });
    check("an epoch without its data file", Expected::Lost(41, 60), |root| {
        fs::remove_file(data(root)).unwrap();
    });
    check("an epoch that is gone", Expected::Lost(41, 60), |root| {
        fs::remove_dir_all(root.join(EPOCH)).unwrap();
    });
    check("the newest epoch without meta pages", Expected::UnknownEnd, |root| {
        let data = root.join(".urb/log/0i60/data.mdb");
        let mut bytes = fs::read(&data).unwrap();
        bytes[..8192].fill(0);
        fs::write(data, bytes).unwrap();
    });
    check("an empty file instead of META", Expected::All, |root| {
        fs::write(root.join(".urb/log/data.mdb"), "").unwrap();
    });
}

/// If the end of a log is lost, there is no gap, but it is still reported.
#[test]
fn lost_end_of_the_log_is_reported() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 400);
    // Only the log itself shows its last event.
    fs::remove_dir_all(root.join(".urb/chk")).unwrap();
    let all = events(&root);
    let data = root.join(".urb/log/0i0/data.mdb");
    for number in 300..=400 {
        change_pages_of(&data, number, |page| page.fill(0));
    }
    let first = 1 + run(&["salvage", text(&root), text(&saved)]).status.code().map_or(0, |code| {
        assert_eq!(code, 2);
        *events_around_gaps(&saved).keys().last().unwrap()
    });
    assert!((200..=300).contains(&first), "{first}");
    fs::remove_dir_all(&saved).unwrap();
    check_salvage("the end", Expected::Lost(first, 400), &all, &root, &saved);
}

/// Events are copied from every location: from the file beside the epochs, an epoch that begins too late, two
/// directories of one epoch, and one that an interrupted command moved aside.
#[test]
fn events_outside_their_epoch_are_found() {
    let log = |root: &Path| root.join(".urb/log");
    check("beside the epochs", Expected::All, |root| {
        fs::rename(log(root).join("0i60/data.mdb"), log(root).join("data.mdb")).unwrap();
        fs::remove_dir_all(log(root).join("0i60")).unwrap();
        put_snapshot(&root.join(".urb/chk"), 61);
    });
    check("two directories", Expected::All, |root| {
        copy_tree(&log(root).join("0i40"), &log(root).join("0i040"));
    });
    check("put aside", Expected::All, |root| {
        fs::rename(log(root).join("0i0"), log(root).join(".samestep-chop-0i0")).unwrap();
    });
    // An epoch whose directory has a greater number than the event before its first one.
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 30);
    let all = events(&root);
    fs::rename(log(&root).join("0i0"), log(&root).join("0i10")).unwrap();
    let output = run(&["salvage", "--json", text(&root), text(&saved)]);
    assert_eq!(events_around_gaps(&saved), all, "{output:?}");
}

/// The parts of a flat log that an old runtime chopped are joined again.
#[test]
fn chopped_flat_log_is_salvaged() {
    let temp = scratch();
    let [root, saved, newer] = ["pier", "saved", "newer"].map(|name| temp.path().join(name));
    make_pier(&root, DiskVersion::Flat, 30);
    let all = events(&root);
    let log = root.join(".urb/log");
    fs::create_dir(log.join("chop")).unwrap();
    fs::rename(log.join("data.mdb"), log.join("chop/data_1-30.mdb.bak")).unwrap();
    // Only the last event is left.
    make_pier(&newer, DiskVersion::Flat, 0);
    let guard = lock::write(&temp.path().join("lock"), ProcessIds::Honour).unwrap();
    let dir = newer.join(".urb/log");
    let mut writer = EpochWriter::open(&dir, 29, Layout::VERE, WRITE, &guard).unwrap();
    writer.append([&all[&30]]).unwrap();
    writer.close();
    fs::rename(dir.join("data.mdb"), log.join("data.mdb")).unwrap();
    check_salvage("chopped", Expected::All, &all, &root, &saved);
    assert!(!saved.join(".urb/log/0i0").exists(), "a flat log stays one");
}

/// If a salvaged pier is salvaged again, the earlier losses are reported again, also at the end of the log.
#[test]
fn earlier_losses_are_not_forgotten() {
    let dir = scratch();
    let [root, saved, again] = ["pier", "saved", "again"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    change_pages_of(&root.join(".urb/log/0i60/data.mdb"), 61, |page| page.fill(0));
    assert_eq!(run(&["salvage", text(&root), text(&saved)]).status.code(), Some(2));
    // Now only the record of the first salvage shows that there was an event 61.
    fs::remove_dir_all(saved.join(".urb/chk")).unwrap();
    let all = events(&saved);
    check_salvage("salvaged before", Expected::Lost(61, 61), &all, &saved, &again);
}

/// If a snapshot does not fit on the new disk, it is not reported as unreadable: `salvage` fails with the error of the
/// disk.
#[test]
fn a_salvage_that_does_not_fit_fails() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 9);
    // The size limit for files is 256 KiB. Only this file is larger.
    fs::write(root.join(".urb/chk/north.bin"), vec![7; 1 << 20]).unwrap();
    let script = "ulimit -f 512; trap '' XFSZ; exec \"$0\" salvage \"$1\" \"$2\"";
    let program = env!("CARGO_BIN_EXE_samestep-lmdb");
    let output =
        Command::new("sh").args(["-c", script, program, text(&root), text(&saved)]).output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("north.bin") && said.contains("File too large"), "{said}");
    assert!(!saved.join(".urb").exists());
    assert!(run(&["salvage", text(&root), text(&saved)]).status.success());
}

/// If the value of an event is corrupt, an older version of its page replaces it. If there is none, the value is copied
/// and reported.
#[test]
fn corrupt_value_is_replaced_or_reported() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 20);
    let all = events(&root);
    let data = root.join(".urb/log/0i0/data.mdb");
    let stored = StoredEvent { mug: 6, jam: &jam(5) }.encode();
    let whole = fs::read(&data).unwrap();
    let offsets: Vec<usize> =
        (0..whole.len() - stored.len()).filter(|at| whole[*at..].starts_with(&stored)).collect();
    assert!(offsets.len() > 1, "the event is on a page in use and on an older one");
    let corrupt = |offsets: &[usize]| {
        let mut bytes = whole.clone();
        for at in offsets {
            // A back-reference to an invalid position.
            bytes[at + 4..at + stored.len()].fill(0xFF);
        }
        fs::write(&data, bytes).unwrap();
    };
    for at in &offsets {
        corrupt(&[*at]);
        check_salvage("one copy", Expected::All, &all, &root, &saved);
        fs::remove_dir_all(&saved).unwrap();
    }
    corrupt(&offsets);
    let output = run(&["salvage", "--json", text(&root), text(&saved)]);
    assert_eq!(output.status.code(), Some(2));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["damaged"], serde_json::json!([[5, 5]]));
    assert_eq!(events_around_gaps(&saved).len(), 20);
    assert_eq!(run(&["verify", text(&saved)]).status.code(), Some(2));
}

/// A log that does not begin with event 1 and has no state to start from is reported as a problem.
#[test]
fn log_without_a_start_is_reported() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    for name in ["log/0i0", "log/0i40", "chk"] {
        fs::remove_dir_all(root.join(".urb").join(name)).unwrap();
    }
    fs::remove_file(root.join(".urb/log/0i60/north.bin")).unwrap();
    append(&root, 70);
    let output = run(&["salvage", text(&root), text(&saved)]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8(output.stdout).unwrap().contains("the new log cannot be replayed"));
    assert_eq!(events_around_gaps(&saved).len(), 10);
}

/// Whether the bytes of an event are on some page: its entry, with the value or with the number of the value's first
/// page.
fn is_on_a_page(files: &[Vec<u8>], number: u64, value: &[u8]) -> bool {
    let key = number.to_le_bytes();
    files.iter().flat_map(|file| file.as_chunks::<4096>().0.iter().skip(2).map(move |page| (file, page))).any(
        |(file, page)| {
            let word = |at: usize| usize::from(u16::from_le_bytes([page[at], page[at + 1]]));
            let is_leaf = page[10..12] == [2, 0] && word(12) <= 4096;
            let mut entries = (16..word(12).max(16)).step_by(2).map(word).filter_map(|at| page.get(at + 8..));
            is_leaf
                && entries.any(|entry| {
                    let Some(rest) = entry.strip_prefix(&key) else { return false };
                    let long = rest.first_chunk::<8>().map(|page| u64::from_le_bytes(*page));
                    let long =
                        long.and_then(|page| usize::try_from(page).ok()?.checked_mul(4096)?.checked_add(16));
                    rest.starts_with(value)
                        || long.and_then(|at| file.get(at..)).is_some_and(|bytes| bytes.starts_with(value))
                })
        },
    )
}

/// All data files of a log, including those that interrupted commands moved aside.
fn data_files(dir: &Path) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(data_files(&path));
        } else if path.ends_with("data.mdb") {
            files.push(fs::read(path).unwrap());
        }
    }
    files
}

/// Salvages a pier that had the events `all`. Each of them must be copied, or be on no page and reported as missing,
/// both by the command and by `verify` of the new pier.
fn check_all_or_named(what: &str, all: &Events, root: &Path, saved: &Path) {
    let words = ["salvage", "--json", text(root), text(saved)];
    let mut output = run(&words);
    if String::from_utf8_lossy(&output.stderr).contains("--who") {
        output = run(&[&words[..], &["--who", "256", "--life", "2", "--fake"]].concat());
    }
    let report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{what}: {output:?}"));
    let found = events_around_gaps(saved);
    let files = data_files(&root.join(".urb/log"));
    let named = |key: &str, number: u64| {
        let mut ranges = report[key].as_array().unwrap().iter();
        ranges.any(|range| (range[0].as_u64().unwrap()..=range[1].as_u64().unwrap()).contains(&number))
    };
    let last = found.keys().last().copied().unwrap_or(0);
    let mut lost_count = 0;
    for (number, value) in all {
        let written = found.get(number);
        let (is_missing, is_corrupt) = (named("missing", *number), named("damaged", *number));
        if written == Some(value) {
            assert!(!is_missing && !is_corrupt, "{what}: event {number} is there: {report}");
            continue;
        }
        lost_count += 1;
        assert!(!is_on_a_page(&files, *number, value), "{what}: event {number} can be read: {report}");
        let is_reported = match written {
            Some(_) => is_corrupt,
            None => is_missing || report["end_is_unknown"] == true && *number > last,
        };
        assert!(is_reported, "{what}: event {number} is lost: {report}");
    }
    let is_complete = lost_count == 0 && report["end_is_unknown"] == false;
    assert!(is_complete || output.status.code() == Some(2), "{what}: {output:?}");
    let verified = String::from_utf8(run(&["verify", text(saved)]).stdout).unwrap();
    for range in ["missing", "damaged"].iter().flat_map(|key| report[key].as_array().unwrap()) {
        let (first, last) = (&range[0], &range[1]);
        let range = if first == last { first.to_string() } else { format!("{first} to {last}") };
        assert!(verified.contains(&range), "{what}: {range} is lost: {verified}");
    }
    assert!(is_complete || verified.contains("this log was salvaged"), "{what}: {verified}");
}

/// Runs `salvage` after each of the known ways to corrupt a log.
#[test]
fn every_event_is_written_or_named() {
    let dir = scratch();
    let [whole, root, saved] = ["whole", "pier", "saved"].map(|name| dir.path().join(name));
    make_three_epochs(&whole);
    let all = events(&whole);
    for corruption in CORRUPTIONS {
        copy_tree(&whole, &root);
        (corruption.make)(&root);
        // Nothing shows that there were epochs before the first one, like after a chop.
        let names = ["0i0", ".samestep-chop-0i0"];
        let is_chopped = !names.iter().any(|name| root.join(".urb/log").join(name).exists());
        let known = all.iter().filter(|(number, _)| !is_chopped || **number > 40);
        let known = known.map(|(number, value)| (*number, value.clone())).collect();
        check_all_or_named(corruption.what, &known, &root, &saved);
        fs::remove_dir_all(&root).unwrap();
        fs::remove_dir_all(&saved).unwrap();
    }
}

/// Zeroes each page of each data file, and truncates the file at each page.
#[test]
fn every_event_around_a_lost_page_is_written_or_named() {
    let dir = scratch();
    let [epochs, flat, saved] = ["epochs", "flat", "saved"].map(|name| dir.path().join(name));
    make_three_epochs(&epochs);
    make_pier(&flat, DiskVersion::Flat, 150);
    let files = [
        (&epochs, "data.mdb"),
        (&epochs, "0i0/data.mdb"),
        (&epochs, "0i40/data.mdb"),
        (&epochs, "0i60/data.mdb"),
    ];
    for (root, name) in files.into_iter().chain([(&flat, "data.mdb")]) {
        let all = events(root);
        let path = root.join(".urb/log").join(name);
        let bytes = fs::read(&path).unwrap();
        // Both meta pages, and by default every third of the others.
        for page in (0..2).chain((2..bytes.len() / 4096).step_by(size(3, 1))) {
            let mut zeroed = bytes.clone();
            zeroed[page * 4096..][..4096].fill(0);
            for (what, corrupt) in [("zero", &zeroed[..]), ("cut off", &bytes[..page * 4096 + 100])] {
                fs::write(&path, corrupt).unwrap();
                check_all_or_named(&format!("{name} page {page} is {what}"), &all, root, &saved);
                fs::remove_dir_all(&saved).unwrap();
            }
        }
        fs::write(&path, bytes).unwrap();
    }
}
