//! Tests the command beside the installed LMDB 0.9.x, which ships use. Its lock file has another format than that of
//! the LMDB in this crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_lmdb_replay::lock::{self, Evidence, Holder, LockError, ProcessIds};
use samestep_lmdb_replay::vere::{Access, DiskVersion, Pier, PierError};
use samestep_lmdb_replay::{DataFile, EpochLog, EpochWriter, Index, Layout, WriteError, structure};
use samestep_test_support::c::{self, Holding};
use samestep_test_support::{Missing, require};

use crate::model::{WRITE, append, events, make_pier, run, scratch, text};

/// The program that uses the installed LMDB.
fn peer(dir: &Path) -> Result<PathBuf, Missing> {
    c::probe_liblmdb(dir)?;
    Ok(c::compile(dir, "lmdb_peer", include_str!("../c/lmdb_peer.c"), &["-llmdb"]))
}

/// The events in `dir`, as the peer prints them.
fn read_by_peer(peer: &Path, dir: &Path) -> String {
    let output = Command::new(peer).arg("read").arg(dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn line(number: u64, value: &[u8]) -> String {
    let sum = value.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(31).wrapping_add(u64::from(*byte)));
    format!("{number} {} {sum}\n", value.len())
}

/// Commands that read a pier even while a ship runs.
const LOOKS: [&str; 3] = ["info", "epochs", "stats"];

/// While a ship has an environment open, all other commands refuse and name its process id. This also works without a
/// .vere.lock, for programs that do not use it.
#[test]
fn open_environment_is_reported_as_in_use() {
    let temp = scratch();
    let peer = require!(peer(temp.path()));
    let root = temp.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 20);
    let dir = root.join(".urb/log/0i0");
    let ship = Holding::start(Command::new(&peer).arg("hold").arg(&dir));
    for access in [Access::Read, Access::Write] {
        match Pier::open(&root, access, ProcessIds::Honour).unwrap_err() {
            PierError::EnvironmentInUse { holder, .. } => {
                assert_eq!(holder, Holder { pid: Some(ship.pid()), evidence: Evidence::Environment });
            }
            other => panic!("{other}"),
        }
    }
    for words in
        [&["info"][..], &["epochs"], &["stats"], &["verify"], &["dump"], &["roll"], &["chop"], &["lock"]]
    {
        let output = run(&[words, &[text(&root)]].concat());
        let code = if LOOKS.contains(&words[0]) { 0 } else { 3 };
        assert_eq!(output.status.code(), Some(code), "{words:?}");
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8(printed).unwrap();
        assert!(printed.contains(&ship.pid().to_string()), "{words:?}: {printed}");
    }
    drop(ship);
    assert_eq!(events(&root).len(), 20);
    append(&root, 30);
    assert_eq!(events(&root).len(), 30);
}

/// Without these checks, LMDB itself refuses, because the formats of the lock files differ.
#[test]
fn lmdb_refuses_an_environment_in_use() {
    let temp = scratch();
    let peer = require!(peer(temp.path()));
    let root = temp.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 20);
    let dir = root.join(".urb/log/0i0");
    let ship = Holding::start(Command::new(&peer).arg("hold").arg(&dir));
    let guard = lock::write(&temp.path().join("lock"), ProcessIds::Honour).unwrap();
    let refused = EpochWriter::open(&dir, 0, Layout::VERE, WRITE, &guard).unwrap_err();
    assert!(matches!(refused, WriteError::InUse { .. }), "{refused}");
    drop(ship);
    EpochWriter::open(&dir, 0, Layout::VERE, WRITE, &guard).unwrap().close();
    // The other version accepts the lock file that this one wrote, too.
    assert_eq!(read_by_peer(&peer, &dir).lines().count(), 20);
}

/// A command that is refused because a ship runs does not remove the lock file of the ship, even with `--force`.
#[test]
fn a_refused_command_keeps_the_lock_file() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 20);
    // Like a ship of Vere 3.0, this process has the environment open, and only its id is in the lock file.
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let ship = EpochWriter::open(&root.join(".urb/log/0i0"), 0, Layout::VERE, WRITE, &guard).unwrap();
    let (path, id) = (root.join(".vere.lock"), format!("{}\n", std::process::id()));
    fs::write(&path, &id).unwrap();
    assert_eq!(run(&["roll", "--force", text(&root)]).status.code(), Some(3));
    assert_eq!(fs::read_to_string(&path).unwrap(), id);
    // Without the option, the process id is the reason, as for a command that only reads.
    let outcome = run(&["roll", text(&root)]);
    assert!(String::from_utf8_lossy(&outcome.stderr).contains(".vere.lock contains the id"), "{outcome:?}");
    assert_eq!(fs::read_to_string(&path).unwrap(), id);
    ship.close();
}

/// Of two processes of this crate, readers can share a pier. All other combinations refuse and name the process.
#[test]
fn writer_in_another_process_is_detected() {
    let dir = scratch();
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 20);
    let held = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
    for words in [&["info"][..], &["epochs"], &["stats"], &["verify"], &["roll"], &["lock"]] {
        let output = run(&[words, &[text(&root)]].concat());
        let code = if LOOKS.contains(&words[0]) { 0 } else { 3 };
        assert_eq!(output.status.code(), Some(code), "{words:?}");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(printed.contains(&std::process::id().to_string()), "{words:?}: {printed}");
    }
    assert!(matches!(
        Pier::open(&root, Access::Read, ProcessIds::Honour),
        Err(PierError::Lock(LockError::InUse { .. }))
    ));
    drop(held);
    // An existing lock file is locked for reading. If there is none, none is created.
    fs::write(root.join(".vere.lock"), "").unwrap();
    let reader = Pier::open(&root, Access::Read, ProcessIds::Honour).unwrap();
    assert!(reader.is_held());
    assert_eq!(run(&["verify", text(&root)]).status.code(), Some(0));
    assert_eq!(run(&["roll", text(&root)]).status.code(), Some(3));
}

/// The LMDB of ships reads the logs of this crate, and can append to them.
#[test]
fn system_lmdb_reads_our_files() {
    let dir = scratch();
    let peer = require!(peer(dir.path()));
    let root = dir.path().join("pier");
    make_pier(&root, DiskVersion::Epochs, 300);
    let expected: String = events(&root).iter().map(|(number, value)| line(*number, value)).collect();
    assert_eq!(read_by_peer(&peer, &root.join(".urb/log/0i0")), expected);
}

/// The same in the other direction, with one transaction per event.
#[test]
fn files_of_system_lmdb_are_read() {
    let temp = scratch();
    let peer = require!(peer(temp.path()));
    let dir = temp.path().join("0i0");
    fs::create_dir(&dir).unwrap();
    let status = Command::new(&peer).arg("write").arg(&dir).arg("3000").status().unwrap();
    assert!(status.success());
    let file = DataFile::open(dir.join("data.mdb")).unwrap();
    let structure = structure::check(&file).unwrap();
    assert_eq!((structure.damages.len(), structure.leaked_pages), (0, 0));
    let log = EpochLog::open(temp.path(), Layout::VERE).unwrap();
    let mut reader = log.reader(Index::new(1)).unwrap();
    let mut lines = String::new();
    while let Some(event) = reader.next_event().unwrap() {
        lines += &line(event.number, event.value);
    }
    assert_eq!(lines.lines().count(), 3000);
    assert_eq!(lines, read_by_peer(&peer, &dir));
}
