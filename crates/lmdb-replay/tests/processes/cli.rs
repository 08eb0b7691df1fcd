//! Tests the output and the exit codes of the command, and that commands which only inspect a pier do not change it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::vere::maintain::Appender;
use samestep_lmdb_replay::vere::{Access, DiskVersion, Pier, StoredEvent};
use samestep_lmdb_replay::{EpochWriter, Layout};
use samestep_test_support::{Mount, skip};
use serde_json::Value;

use crate::model::{
    WRITE, command, copy_tree, events, hex, json, make_pier, make_three_epochs, outcome, oversized_jam,
    put_snapshot, run, scratch, text, three_epochs, tree,
};

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

const LOOKING: [&[&str]; 12] = [
    &["info"],
    &["info", "--json"],
    &["epochs"],
    &["epochs", "--json"],
    &["verify"],
    &["verify", "--json"],
    &["dump"],
    &["dump", "--json"],
    &["stats"],
    &["lock"],
    &["roll", "--dry-run"],
    &["chop", "--keep", "1", "--dry-run"],
];

/// No byte, no name and no lock file changes, in a sound and in a corrupt pier, on a writable and on a read-only file
/// system.
#[test]
fn inspection_changes_no_file() {
    let (dir, sound) = three_epochs();
    let corrupt = dir.path().join("corrupt");
    copy_tree(&sound, &corrupt);
    let data = corrupt.join(".urb/log/0i40/data.mdb");
    let mut bytes = fs::read(&data).unwrap();
    bytes[3 * 4096..4 * 4096].fill(0);
    fs::write(&data, bytes).unwrap();
    for root in [&sound, &corrupt] {
        inspect(root, root);
        let mounted = dir.path().join("mounted");
        fs::create_dir_all(&mounted).unwrap();
        match Mount::new(&["--bind", "-o", "ro", text(root)], &mounted) {
            Ok(_mount) => inspect(root, &mounted),
            Err(missing) => skip(&missing),
        }
    }
}

/// Runs all inspecting commands on `at`, which shows the pier `root`.
fn inspect(root: &Path, at: &Path) {
    let before = tree(root);
    for words in LOOKING {
        let output = run(&[words, &[text(at)]].concat());
        let is_refused = at != root && words.contains(&"--dry-run");
        let codes = if is_refused { [5, 2] } else { [0, 2] };
        assert!(codes.map(Some).contains(&output.status.code()), "{words:?}: {output:?}");
        assert_eq!(tree(root), before, "{words:?}");
    }
    let shown = run(&["show", text(at), "3"]);
    assert!(shown.status.success(), "{shown:?}");
    assert_eq!(tree(root), before, "show");
}

/// The exit codes match those in `--help`.
#[test]
fn exit_codes_match_the_outcome() {
    let (dir, root) = three_epochs();
    let pier = text(&root);
    for (words, code) in [
        (&["--help"][..], 0),
        (&["verify", pier], 0),
        (&["verify", "--no-such-flag", pier], 1),
        (&["verify", text(dir.path())], 1),
        (&["show", pier, "62"], 1),
        (&["show", pier, "61"], 0),
        (&["chop", "--keep", "0", pier], 1),
    ] {
        assert_eq!(run(words).status.code(), Some(code), "{words:?}");
    }
    let data = root.join(".urb/log/0i0/data.mdb");
    fs::OpenOptions::new().write(true).open(&data).unwrap().set_len(3 * 4096).unwrap();
    for words in
        [&["verify", pier][..], &["verify", "--json", pier], &["dump", pier], &["chop", "--keep", "3", pier]]
    {
        let expected = if words[0] == "chop" { 0 } else { 2 };
        assert_eq!(run(words).status.code(), Some(expected), "{words:?}");
    }
    // The corrupt epoch can be removed, but not kept.
    assert_eq!(run(&["chop", "--keep", "2", pier]).status.code(), Some(0));
    assert_eq!(events(&root).len(), 21);
}

/// `show` refuses an event after the end of the log. `dump` prints none, and says why.
#[test]
fn events_after_the_end_are_named() {
    let (_dir, root) = three_epochs();
    for (words, code) in [(["show", text(&root), "62"], 1), (["dump", text(&root), "--from=62"], 0)] {
        let output = run(&words);
        assert_eq!((output.status.code(), output.stdout.len()), (Some(code), 0), "{words:?}");
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains("event 62 is after the end of the log"), "{words:?}: {said}");
    }
}

/// If a data file cannot be read, an overview names it and exits with 2.
#[test]
fn an_overview_names_unreadable_files() {
    let (_dir, root) = three_epochs();
    let newest = root.join(".urb/log/0i60/data.mdb");
    fs::write(&newest, "").unwrap();
    let error = format!("{}: the file has 0 bytes", newest.display());
    for words in [&["info"][..], &["info", "--json"], &["epochs"], &["epochs", "--json"]] {
        let output = run(&[words, &[text(&root)]].concat());
        assert_eq!(output.status.code(), Some(2), "{words:?}");
        assert!(String::from_utf8(output.stderr).unwrap().contains(&error), "{words:?}");
    }
    let shown = stdout(&run(&["info", text(&root)]));
    assert!(shown.contains("events    1 to 60; 1 data file cannot be read\n"), "{shown}");
    let info = json(&run(&["info", "--json", text(&root)]));
    assert_eq!((&info["last"], &info["unreadable"]), (&60.into(), &serde_json::json!([text(&newest)])));
}

/// If the reader of the output has gone, as with `| head`, a command still does its work and keeps its exit code.
#[test]
fn closed_stdout_does_not_change_the_outcome() {
    let (_dir, root) = three_epochs();
    let pier = text(&root);
    let check = |words: &[&str], code| {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = command(words).stdout(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{words:?}: {output:?}");
        assert!(!String::from_utf8_lossy(&output.stderr).contains("panicked"), "{words:?}: {output:?}");
    };
    for words in [&["info", pier][..], &["lock", pier], &["dump", pier], &["verify", pier]] {
        check(words, 0);
    }
    let data = root.join(".urb/log/0i0/data.mdb");
    fs::OpenOptions::new().write(true).open(&data).unwrap().set_len(3 * 4096).unwrap();
    for words in [&["verify", pier][..], &["verify", "--json", pier], &["info", pier], &["epochs", pier]] {
        check(words, 2);
    }
    check(&["chop", "--keep", "2", pier], 0);
    assert_eq!(events(&root).len(), 21);
}

/// If the reader of the messages has gone, as after `2>&1 | head`, a command keeps its exit code.
#[test]
fn closed_stderr_does_not_change_the_outcome() {
    let (_dir, root) = three_epochs();
    fs::write(root.join(".urb/log/0i40/data.mdb"), "").unwrap();
    for name in ["info", "epochs", "dump", "stats"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = command(&[name, text(&root)]).stderr(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{name}: {output:?}");
    }
}

/// Each finding has the problem, the location, the loss and the remedy.
#[test]
fn json_findings_have_problem_location_loss_and_remedy() {
    let (_dir, root) = three_epochs();
    fs::remove_file(root.join(".urb/log/0i40/epoc.txt")).unwrap();
    fs::write(root.join(".urb/log/0i60/epoc.txt"), "").unwrap();
    fs::write(root.join(".urb/log/0i99"), "").unwrap();
    fs::create_dir(root.join(".urb/log/0i0060")).unwrap();
    let output = run(&["verify", "--json", text(&root)]);
    assert_eq!(output.status.code(), Some(2));
    let found = json(&output);
    assert_eq!(found["is_sound"], false);
    let findings: Vec<(u64, &str)> = found["findings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|finding| {
            for key in ["severity", "path", "what", "lost", "advice"] {
                assert!(finding[key].as_str().is_some_and(|text| !text.is_empty()), "{key}: {finding}");
            }
            (finding["invariant"].as_u64().unwrap(), finding["what"].as_str().unwrap())
        })
        .collect();
    for expected in [
        (11, "this is a file, but has the name of an epoch's directory"),
        (11, "this directory and 0i0060 are both epoch 60"),
        (3, "epoc.txt is missing: Vere 3.0 deletes such an epoch with all its events"),
        (3, "epoc.txt is empty"),
    ] {
        assert!(findings.contains(&expected), "{expected:?} in {findings:?}");
    }
}

/// An epoch with events is never deleted because a text file is missing, as Vere 3.0 does.
#[test]
fn no_epoch_is_deleted_for_a_missing_text_file() {
    let (_dir, root) = three_epochs();
    let expected = events(&root);
    for name in ["epoc.txt", "vere.txt"] {
        fs::remove_file(root.join(".urb/log/0i60").join(name)).unwrap();
    }
    for words in [&["info"][..], &["verify"], &["roll"], &["chop", "--keep", "9"], &["migrate"], &["dump"]] {
        run(&[words, &[text(&root)]].concat());
        assert_eq!(events(&root), expected, "{words:?}");
    }
}

/// `roll` works after an epoch with one event, which Vere treats as empty, and refuses a stale snapshot.
#[test]
fn roll_takes_an_epoch_of_one_event_and_no_stale_snapshot() {
    let (_dir, root) = three_epochs();
    put_snapshot(&root.join(".urb/chk"), 60);
    let refused = run(&["roll", text(&root)]);
    assert_eq!(refused.status.code(), Some(1));
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("includes events up to 60, but the log ends with event 61"), "{said}");
    put_snapshot(&root.join(".urb/chk"), 61);
    assert!(run(&["roll", text(&root)]).status.success());
    let listed = json(&run(&["epochs", "--json", text(&root)]));
    let names: Vec<&str> =
        listed["epochs"].as_array().unwrap().iter().map(|epoch| epoch["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["0i0", "0i40", "0i60", "0i61"]);
    assert_eq!(listed["epochs"][3]["snapshot"]["event"], 61);
    // The newest epoch is empty now, so there is nothing to do.
    assert_eq!(stdout(&run(&["roll", text(&root)])), "nothing to do\n");
}

/// If the layout of a snapshot is unknown, `roll` needs its event from the caller.
#[test]
fn roll_needs_the_event_number_of_an_unknown_snapshot() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 9);
    fs::write(root.join(".urb/chk/south.bin"), [7; 100]).unwrap();
    assert_eq!(run(&["roll", text(&root)]).status.code(), Some(1));
    assert_eq!(run(&["roll", text(&root), "--snapshot-at", "8"]).status.code(), Some(1));
    assert_eq!(run(&["roll", text(&root), "--snapshot-at", "9"]).status.code(), Some(0));
}

/// With little address space, reading works, and the error of writing has the remedy.
#[test]
#[cfg(target_os = "linux")]
fn a_map_that_is_refused_can_be_made_smaller() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 9);
    let limited = |words: &[&str]| {
        let mut shell = Command::new("sh");
        shell.args(["-c", "ulimit -v 4000000 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_samestep-lmdb")]);
        shell.args(words).output().unwrap()
    };
    assert_eq!(limited(&["verify", text(&root)]).status.code(), Some(0));
    let refused = limited(&["roll", text(&root)]);
    assert_eq!(refused.status.code(), Some(5), "{refused:?}");
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("1099511627776 bytes of address space cannot be mapped: set a smaller"), "{said}");
    assert_eq!(limited(&["roll", text(&root), "--lmdb-map-size", "1000001"]).status.code(), Some(0));
}

/// `chop` removes no epoch that is still needed.
#[test]
fn chop_refuses_if_the_rest_cannot_be_replayed() {
    let (_dir, root) = three_epochs();
    let before = events(&root);
    fs::remove_file(root.join(".urb/log/0i60/north.bin")).unwrap();
    let refused = run(&["chop", text(&root), "--keep", "1"]);
    assert_eq!(refused.status.code(), Some(1));
    put_snapshot(&root.join(".urb/log/0i60"), 59);
    let refused = run(&["chop", text(&root), "--keep", "1"]);
    assert_eq!(refused.status.code(), Some(1));
    assert_eq!(events(&root), before);
}

/// The findings name snapshots that do not fit the log.
#[test]
fn snapshot_ahead_of_the_log_is_reported() {
    let (_dir, root) = three_epochs();
    put_snapshot(&root.join(".urb/chk"), 1000);
    let said = stdout(&run(&["verify", text(&root)]));
    assert!(said.contains("includes events up to 1000, but the log ends with event 61"), "{said}");
    put_snapshot(&root.join(".urb/chk"), 59);
    let said = stdout(&run(&["verify", text(&root)]));
    assert!(
        said.contains("includes events only up to 59, but the newest epoch starts after event 60"),
        "{said}"
    );
}

/// `salvage` copies all events that can be read, and reports the others.
#[test]
fn salvage_skips_corrupt_pages() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 400);
    let all = events(&root);
    let before = tree(&root);
    // A sound pier is copied completely.
    assert_eq!(run(&["salvage", text(&root), text(&saved)]).status.code(), Some(0));
    assert_eq!(events(&saved), all);
    assert_eq!(tree(&root), before);
    fs::remove_dir_all(&saved).unwrap();

    let data = root.join(".urb/log/0i0/data.mdb");
    let mut bytes = fs::read(&data).unwrap();
    // Every leaf with event 200, and the older versions of these leaves.
    let key = 200_u64.to_le_bytes();
    for page in 2..bytes.len() / 4096 {
        let page = &mut bytes[page * 4096..][..4096];
        if page[10] == 2 && page.windows(8).any(|window| window == key) {
            page.fill(0xEE);
        }
    }
    fs::write(&data, &bytes).unwrap();
    let output = run(&["salvage", "--json", text(&root), text(&saved)]);
    assert_eq!(output.status.code(), Some(2));
    let report = json(&output);
    let missing: Vec<u64> = report["epochs"][0]["missing"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|range| range[0].as_u64().unwrap()..=range[1].as_u64().unwrap())
        .collect();
    assert!(missing.contains(&200) && missing.len() < 100, "{missing:?}");
    // All events that are not reported as missing are there, with the right values.
    let verified = json(&run(&["verify", "--json", text(&saved)]));
    assert_eq!(verified["events"].as_u64(), Some(400 - missing.len() as u64));
    let dumped = run(&["dump", "--json", text(&saved), "--to", &(missing[0] - 1).to_string()]);
    for line in stdout(&dumped).lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        let stored = &all[&event["number"].as_u64().unwrap()];
        assert_eq!(event["jam_hex"], hex(&stored[4..]).as_str());
    }
    assert_eq!(all.keys().filter(|number| !missing.contains(number)).count(), 400 - missing.len());
}

/// Without both meta pages, `salvage` finds nearly all events on the pages themselves.
#[test]
fn salvage_works_without_meta_pages() {
    let dir = scratch();
    let [root, saved] = ["pier", "saved"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 100);
    let all = events(&root);
    let data = root.join(".urb/log/0i0/data.mdb");
    let mut bytes = fs::read(&data).unwrap();
    bytes[..8192].fill(0);
    fs::write(&data, &bytes).unwrap();
    assert_eq!(run(&["verify", text(&root)]).status.code(), Some(2));
    assert_eq!(run(&["salvage", text(&root), text(&saved)]).status.code(), Some(2));
    assert_eq!(events(&saved), all);
}

/// The counts by wire and tag add up to the totals.
#[test]
fn stats_add_up() {
    let (_dir, root) = three_epochs();
    let stats = json(&run(&["stats", "--json", text(&root)]));
    assert_eq!(stats["events"], 61);
    let groups: Vec<(&str, &str, u64)> = stats["groups"]
        .as_array()
        .unwrap()
        .iter()
        .map(|group| {
            (
                group["wire"].as_str().unwrap(),
                group["tag"].as_str().unwrap(),
                group["events"].as_u64().unwrap(),
            )
        })
        .collect();
    assert_eq!(groups, [("/d/term", "%belt", 59), ("boot", "", 2)]);
    let bytes: u64 = events(&root).values().map(|value| value.len() as u64).sum();
    assert_eq!(stats["bytes"], bytes);
}

/// No command writes to a log with an unknown disk or epoch version.
#[test]
fn unknown_versions_are_never_written() {
    let temp = scratch();
    let [known, root, to] = ["known", "pier", "to"].map(|name| temp.path().join(name));
    make_three_epochs(&known);
    let newer_disk = |epoch: &'static str| {
        move |root: &Path| {
            let guard = lock::write(&root.join("lock"), ProcessIds::Honour).unwrap();
            let dir = root.join(".urb/log").join(epoch);
            let mut writer = EpochWriter::open(&dir, 0, Layout::VERE, WRITE, &guard).unwrap();
            writer.put_pairs("META", &[("version", &[4])]).unwrap();
        }
    };
    let newer_epoch = |epoch: &'static str| {
        move |root: &Path| fs::write(root.join(".urb/log").join(epoch).join("epoc.txt"), "3").unwrap()
    };
    let changes: [&dyn Fn(&Path); 5] = [
        &newer_disk(""),
        &newer_disk("0i60"),
        &newer_epoch("0i0"),
        &newer_epoch("0i40"),
        &newer_epoch("0i60"),
    ];
    let mut tried = BTreeSet::new();
    for (at, change) in changes.iter().enumerate() {
        copy_tree(&known, &root);
        change(&root);
        let before = tree(&root);
        let (pier, to) = (text(&root), text(&to));
        for words in [
            &["roll", pier, "--snapshot-at", "61"][..],
            &["chop", pier, "--keep", "1"],
            &["migrate", pier, "--snapshot-at", "61"],
            &["salvage", pier, to],
            &["import", pier, to],
            &["export", pier, to],
            &["export", pier, to, "--dry-run"],
            &["export", pier, to, "--live"],
            &["play", pier],
            &["rock", "save", pier],
            &["rock", "save", pier, "--to", to],
        ] {
            let output = run(words);
            tried.insert(words[0].to_owned());
            let said = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{at} {words:?}: {said}");
            assert!(said.contains("is newer than"), "{at} {words:?}: {said}");
            assert_eq!(tree(&root), before, "{at} {words:?}");
            assert!(!Path::new(to).exists(), "{at} {words:?}");
        }
        let verified = run(&["verify", pier, "--replay"]);
        let said = stdout(&verified);
        assert!(verified.status.code() == Some(2) && said.contains("0 cases of corruption"), "{at}: {said}");
        // Commands that only show the stored data still work.
        assert_eq!(events(&root).len(), 61);
        for words in [
            &["info", pier][..],
            &["epochs", pier],
            &["verify", pier],
            &["verify", pier, "--replay"],
            &["show", pier, "3"],
            &["dump", pier],
            &["stats", pier],
            &["rock", "list", pier],
            &["lock", pier],
            // A log with an unknown version is not replaced either.
            &["salvage", text(&known), pier],
            &["import", text(&known), pier],
        ] {
            let output = run(words);
            assert!(output.status.code().is_some_and(|code| code < 5), "{at} {words:?}: {output:?}");
            assert_eq!(tree(&root), before, "{at} {words:?}");
            tried.insert(words[0].to_owned());
        }
        fs::remove_dir_all(&root).unwrap();
    }
    // In the help, commands are indented by two spaces, and continued lines by more.
    let help = stdout(&run(&["--help"]));
    let commands = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for line in commands.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   ")) {
        let name = line.split_whitespace().next().unwrap();
        assert!(name == "help" || tried.contains(name), "{name} was not tried");
    }
    assert_eq!(tried.len(), 15);
}

/// If the lock file has the id of an unrelated process, every command refuses, and the message names the option to
/// continue.
#[test]
fn force_ignores_the_pid_of_an_unrelated_process() {
    let dir = scratch();
    let [root, to] = ["pier", "to"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    fs::write(root.join(".vere.lock"), format!("{}\n", std::process::id())).unwrap();
    for words in [
        &["verify"][..],
        &["export", "--dry-run"],
        &["import", "--dry-run"],
        &["salvage", "--dry-run"],
        &["export"],
        &["import"],
        &["salvage"],
        &["roll"],
        &["dump"],
    ] {
        let mut arguments = [words, &[text(&root)]].concat();
        if ["export", "import", "salvage"].contains(&words[0]) {
            arguments.push(text(&to));
        }
        let refused = run(&arguments);
        assert_eq!(refused.status.code(), Some(3), "{words:?}");
        assert!(String::from_utf8(refused.stderr).unwrap().contains("--force"), "{words:?}");
        arguments.push("--force");
        assert!(run(&arguments).status.success(), "{words:?}");
        let _removed = fs::remove_dir_all(&to);
        fs::write(root.join(".vere.lock"), format!("{}\n", std::process::id())).unwrap();
    }
}

/// Every remaining event is shown, even after gaps, and the gaps are reported.
#[test]
fn events_after_gaps_are_shown() {
    let dir = scratch();
    let [whole, root] = ["whole", "pier"].map(|name| dir.path().join(name));
    make_three_epochs(&whole);
    let log = root.join(".urb/log");
    let remove = |name: &'static str| {
        let path = log.join(name);
        move || if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }.unwrap()
    };
    let corrupt_leaf = || {
        let data = log.join("0i0/data.mdb");
        let mut bytes = fs::read(&data).unwrap();
        let leaves = bytes.as_chunks_mut::<4096>().0.iter_mut().filter(|page| page[10] == 2 && page[12] > 40);
        leaves.for_each(|page| page.fill(0));
        fs::write(data, bytes).unwrap();
    };
    let damages: [(&dyn Fn(), u64, &str); 4] = [
        (&remove("0i40"), 41, "0i60 starts after event 60, but the previous epoch ends with event 40"),
        (&remove("0i40/data.mdb"), 41, "0i40/data.mdb"),
        (&remove("0i0"), 21, ""),
        (&corrupt_leaf, 21, "0i0/data.mdb"),
    ];
    for (corruption, left, said) in damages {
        copy_tree(&whole, &root);
        corruption();
        let code = if said.is_empty() { 0 } else { 2 };
        let dumped = run(&["dump", "--json", text(&root)]);
        let stats = run(&["stats", "--json", text(&root)]);
        for output in [&dumped, &stats] {
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(code), "{said}: {errors}");
            assert!(errors.contains(said), "{said}: {errors}");
        }
        let lines = stdout(&dumped);
        assert!(lines.lines().last().unwrap().contains("\"number\":61"), "{said}");
        assert!(lines.lines().count() as u64 >= left, "{said}: {}", lines.lines().count());
        assert_eq!(json(&stats)["events"], lines.lines().count(), "{said}");
        fs::remove_dir_all(&root).unwrap();
    }
}

/// A dump reads no event after its last one, so corruption there changes neither its messages nor its exit code.
#[test]
fn dump_ignores_corruption_after_its_range() {
    let (_dir, root) = three_epochs();
    fs::remove_file(root.join(".urb/log/0i40/data.mdb")).unwrap();
    let dumped = run(&["dump", text(&root), "--from=31", "--to=40"]);
    let lines = stdout(&dumped).lines().count();
    assert_eq!((dumped.status.code(), lines, dumped.stderr.len()), (Some(0), 10, 0), "{dumped:?}");
}

/// If the system refuses to read a file, the exit code is that of the disk, although events are missing afterwards.
#[test]
fn an_error_of_the_disk_is_not_hidden_by_a_gap() {
    let (_dir, root) = three_epochs();
    let data = root.join(".urb/log/0i40/data.mdb");
    fs::remove_file(&data).unwrap();
    // A link to itself cannot be opened, not even by root.
    std::os::unix::fs::symlink("data.mdb", &data).unwrap();
    for words in [["dump", text(&root)], ["stats", text(&root)], ["info", text(&root)]] {
        let output = run(&words);
        assert_eq!(output.status.code(), Some(5), "{words:?}: {output:?}");
    }
}

/// An event that needs too much memory to decode is not called corrupt.
#[test]
fn large_event_is_not_reported_as_corrupt() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 9);
    let jam = oversized_jam();
    let pier = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
    Appender::open(&pier, WRITE).unwrap().append(&[StoredEvent { mug: 5, jam: &jam }]).unwrap();
    drop(pier);
    let dumped = stdout(&run(&["dump", text(&root), "--from", "10"]));
    assert!(dumped.contains("needs too much memory") && !dumped.contains("corrupt"), "{dumped}");
    let counted = stdout(&run(&["stats", text(&root)]));
    assert!(counted.contains("too large to decode") && !counted.contains("corrupt"), "{counted}");
}

/// The text files of a pier cannot control the terminal.
#[test]
fn control_characters_are_not_printed() {
    let (_dir, root) = three_epochs();
    let log = root.join(".urb/log");
    fs::write(log.join("0i40/vere.txt"), "3.0\x1b[2J\n9").unwrap();
    fs::write(log.join("0i60/epoc.txt"), "1\x1b[2J").unwrap();
    fs::write(log.join("salvage.txt"), "file a\x1b[2Jb\n").unwrap();
    for name in ["epochs", "verify"] {
        let shown = stdout(&run(&[name, text(&root)]));
        assert!(!shown.chars().any(|char| char.is_control() && char != '\n'), "{name}: {shown:?}");
    }
    let epochs = stdout(&run(&["epochs", text(&root)]));
    assert_eq!(epochs.lines().count(), 4, "{epochs}");
}

/// `--help` fits the terminal, and its last paragraph breaks only at the ends of lines.
#[test]
fn help_fits_the_terminal() {
    let help = stdout(&command(&["--help"]).env("COLUMNS", "80").output().unwrap());
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    let (_, paragraph) = help.trim_end().rsplit_once("\n\n").unwrap();
    let lines: Vec<&str> = paragraph.lines().collect();
    for pair in lines.windows(2) {
        let next = pair[1].split(' ').next().unwrap();
        assert!(pair[0].len() + 1 + next.len() > 80, "{pair:?}");
    }
}

/// Each `jq` filter in an example of `--help` finds a value.
#[test]
fn filters_in_examples_find_values() {
    let (_dir, root) = three_epochs();
    // Gives `verify` a finding.
    fs::remove_file(root.join(".urb/log/0i40/epoc.txt")).unwrap();
    for name in ["info", "epochs", "verify", "dump"] {
        let help = stdout(&run(&[name, "--help"]));
        let filter = help.split_once("| jq ").unwrap().1.lines().next().unwrap();
        let printed = stdout(&run(&[name, "--json", text(&root)]));
        // `dump` prints many documents.
        let mut found: Value =
            serde_json::Deserializer::from_str(&printed).into_iter().next().unwrap().unwrap();
        for key in filter.trim_start_matches("-r ").trim_matches('\'').split('.').skip(1) {
            found = found[key.trim_end_matches("[]")].take();
            if key.ends_with("[]") {
                found = found[0].take();
            }
        }
        assert!(!found.is_null(), "{name}: {filter}");
    }
}

/// Ships are shown by name.
#[test]
fn ships_have_names() {
    let (_dir, root) = three_epochs();
    assert!(stdout(&run(&["info", text(&root)])).contains("~marzod"));
    assert_eq!(json(&run(&["info", "--json", text(&root)]))["ship"], "~marzod");
}

#[test]
fn flock_on_the_log_is_named() {
    let (_dir, root) = three_epochs();
    let log = fs::File::open(root.join(".urb/log")).unwrap();
    log.lock().unwrap();
    let output = run(&["lock", text(&root)]);
    assert_eq!(stdout(&output), "held by another process: it holds an flock on .urb/log\n");
    assert_eq!(output.status.code(), Some(3));
    let (code, said) = outcome(&["chop", text(&root)]);
    assert!(code == Some(3) && said.contains("log is locked with `flock`"), "{said}");
}

/// Starting the ship cannot bring back a missing epoch.
#[test]
fn roll_names_the_events_that_only_the_snapshot_has() {
    let (_dir, root) = three_epochs();
    let check = || {
        let before = tree(&root);
        let (code, said) = outcome(&["roll", text(&root)]);
        assert!(code == Some(1) && said.contains("ends with event 60:"), "{said}");
        assert!(said.contains("newest epoch") && !said.contains("start the ship, stop it"), "{said}");
        assert_eq!(tree(&root), before);
    };
    fs::remove_dir_all(root.join(".urb/log/0i60")).unwrap();
    check();
    // An empty mount point.
    fs::create_dir(root.join(".urb/log/0i60")).unwrap();
    let (code, said) = outcome(&["roll", text(&root)]);
    assert!(code == Some(2) && said.contains("is mounted"), "{said}");
    fs::remove_dir(root.join(".urb/log/0i60")).unwrap();
    // The newest epoch has lost all its events.
    put_snapshot(&root.join(".urb/chk"), 60);
    assert!(run(&["roll", text(&root)]).status.success());
    put_snapshot(&root.join(".urb/chk"), 61);
    check();
}
