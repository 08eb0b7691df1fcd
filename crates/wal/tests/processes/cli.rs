//! Runs the command like a user, on logs that are closed, crashed, torn, corrupt, pruned and in use.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use expect_test::{Expect, expect};
use samestep_wal::{Index, Options, StateRecord, Wal};

mod export;
#[cfg(target_os = "linux")]
mod killed_repair;
#[cfg(target_os = "linux")]
mod power;
mod repair;
mod rights;

/// Creates a log in the directory `log`. It has two segments with eight entries and a state, after one that was pruned.
fn log(is_closed: bool) -> (tempfile::TempDir, PathBuf) {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("log");
    let mut options = crate::support::small();
    options.force_rotate_every = Some(4);
    let (wal, _) = Wal::open(&dir, options).unwrap();
    for number in 1..=4 {
        wal.append(format!("entry {number}").as_bytes()).unwrap();
    }
    wal.put_state(1, &StateRecord { index: Index::new(4), aux: 2, payload: b"vote".to_vec() }).unwrap();
    for number in 5..=10 {
        wal.append(format!("entry {number}").as_bytes()).unwrap();
    }
    wal.prune_through(Index::new(4)).unwrap();
    wal.append_batch(&["entry 11".into(), "entry 12".into()]).unwrap();
    if is_closed {
        wal.close().unwrap();
    } else {
        crate::support::kill(wal, &dir);
    }
    (temp, dir)
}

fn segment(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("seg-{number:020}.wal"))
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

/// The names, contents and modification times of everything in `dir`, and of `dir` itself.
fn fingerprint(dir: &Path) -> BTreeMap<PathBuf, (Vec<u8>, std::time::SystemTime)> {
    let mut out = BTreeMap::new();
    let changed = |path: &Path| fs::metadata(path).unwrap().modified().unwrap();
    out.insert(dir.to_owned(), (Vec::new(), changed(dir)));
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            out.extend(fingerprint(&path));
        } else {
            out.insert(path.clone(), (fs::read(&path).unwrap(), changed(&path)));
        }
    }
    out
}

/// Runs the command in the parent of `dir`. Returns the exit code and the output. Lines from stderr begin with `!`.
fn run(dir: &Path, args: &[&str]) -> String {
    let out = Command::new(env!("CARGO_BIN_EXE_samestep-wal"))
        .args(args)
        .current_dir(dir.parent().unwrap())
        .output()
        .unwrap();
    let mut text = format!("exit {}\n", out.status.code().unwrap());
    text += &String::from_utf8(out.stdout).unwrap();
    for line in String::from_utf8(out.stderr).unwrap().lines() {
        text.extend(["! ", line, "\n"]);
    }
    text
}

/// Runs a command that must not change anything.
fn check_read_only(dir: &Path, args: &[&str], expected: &Expect) {
    let before = fingerprint(dir);
    expected.assert_eq(&run(dir, args));
    assert!(before == fingerprint(dir), "{args:?} changed something");
}

#[test]
fn a_closed_log_is_sound() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    check_read_only(
        &dir,
        &["inspect", "log"],
        &expect![[r#"
        exit 0
        log       73616d65737465702d77616c2d747374
        entries   5..=12
        durable   proven up to position 13000
        state     slot 1: index 4, aux 2, 4 bytes
        opening   would continue at the end of the log
        wal.meta  written 5 times; segments 2..=3, first index 5, durable up to position 13000

        segment       bytes   position  first index  end in file
              2        4288       4288            5         4288
              3        8192       8576            8       newest
    "#]],
    );
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 0
        sound: 2 segments, 11 frames, 12480 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["dump", "log", "--from", "8", "--to", "11"],
        &expect![[r#"
        exit 0
             3       4144  entry           8  aux 0 slot 0  7 bytes crc 5dde33ed  "entry 8"
             3       4192  entry           9  aux 0 slot 0  7 bytes crc 2ad9037b  "entry 9"
             3       4240  entry          10  aux 0 slot 0  8 bytes crc fbff249e  "entry 10"
             3       4288  entry          11  aux 0 slot 0  8 bytes crc 8cf81408  "entry 11"  batch continues
    "#]],
    );
    check_read_only(
        &dir,
        &["dump", "log", "--kind", "state"],
        &expect![[r#"
        exit 0
             2       4096  state           4  aux 2 slot 1  4 bytes crc 5a108564  "vote"
             3       4096  state           4  aux 2 slot 1  4 bytes crc 5a108564  "vote"  carried over
    "#]],
    );
    check_read_only(
        &dir,
        &["dump", "log", "--json", "--kind", "mark"],
        &expect![[r#"
        exit 0
        {"aux":0,"bytes":0,"crc":"00000000","has_more":false,"index":0,"is_carried":false,"is_past_end":false,"is_whole":true,"kind":"mark","offset":4384,"payload_hex":"","segment":3,"slot":0}
    "#]],
    );
}

#[test]
fn commands_print_json() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    let dump = run(&dir, &["dump", "--json", "log"]);
    for line in dump.lines().skip(1) {
        assert!(line.starts_with('{') && line.ends_with('}'), "{line}");
    }
    check_read_only(
        &dir,
        &["verify", "--json", "log"],
        &expect![[r#"
        exit 0
        {
          "bytes": 12480,
          "findings": [],
          "frames": 11,
          "is_in_use": false,
          "is_sound": true,
          "segments": 2
        }
    "#]],
    );
    check_read_only(
        &dir,
        &["inspect", "--json", "log"],
        &expect![[r#"
            exit 0
            {
              "bytes": 12480,
              "findings": [],
              "is_in_use": false,
              "log_id": "73616d65737465702d77616c2d747374",
              "meta": {
                "durable": 13000,
                "highest": 3,
                "is_intact": true,
                "live_first": 5,
                "lowest": 2,
                "sequence": 4
              },
              "opening": {
                "dropped_bytes": 0,
                "durable": 13000,
                "first_index": 5,
                "is_refused": false,
                "next_index": 13,
                "plan": "would continue at the end of the log",
                "rehomed_entries": 0,
                "snapshot": null,
                "states": [
                  {
                    "aux": 2,
                    "bytes": 4,
                    "index": 4,
                    "slot": 1
                  }
                ]
              },
              "segments": [
                {
                  "bytes": 4288,
                  "end": 4288,
                  "first_index": 5,
                  "has_header": true,
                  "id": 2,
                  "is_recovery": false,
                  "position": 4288
                },
                {
                  "bytes": 8192,
                  "end": null,
                  "first_index": 8,
                  "has_header": true,
                  "id": 3,
                  "is_recovery": false,
                  "position": 8576
                }
              ]
            }
        "#]],
    );
}

/// A crash is not a finding, because the next open recovers the log.
#[test]
fn a_crashed_log_is_sound() {
    let _alone = crate::alone();
    let (_dir, dir) = log(false);
    check_read_only(
        &dir,
        &["inspect", "log"],
        &expect![[r#"
            exit 0
            log       73616d65737465702d77616c2d747374
            entries   5..=12
            durable   proven up to position 12864
            state     slot 1: index 4, aux 2, 4 bytes
            opening   would recover: the log was not closed, 2 entries copied to a new segment
            wal.meta  written 4 times; segments 2..=3, first index 5, durable up to position 12864

            segment       bytes   position  first index  end in file
                  2        4288       4288            5         4288
                  3        8192       8576            8       newest
        "#]],
    );
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
            exit 0
            note    seg-00000000000000000003.wal: the records in the last 96 bytes are complete, but not proven durable
                    lost: nothing
                    do:   nothing: the next open copies these records into a new segment
            sound: 2 segments, 10 frames, 12480 bytes
        "#]],
    );
}

#[test]
fn a_torn_tail_is_a_note() {
    let _alone = crate::alone();
    let (_dir, dir) = log(false);
    // The batch is the last record of the segment. Its second frame starts 48 bytes before the end.
    let path = segment(&dir, 3);
    let mut bytes = fs::read(&path).unwrap();
    let end = bytes.iter().rposition(|&byte| byte != 0).unwrap() + 1;
    bytes[end - 48..].fill(0);
    fs::write(&path, bytes).unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 0
        note    seg-00000000000000000003.wal: 48 bytes of a torn write at byte 4288
                lost: 48 bytes that were never acknowledged
                do:   nothing: the next open ignores these bytes, and leaves them in the old segment
        sound: 2 segments, 9 frames, 12480 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["inspect", "log"],
        &expect![[r#"
        exit 0
        log       73616d65737465702d77616c2d747374
        entries   5..=10
        durable   proven up to position 12864
        state     slot 1: index 4, aux 2, 4 bytes
        opening   would recover: the log was not closed, 48 bytes of a torn write dropped
        wal.meta  written 4 times; segments 2..=3, first index 5, durable up to position 12864

        segment       bytes   position  first index  end in file
              2        4288       4288            5         4288
              3        8192       8576            8       newest
    "#]],
    );
}

/// The last record has wrong bytes that neither a missing sector nor a flipped bit explains.
#[test]
fn recovery_plan_counts_all_dropped_bytes() {
    let _alone = crate::alone();
    let (_dir, dir) = log(false);
    let path = segment(&dir, 3);
    let mut bytes = fs::read(&path).unwrap();
    let end = bytes.iter().rposition(|&byte| byte != 0).unwrap() + 1;
    bytes[end - 5..end].fill(0xee);
    fs::write(&path, bytes).unwrap();
    let text = run(&dir, &["inspect", "log"]);
    assert!(text.contains("96 bytes of a torn write or a corrupt record dropped\n"), "{text}");
}

#[test]
fn corrupt_bounds_and_caches_are_warnings() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    flip(&dir.join("wal.meta"), 4096 + 20);
    flip(&dir.join("seg-00000000000000000002.wal.idx"), 70);
    fs::write(dir.join("notes.txt"), "not ours").unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 2
        note    notes.txt does not belong to the log
                lost: nothing
                do:   nothing: the log ignores this file
        warning wal.meta: one of the file's two slots is corrupt
                lost: nothing
                do:   nothing: the next open rewrites the file
        warning seg-00000000000000000002.wal.idx: the sidecar does not match its segment
                lost: nothing
                do:   nothing: the sidecar is only a cache, and readers scan the segment instead
        0 cases of corruption, 2 warnings: 2 segments, 11 frames, 12480 bytes
    "#]],
    );
    fs::remove_file(dir.join("wal.meta")).unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 2
        note    notes.txt does not belong to the log
                lost: nothing
                do:   nothing: the log ignores this file
        warning wal.meta: the file is missing or corrupt
                lost: nothing
                do:   nothing: the next open rewrites the file
        note    seg-00000000000000000003.wal: the records in the last 40 bytes are complete, but not proven durable
                lost: nothing
                do:   nothing: the next open copies these records into a new segment
        warning seg-00000000000000000002.wal.idx: the sidecar does not match its segment
                lost: nothing
                do:   nothing: the sidecar is only a cache, and readers scan the segment instead
        0 cases of corruption, 2 warnings: 2 segments, 11 frames, 12480 bytes
    "#]],
    );
}

#[test]
fn names_of_files_cannot_change_the_terminal() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    fs::write(dir.join("r\u{e9}d\u{1b}[31m\nsound"), "").unwrap();
    let text = run(&dir, &["verify", "log"]);
    assert!(text.contains("note    r\u{e9}d\\u{1b}[31m\\nsound does not belong to the log\n"), "{text}");
}

#[test]
fn log_in_use_can_be_inspected_but_not_repaired() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    wal.append(b"entry 13").unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 0
        in use: another process has the log open; its newest records may be incomplete
        note    seg-00000000000000000003.wal: the records in the last 48 bytes are complete, but not proven durable
                lost: nothing
                do:   nothing: the next open copies these records into a new segment
        sound: 2 segments, 12 frames, 12480 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "0"],
        &expect![[r#"
        exit 3
        ! samestep-wal: the log is open in another process: close it there first
    "#]],
    );
    check_read_only(
        &dir,
        &["export", "log", "copy"],
        &expect![[r#"
        exit 0
        2 segments up to position 13000, from a log in use
    "#]],
    );
    wal.close().unwrap();
    let copy = Wal::open(dir.with_file_name("copy"), Options::default()).unwrap().0;
    // The last entry is not proven durable, so the copy lacks it. It has all earlier ones.
    assert_eq!((copy.first_index(), copy.last_index()), (Some(Index::new(5)), Some(Index::new(12))));
    assert_eq!(copy.read(Index::new(12)).unwrap().payload[..], b"entry 12"[..]);
}

/// A copy of a crashed log has all entries that recovery would find, and opens like a closed log.
#[test]
fn an_export_is_consistent() {
    let _alone = crate::alone();
    let (_dir, dir) = log(false);
    check_read_only(
        &dir,
        &["export", "log", "copy"],
        &expect![[r#"
        exit 0
        2 segments up to position 12960
    "#]],
    );
    check_read_only(
        &dir,
        &["export", "log", "copy"],
        &expect![[r#"
        exit 1
        ! samestep-wal: copy exists already: choose a new directory
    "#]],
    );
    let copy = dir.with_file_name("copy");
    assert!(run(&copy, &["verify", "copy"]).starts_with("exit 0"));
    let (wal, report) = Wal::open(&copy, Options::default()).unwrap();
    assert_eq!(report.outcome, samestep_wal::OpenOutcome::Clean);
    assert_eq!((wal.first_index(), wal.last_index()), (Some(Index::new(5)), Some(Index::new(12))));
    assert_eq!(wal.state(1).unwrap().payload, b"vote");
    assert_eq!(wal.read(Index::new(9)).unwrap().payload[..], b"entry 9"[..]);
}

/// Verifies and exports a log while a writer appends, rotates and prunes, with real files and processes. The unit tests
/// of `export` try every interleaving.
#[test]
fn log_is_verified_and_exported_during_writes() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    let (wal, _) = Wal::open(&dir, crate::support::small()).unwrap();
    for number in 0..samestep_test_support::size(2, 6) {
        let copy = format!("copy{number}");
        for args in [&["inspect", "log"][..], &["verify", "log"], &["export", "log", &copy]] {
            let mut text = std::thread::scope(|scope| {
                let command = scope.spawn(|| run(&dir, args));
                for _ in (0..APPENDS_MAX).take_while(|_| !command.is_finished()) {
                    let last = wal.append(&[0x77; 300]).unwrap();
                    if last.get().is_multiple_of(100) {
                        wal.prune_through(Index::new(last.get() - 100)).unwrap();
                    }
                }
                command.join().unwrap()
            });
            // A command may give up if the writer gets much more CPU time. It must succeed while the writer pauses.
            if text.starts_with("exit 3") || text.contains("the log changes faster than it can be copied") {
                text = run(&dir, args);
            }
            assert!(text.starts_with("exit 0"), "{args:?}: {text}");
        }
        assert!(run(&dir, &["verify", &copy]).starts_with("exit 0"));
        let (copy, report) = Wal::open(dir.with_file_name(copy), Options::default()).unwrap();
        assert_eq!(report.outcome, samestep_wal::OpenOutcome::Clean);
        assert_eq!(copy.state(1).unwrap().payload, b"vote");
    }
    wal.close().unwrap();
    assert!(run(&dir, &["verify", "log"]).starts_with("exit 0"));
}

/// Maximum number of appends during one command.
const APPENDS_MAX: usize = 2000;

#[test]
fn usage_errors_are_explained() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    check_read_only(
        &dir,
        &["verify", "elsewhere"],
        &expect![[r#"
        exit 1
        ! samestep-wal: cannot access elsewhere: No such file or directory (os error 2)
    "#]],
    );
    check_read_only(
        &dir,
        &["verify", "."],
        &expect![[r#"
        exit 1
        ! samestep-wal: there is no log in .: pass the directory with the seg-*.wal files
    "#]],
    );
    // Without its segments and `wal.meta`, a log is not sound but gone.
    let left = dir.with_file_name("left");
    fs::create_dir(&left).unwrap();
    let sidecar = "seg-00000000000000000002.wal.idx";
    fs::copy(dir.join(sidecar), left.join(sidecar)).unwrap();
    assert!(run(&dir, &["verify", "left"]).starts_with("exit 1"));
    assert!(run(&dir, &["frobnicate"]).starts_with("exit 1"));
    assert!(run(&dir, &["--help"]).starts_with("exit 0"));
    let bench = run(&dir, &["bench", "try", "--records", "20", "--no-sync"]);
    assert!(bench.starts_with("exit 0") && bench.contains("ratio"), "{bench}");
    // Refused before anything is written.
    let bench = run(&dir, &["bench", "try", "--records", "1", "--bytes", "16777217"]);
    assert_eq!(bench, "exit 1\n! samestep-wal: --bytes must be at most 16777216\n");
}
