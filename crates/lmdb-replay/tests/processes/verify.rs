//! `verify` reports exactly the expected findings for each corrupt pier.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use samestep_lmdb_replay::vere::DiskVersion;
use serde_json::Value;

use crate::corruptions::CORRUPTIONS;
use crate::kernel;
use crate::model::{
    append, json, make_pier, make_three_epochs, put_snapshot, run, scratch, text, three_epochs, tree,
};

/// The findings of a pier: severity, problem, loss and remedy.
fn findings(root: &Path, options: &[&str]) -> Vec<[String; 4]> {
    let found = json(&run(&[&["verify", "--json", text(root)], options].concat()));
    let keys = ["severity", "what", "lost", "advice"];
    let finding = |finding: &Value| keys.map(|key| finding[key].as_str().unwrap().to_owned());
    found["findings"].as_array().unwrap().iter().map(finding).collect()
}

#[test]
fn each_corruption_is_reported_once() {
    for corruption in CORRUPTIONS {
        let (_dir, root) = three_epochs();
        (corruption.make)(&root);
        let before = tree(&root);
        let found = findings(&root, &[]);
        let is_said = |(found, said): (&[String; 4], &(&str, &str, &str))| {
            found[0] == said.0 && found[1].contains(said.1) && found[2] == said.2
        };
        assert_eq!(found.len(), corruption.said.len(), "{}: {found:#?}", corruption.what);
        assert!(found.iter().zip(corruption.said).all(is_said), "{}: {found:#?}", corruption.what);
        let is_sound = corruption.said.iter().all(|said| said.0 == "note");
        let output = run(&["verify", text(&root)]);
        assert_eq!(output.status.code(), Some(if is_sound { 0 } else { 2 }), "{}", corruption.what);
        let count = |severity, one: &str, many: &str| match corruption
            .said
            .iter()
            .filter(|said| said.0 == severity)
            .count()
        {
            1 => format!("1 {one}"),
            count => format!("{count} {many}"),
        };
        let cases = count("damage", "case of corruption", "cases of corruption");
        let verdict = format!("{cases}, {}: ", count("warning", "warning", "warnings"));
        let shown = String::from_utf8(output.stdout).unwrap();
        let expected = if is_sound { "sound: " } else { &verdict };
        assert!(shown.lines().any(|line| line.starts_with(expected)), "{}: {shown}", corruption.what);
        assert_eq!(tree(&root), before, "{}: nothing changes", corruption.what);
    }
}

/// The events that `dump` shows, as one line each.
fn shown(root: &Path) -> BTreeMap<u64, String> {
    let dumped = String::from_utf8(run(&["dump", "--json", text(root)]).stdout).unwrap();
    let number = |line: &str| serde_json::from_str::<Value>(line).unwrap()["number"].as_u64().unwrap();
    dumped.lines().map(|line| (number(line), line.to_owned())).collect()
}

/// The numbers in `event 5`, `events 5 to 7` and `event 5 and all later events`, of a log that ends with `end`.
fn numbers(lost: &str, end: u64) -> BTreeSet<u64> {
    let mut numbers = lost.split([' ', ',']).filter_map(|word| word.parse::<u64>().ok());
    let Some(first) = numbers.next() else { return BTreeSet::new() };
    let to = numbers.next().unwrap_or(if lost.ends_with("all later events") { end } else { first });
    (first..=to).collect()
}

/// Zeroes each page of a data file. Exactly the events that are no longer shown, or differ, must be reported as lost.
#[test]
fn lost_events_are_those_that_cannot_be_read() {
    let dir = scratch();
    let [epochs, flat] = ["epochs", "flat"].map(|name| dir.path().join(name));
    make_three_epochs(&epochs);
    // In this pier the events are on several leaves.
    make_pier(&flat, DiskVersion::Flat, 150);
    for (root, name, own) in [
        (&epochs, "data.mdb", 0..0),
        (&epochs, "0i0/data.mdb", 1..41),
        (&epochs, "0i40/data.mdb", 41..61),
        (&epochs, "0i60/data.mdb", 61..62),
        (&flat, "data.mdb", 1..151),
    ] {
        let (whole, end) = (shown(root), *shown(root).keys().last().unwrap());
        let path = root.join(".urb/log").join(name);
        let bytes = fs::read(&path).unwrap();
        let mut all_lost = BTreeSet::new();
        for page in 0..bytes.len() / 4096 {
            let mut corrupt = bytes.clone();
            corrupt[page * 4096..][..4096].fill(0);
            fs::write(&path, corrupt).unwrap();
            let left = shown(root);
            let lost: BTreeSet<u64> =
                whole.iter().filter(|(n, line)| left.get(n) != Some(line)).map(|(n, _)| *n).collect();
            let found = findings(root, &[]);
            let mut said = BTreeSet::new();
            for finding in &found {
                let is_file = finding[2].starts_with("the content of the file");
                said.extend(if is_file { own.clone().collect() } else { numbers(&finding[2], end) });
            }
            assert_eq!(said, lost, "{name} page {page}: {found:#?}");
            assert!(found.len() <= 1, "{name} page {page}: {found:#?}");
            all_lost.extend(lost);
        }
        assert_eq!(all_lost, own.collect(), "{name}: each event is on some page");
        fs::write(&path, bytes).unwrap();
    }
}

/// The same problem in many epochs is one finding.
#[test]
fn one_cause_is_one_finding() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 10);
    for last in 11..=16 {
        assert!(run(&["roll", text(&root)]).status.success());
        append(&root, last);
        put_snapshot(&root.join(".urb/chk"), last);
    }
    assert_eq!(findings(&root, &[]), Vec::<[String; 4]>::new());
    for number in 10..=15 {
        fs::remove_file(root.join(format!(".urb/log/0i{number}/epoc.txt"))).unwrap();
    }
    let found = findings(&root, &[]);
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(
        found[0][1].starts_with("epoc.txt is missing")
            && found[0][1].ends_with("5 more findings of this kind")
    );
    // Chopped epochs need not be sound.
    for number in [14, 15] {
        fs::write(root.join(format!(".urb/log/0i{number}/epoc.txt")), "1").unwrap();
    }
    let output = run(&["chop", "--keep", "2", text(&root)]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(findings(&root, &[]), Vec::<[String; 4]>::new());
}

/// Only a replay checks mugs, and without one the output says so.
#[test]
fn mugs_are_checked_by_a_replay() {
    let dir = scratch();
    let at = |name: &str| dir.path().join(name);
    let events = kernel::events();
    let mut wrong = events.clone();
    wrong[29].mug ^= 1;
    let mut failing = events[..10].to_vec();
    kernel::append(&mut failing, ("fail", 0));
    for (name, events, said) in [
        ("good", &events, None),
        ("wrong", &wrong, Some("the state after event 30 has mug")),
        ("failing", &failing, Some("event 11 failed: crash")),
    ] {
        let root = at(name);
        drop(kernel::write(&root, events, &[]));
        let output = run(&["verify", text(&root)]);
        let text_said = String::from_utf8(output.stdout).unwrap();
        assert!(text_said.contains("not checked: mugs of events: pass --replay"), "{name}: {text_said}");
        let output = run(&["verify", "--replay", "--json", text(&root)]);
        let found = json(&output);
        assert_eq!(output.status.code(), Some(if said.is_some() { 2 } else { 0 }), "{name}: {found}");
        assert_eq!(found["not_checked"], serde_json::json!([]), "{name}");
        let last = found["findings"].as_array().unwrap().last();
        let what = last.map(|finding| finding["what"].as_str().unwrap());
        match said {
            Some(said) => assert!(what.is_some_and(|what| what.starts_with(said)), "{name}: {found}"),
            None => assert_eq!(what, None),
        }
    }
}
