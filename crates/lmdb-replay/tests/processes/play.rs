//! Runs `play` and `rock` as processes: their output and files.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;

use crate::kernel::{self, Logged};
use crate::model::{command, json, oversized_jam, run, scratch, text, tree};

pub(crate) fn check(arguments: &[&str], code: i32, said: &str) -> Output {
    let output = run(arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {error}");
    assert!(error.contains(said), "{arguments:?}: {error}");
    output
}

/// Each kind of end has its exit code and a message, and the pier does not change.
#[test]
fn exit_code_reports_how_a_replay_ended() {
    let dir = scratch();
    let at = |name: &str| dir.path().join(name);
    let events = kernel::events();
    let good = at("good");
    drop(kernel::write(&good, &events, &[20]));
    let before = tree(&good);
    let (pier, state) = (text(&good), at("state"));
    let report = json(&check(&["play", "--json", pier], 0, ""));
    assert_eq!((&report["state"], &report["verified"]), (&45.into(), &38.into()));
    assert_eq!(report["mug"], format!("{:08x}", events[44].mug));
    let lines = check(&["play", "--mugs", "-n", "12", pier], 0, "").stdout;
    let last = String::from_utf8(lines).unwrap().lines().last().unwrap().to_owned();
    assert_eq!(last, format!("12 {:08x}", events[11].mug));
    let plan = check(&["play", "-D", "-n", "12", pier], 0, "").stdout;
    assert_eq!(String::from_utf8(plan).unwrap(), "would replay from the first event to 12\n");
    check(&["play", "--gc-abort", "--auto-meld", "--loom", "25", pier], 0, "");
    check(&["play", "-n", "0", "--gc", pier], 0, "");
    check(&["play", "-n", "1", pier], 1, "the first 2 events boot the machine as one step");
    check(&["play", "-D", "-n", "1", pier], 1, "the first 2 events boot the machine as one step");
    check(&["play", "-r", "7", pier], 1, "7.jam");
    check(&["play", "--snap-at", "7", pier], 1, "--state");
    check(&["play", "--fuel", "3", pier], 4, "limit of 3 reductions");
    check(&["play", "--loom", "20", "--boot", "99", pier], 4, "99 events boot the machine");
    check(&["play", "-n", "30", "--state", text(&state), pier], 0, "");
    let report = json(&check(&["play", "--json", "--state", text(&state), pier], 0, ""));
    assert_eq!(report["started_from"], "the snapshot of event 30");
    assert_eq!(tree(&good), before);

    let mut wrong = events.clone();
    wrong[29].mug ^= 1;
    let path = at("wrong");
    drop(kernel::write(&path, &wrong, &[]));
    check(&["play", text(&path)], 4, "the state after event 30 has mug");
    let soft = check(&["play", "--soft-mugs", "--json", text(&path)], 2, "the state after event 30 has mug");
    assert_eq!(json(&soft)["first_divergence"]["event"], 30);

    let mut failing: Vec<Logged> = events[..10].to_vec();
    kernel::append(&mut failing, ("fail", 0));
    let path = at("failing");
    drop(kernel::write(&path, &failing, &[]));
    let states = at("states of failing");
    check(&["play", "--state", text(&states), text(&path)], 4, "event 11 failed: crash: ");
    check(&["play", text(&path)], 4, "no state was saved");
    // With these options, the same command would not start from the saved state.
    check(&["rock", "save", "-n", "5", text(&path)], 0, "");
    for (option, words) in [("--full", &["--full"][..]), ("--from-rock", &["--from-rock", "5"])] {
        let saved = at(option);
        let said = format!("after event 10 is saved: run the same command without {option} to continue");
        check(&[&["play", "--state", text(&saved), text(&path)], words].concat(), 4, &said);
        let plan = check(&["play", "-D", "--state", text(&saved), text(&path)], 0, "").stdout;
        assert_eq!(String::from_utf8(plan).unwrap(), "would replay from the snapshot of event 10 to 11\n");
    }
    // This state belongs to a longer log of the same ship.
    check(&["play", "--state", text(&state), text(&path)], 2, "restore the newer log");
    // After the removal of the bad event, the saved state can be used.
    let path = at("fixed");
    drop(kernel::write(&path, &events, &[]));
    let report = json(&check(&["play", "--json", "--state", text(&states), text(&path)], 0, ""));
    assert_eq!((&report["start"], &report["verified"]), (&10.into(), &35.into()));
    check(&["play", text(&at("none"))], 1, "this is not a pier");
}

/// The state of a ship has its private keys.
#[test]
fn new_copies_of_a_ship_are_private() {
    let dir = scratch();
    let at = |name: &str| dir.path().join(name);
    let mode = |name| fs::metadata(at(name)).unwrap().permissions().mode() & 0o777;
    let pier = at("pier");
    drop(kernel::write(&pier, &kernel::events(), &[]));
    for name in ["usual", "shared"] {
        fs::create_dir(at(name)).unwrap();
    }
    for state in ["a/states", "shared"] {
        check(&["play", "--state", text(&at(state)), text(&pier)], 0, "");
    }
    check(&["rock", "save", "--to", text(&at("rock")), text(&pier)], 0, "");
    check(&["export", text(&pier), text(&at("a/export"))], 0, "");
    check(&["import", text(&at("a/export")), text(&at("import"))], 0, "");
    check(&["salvage", text(&pier), text(&at("salvage"))], 0, "");
    assert_eq!(["a/states", "a/export", "import", "salvage"].map(mode), [0o700; 4]);
    assert_eq!(["a", "shared"].map(mode), [mode("usual"); 2]);
    assert_eq!(mode("rock"), 0o600);
}

/// A saved rock is listed, and a replay can start from it.
#[test]
fn rocks_are_saved_and_listed() {
    let dir = scratch();
    let events = kernel::events();
    let pier = dir.path().join("pier");
    drop(kernel::write(&pier, &events, &[20]));
    let saved = json(&check(&["rock", "save", "--json", "-n", "20", text(&pier)], 0, ""));
    assert_eq!(saved["mug"], format!("{:08x}", events[19].mug));
    let elsewhere = dir.path().join("a rock");
    check(&["rock", "save", "-n", "20", "--full", "--to", text(&elsewhere), text(&pier)], 0, "");
    assert_eq!(fs::read(&elsewhere).unwrap(), fs::read(pier.join(".urb/roc/20.jam")).unwrap());
    let said = "the log ends before event 1000: the rock is of event 45";
    check(&["rock", "save", "-n", "1000", "--to", text(&elsewhere), text(&pier)], 0, said);
    let listed = json(&check(&["rock", "list", "--json", text(&pier)], 0, ""));
    assert_eq!((&listed["rocks"][0]["event"], &listed["rocks"][0]["mug"]), (&20.into(), &saved["mug"]));
    let report = json(&check(&["play", "--json", text(&pier)], 0, ""));
    assert_eq!(report["started_from"], "the rock of event 20");
    fs::write(pier.join(".urb/roc/20.jam"), b"cut").unwrap();
    check(&["rock", "list", text(&pier)], 2, "");
    check(&["play", "-r", "20", text(&pier)], 4, "");
    check(&["play", text(&pier)], 0, "cannot start from the rock of event 20");
}

/// A rock that needs too much memory to decode, like that of a large ship, is not called corrupt.
#[test]
fn large_rock_is_not_reported_as_corrupt() {
    let dir = scratch();
    let pier = dir.path().join("pier");
    drop(kernel::write(&pier, &kernel::events(), &[]));
    fs::create_dir(pier.join(".urb/roc")).unwrap();
    let jam = oversized_jam();
    fs::write(pier.join(".urb/roc/9.jam"), jam).unwrap();
    let listed = String::from_utf8(check(&["rock", "list", text(&pier)], 0, "").stdout).unwrap();
    assert!(listed.contains("too large to decode"), "{listed}");
}

/// The file of a rock can have any name. If the file cannot be created, the command fails before the replay.
#[test]
fn a_rock_has_any_name() {
    let dir = scratch();
    let [pier, failing] = ["pier", "failing"].map(|name| dir.path().join(name));
    let mut events = kernel::events();
    drop(kernel::write(&pier, &events, &[]));
    // Other systems than Linux may allow only UTF-8.
    let name: &[u8] = if cfg!(target_os = "linux") { b"rock \xFF" } else { b"rock" };
    let to = dir.path().join(OsStr::from_bytes(name));
    let saved = command(&["rock", "save", "-n", "20", text(&pier), "--to"]).arg(&to).output().unwrap();
    assert_eq!(saved.status.code(), Some(0), "{saved:?}");
    assert!(fs::metadata(&to).unwrap().len() > 0);
    kernel::append(&mut events, ("fail", 0));
    drop(kernel::write(&failing, &events, &[]));
    check(&["rock", "save", text(&failing), "--to", text(&dir.path().join("none/rock"))], 5, "none/rock");
    check(&["rock", "save", text(&failing), "--to", text(dir.path())], 5, text(dir.path()));
    check(&["rock", "save", text(&failing)], 4, "event 46 failed");
}

/// If the reader of the mugs has gone, the replay goes on and keeps its exit code.
#[test]
fn replay_continues_with_closed_output() {
    let dir = scratch();
    let pier = dir.path().join("pier");
    let mut events = kernel::events();
    // The command writes its first lines after about 700 events.
    for _ in 0..1000 {
        kernel::append(&mut events, ("test", 0));
    }
    kernel::append(&mut events, ("fail", 0));
    drop(kernel::write(&pier, &events, &[]));
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = command(&["play", "--mugs", text(&pier)]).stdout(writer).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(4), "{said}");
    assert!(said.contains("event 1046 failed: crash: "), "{said}");
}
