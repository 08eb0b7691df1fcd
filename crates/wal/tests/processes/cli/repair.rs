//! `repair` on corrupt, torn and incomplete logs.

use std::fs;
use std::process::Command;

use expect_test::expect;
use samestep_wal::{Index, Options, StateRecord, Wal};

use super::{check_read_only, fingerprint, flip, log, run, segment};

#[test]
fn bit_rot_is_reported_and_repaired_by_truncation() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    // The payload of the first entry in segment 3.
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 2
        damage  seg-00000000000000000003.wal: segment 3: corrupt payload at byte 4144, durable up to byte 4424, record 8 with aux 0
                lost: the payload of entry 8 (aux 0); its header is intact
                do:   restore the file from a backup or a replica, or drop the corrupt part of the log with `repair --accept-damage`
        1 case of corruption, 0 warnings: 2 segments, 11 frames, 12480 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log"],
        &expect![[r#"
        exit 1
        ! error: the following required arguments were not provided:
        !   --loss-budget <BYTES>
        ! 
        ! Usage: samestep-wal repair --loss-budget <BYTES> <DIR>
        ! 
        ! For more information, try '--help'.
    "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "10"],
        &expect![[r#"
            exit 1
            the log would end in segment 3 at byte 4144
            lost: 280 bytes of records, 5 readable entries among them
            ! samestep-wal: 280 bytes would be dropped, but the loss budget is 10: raise --loss-budget to accept the loss
        "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "4096"],
        &expect![[r#"
            exit 1
            the log would end in segment 3 at byte 4144
            lost: 280 bytes of records, 5 readable entries among them
            ! samestep-wal: the repair would drop records that may have been acknowledged: restore the files, or add --accept-damage
        "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "4096", "--accept-damage"],
        &expect![[r#"
            exit 2
            the log would end in segment 3 at byte 4144
            lost: 280 bytes of records, 5 readable entries among them
            nothing was changed: add --apply to repair the log
        "#]],
    );
    let before = fingerprint(&dir);
    expect![[r#"
        exit 0
        the log would end in segment 3 at byte 4144
        lost: 280 bytes of records, 5 readable entries among them
        done; copies are in log/quarantine/1
    "#]]
    .assert_eq(&run(&dir, &["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"]));
    for name in ["seg-00000000000000000003.wal", "wal.meta"] {
        let copy = fs::read(dir.join("quarantine/1").join(name)).unwrap();
        assert!(copy == before[&dir.join(name)].0, "{name} is kept as it was");
    }
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 0
        sound: 2 segments, 6 frames, 12480 bytes
    "#]],
    );
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    assert_eq!((wal.first_index(), wal.last_index()), (Some(Index::new(5)), Some(Index::new(7))));
    assert_eq!(wal.state(1).unwrap().payload, b"vote");
}

/// The corruption is before the first entry, among those that were pruned. The repair keeps no entry, and the next
/// index does not go back.
#[test]
fn a_corrupt_pruned_entry_leaves_an_empty_log() {
    let _alone = crate::alone();
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("log");
    let (wal, _) = Wal::open(&dir, crate::support::small()).unwrap();
    for number in 1..=9 {
        wal.append(format!("entry {number}").as_bytes()).unwrap();
    }
    wal.truncate_suffix(Index::new(5)).unwrap();
    for number in 5..=12 {
        wal.append(format!("entry {number}").as_bytes()).unwrap();
    }
    wal.prune_through(Index::new(9)).unwrap();
    wal.close().unwrap();
    // The payload of the old entry 9.
    flip(&segment(&dir, 1), 4096 + 8 * 48 + 40 + 3);
    let text = run(&dir, &["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"]);
    assert!(text.starts_with("exit 0"), "{text}");
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    assert_eq!((wal.first_index(), wal.next_index()), (None, Index::new(10)));
}

/// A preloaded library that prints `L` for each exclusive lock, `U` for each unlock, and `S` for each sync.
#[cfg(target_os = "linux")]
const TRACE_LOCKS: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <sys/file.h>
int flock(int fd, int operation) {
    if (operation & LOCK_EX) fputc('L', stderr);
    if (operation & LOCK_UN) fputc('U', stderr);
    return ((int (*)(int, int)) dlsym(RTLD_NEXT, "flock"))(fd, operation);
}
int fsync(int fd) {
    fputc('S', stderr);
    return ((int (*)(int)) dlsym(RTLD_NEXT, "fsync"))(fd);
}
int fdatasync(int fd) {
    fputc('S', stderr);
    return ((int (*)(int)) dlsym(RTLD_NEXT, "fdatasync"))(fd);
}
"#;

/// A service may open the log as soon as it is unlocked. It must find the newest state.
#[test]
#[cfg(target_os = "linux")]
fn a_log_stays_locked_until_its_repair_is_complete() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    let newest = StateRecord { index: Index::new(12), aux: 3, payload: b"newest vote".to_vec() };
    wal.put_state(1, &newest).unwrap();
    wal.close().unwrap();
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    let output = Command::new(env!("CARGO_BIN_EXE_samestep-wal"))
        .args(["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"])
        .current_dir(temp.path())
        .env("LD_PRELOAD", samestep_test_support::c::compile_preload(temp.path(), "trace_locks", TRACE_LOCKS))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let mut calls = output.stderr;
    calls.dedup();
    assert_eq!(
        String::from_utf8(calls).unwrap(),
        "LSU",
        "all syncs must be between one lock and its release"
    );
    assert_eq!(Wal::open(&dir, Options::default()).unwrap().0.state(1), Some(newest));
}

/// As with `| head`: the exit codes of `verify` and `inspect` are still right, and `repair` still repairs.
#[test]
fn closed_stdout_does_not_change_the_outcome() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    let code = |args: &[&str]| {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-wal"));
        command.args(args).current_dir(dir.parent().unwrap()).stdout(writer).status().unwrap().code()
    };
    assert_eq!(code(&["verify", "log"]), Some(2));
    assert_eq!(code(&["inspect", "log"]), Some(2));
    assert_eq!(code(&["inspect", "--json", "log"]), Some(2));
    assert_eq!(code(&["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"]), Some(0));
    assert_eq!(code(&["verify", "log"]), Some(0));
}

#[test]
fn a_missing_segment_is_found_and_repaired() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    fs::remove_file(segment(&dir, 3)).unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 2
        damage  seg-00000000000000000003.wal: segment 3: file is missing at byte 0
                lost: every record of the segment
                do:   restore the file from a backup or a replica, or drop the corrupt part of the log with `repair --accept-damage`
        1 case of corruption, 0 warnings: 1 segments, 4 frames, 4288 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["inspect", "log"],
        &expect![[r#"
        exit 2
        log       73616d65737465702d77616c2d747374
        opening   is refused: the log cannot be opened (run `samestep-wal verify` for details): segment 3: file is missing at byte 0
        wal.meta  written 5 times; segments 2..=3, first index 5, durable up to position 13000

        segment       bytes   position  first index  end in file
              2        4288       4288            5       newest

        damage: seg-00000000000000000003.wal: segment 3: file is missing at byte 0
    "#]],
    );
    let repair = run(&dir, &["repair", "log", "--loss-budget", "8192", "--accept-damage", "--apply"]);
    assert!(repair.starts_with("exit 0"), "{repair}");
    assert!(run(&dir, &["verify", "log"]).starts_with("exit 0"));
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    assert_eq!(wal.last_index(), Some(Index::new(7)));
}

/// Without the oldest segment, there is nothing before the corruption to keep. With corruption in the newest one, there
/// is nothing after it.
#[test]
fn repair_refuses_unrepairable_logs() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    fs::remove_file(segment(&dir, 2)).unwrap();
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "99999", "--accept-damage", "--apply"],
        &expect![[r#"
            exit 1
            ! samestep-wal: no sound segment is left before segment 2: restore the log from a backup or a replica, or drop 192 bytes with --keep newest
        "#]],
    );
    let (_dir, dir) = log(true);
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    check_read_only(
        &dir,
        &["repair", "log", "--keep", "newest", "--loss-budget", "99999", "--accept-damage", "--apply"],
        &expect![[r#"
            exit 1
            ! samestep-wal: there is no sound segment after the last corruption: use --keep oldest, or restore the files
        "#]],
    );
}

/// After corruption in an old segment, either the earlier or the later segments can be kept.
#[test]
fn bit_rot_in_a_sealed_segment_is_repaired_keeping_either_side() {
    let _alone = crate::alone();
    let (_dir, dir) = log(true);
    // The payload of entry 7, the third in segment 2, after a state.
    flip(&segment(&dir, 2), 4096 + 48 + 48 + 48 + 40 + 3);
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "4096", "--accept-damage"],
        &expect![[r#"
        exit 2
        the log would end in segment 2 at byte 4240
        lost: 376 bytes of records, 6 readable entries among them
        with --keep newest, 192 bytes of records would be lost, 3 readable entries among them
        nothing was changed: add --apply to repair the log
    "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--keep", "newest", "--loss-budget", "100", "--accept-damage"],
        &expect![[r#"
            exit 1
            the log would begin with segment 3, at entry 8
            lost: 192 bytes of records, 3 readable entries among them
            ! samestep-wal: 192 bytes would be dropped, but the loss budget is 100: raise --loss-budget to accept the loss
        "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--keep", "newest", "--loss-budget", "4096"],
        &expect![[r#"
        exit 1
        the log would begin with segment 3, at entry 8
        lost: 192 bytes of records, 3 readable entries among them
        ! samestep-wal: the repair would drop records that may have been acknowledged: restore the files, or add --accept-damage
    "#]],
    );
    let before = fingerprint(&dir);
    expect![[r#"
        exit 0
        the log would begin with segment 3, at entry 8
        lost: 192 bytes of records, 3 readable entries among them
        done; copies are in log/quarantine/1
    "#]]
    .assert_eq(&run(
        &dir,
        &["repair", "log", "--keep", "newest", "--loss-budget", "4096", "--accept-damage", "--apply"],
    ));
    let old = [segment(&dir, 2), segment(&dir, 2).with_extension("wal.idx")];
    for path in [&old[0], &old[1], &dir.join("wal.meta")] {
        let copy = fs::read(dir.join("quarantine/1").join(path.file_name().unwrap())).unwrap();
        assert!(copy == before[path].0, "{} is kept as it was", path.display());
    }
    let check = || {
        assert!(run(&dir, &["verify", "log"]).starts_with("exit 0"));
        let (wal, report) = Wal::open(&dir, Options::default()).unwrap();
        assert_eq!(report.outcome, samestep_wal::OpenOutcome::Clean);
        assert_eq!((wal.first_index(), wal.last_index()), (Some(Index::new(8)), Some(Index::new(12))));
        assert_eq!(wal.read(Index::new(8)).unwrap().payload[..], b"entry 8"[..]);
        assert_eq!(wal.state(1).unwrap().payload, b"vote");
        wal.close().unwrap();
    };
    check();
    // Restores the old files, as if a crash had interrupted their removal. The next open removes them.
    for path in &old {
        fs::write(path, &before[path].0).unwrap();
    }
    Wal::open(&dir, Options::default()).unwrap().0.close().unwrap();
    assert!(old.iter().all(|path| !path.exists()));
    check();
}

/// Several corruptions, one of them a missing file, and a later segment that begins at a lower index than the first
/// kept one.
#[test]
fn repair_can_keep_the_segments_after_the_last_corruption() {
    let _alone = crate::alone();
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("log");
    let (wal, _) = Wal::open(&dir, crate::support::small()).unwrap();
    for start in [1, 4, 7, 10] {
        for number in start..start + 3 {
            wal.append(format!("entry {number}").as_bytes()).unwrap();
        }
        wal.rotate().unwrap();
    }
    // Segment 3 has entries 7 to 9, and segment 4 has 10 to 12. The newest one truncates the log from 9 on.
    wal.truncate_suffix(Index::new(9)).unwrap();
    wal.append(b"another 9").unwrap();
    wal.append(b"another 10").unwrap();
    wal.close().unwrap();
    flip(&segment(&dir, 1), 4096 + 40 + 1);
    fs::remove_file(segment(&dir, 3)).unwrap();
    let repair = ["repair", "log", "--keep", "newest", "--loss-budget", "9999", "--accept-damage", "--apply"];
    expect![[r#"
        exit 0
        the log would begin with segment 4, at entry 9
        lost: 432 bytes of records, 6 readable entries among them
        done; copies are in log/quarantine/1
    "#]]
    .assert_eq(&run(&dir, &repair));
    assert!(run(&dir, &["verify", "log"]).starts_with("exit 0"));
    let (wal, _) = Wal::open(&dir, Options::default()).unwrap();
    assert_eq!((wal.first_index(), wal.last_index()), (Some(Index::new(9)), Some(Index::new(10))));
    assert_eq!(wal.read(Index::new(9)).unwrap().payload[..], b"another 9"[..]);
    assert_eq!(wal.read(Index::new(10)).unwrap().payload[..], b"another 10"[..]);
}

#[test]
fn an_ambiguous_tail_is_dropped_within_the_budget() {
    let _alone = crate::alone();
    let (_dir, dir) = log(false);
    let path = segment(&dir, 3);
    let mut bytes = fs::read(&path).unwrap();
    let end = bytes.iter().rposition(|&byte| byte != 0).unwrap() + 1;
    for byte in &mut bytes[end - 5..end] {
        *byte = !*byte;
    }
    fs::write(&path, bytes).unwrap();
    check_read_only(
        &dir,
        &["verify", "log"],
        &expect![[r#"
        exit 2
        damage  seg-00000000000000000003.wal: the 96 bytes from byte 4288 on are either a torn write or a corrupt record
                lost: the 96 bytes after the last valid record; nothing proves that they were acknowledged
                do:   restore the file, or drop these bytes with `repair`, which keeps a copy
        1 case of corruption, 0 warnings: 2 segments, 10 frames, 12480 bytes
    "#]],
    );
    check_read_only(
        &dir,
        &["repair", "log", "--loss-budget", "8"],
        &expect![[r#"
        exit 1
        segment 3: 96 unproven bytes at its end would be dropped
        ! samestep-wal: 96 bytes would be dropped, but the loss budget is 8: raise --loss-budget to accept the loss
    "#]],
    );
    expect![[r#"
        exit 0
        segment 3: 96 unproven bytes at its end would be dropped
        done; copies are in log/quarantine/1
    "#]]
    .assert_eq(&run(&dir, &["repair", "log", "--loss-budget", "128", "--apply"]));
    expect![[r#"
        exit 0
        sound: 2 segments, 9 frames, 12480 bytes
    "#]]
    .assert_eq(&run(&dir, &["verify", "log"]));
}
