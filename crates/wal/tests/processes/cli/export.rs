//! `export` as a scheduled job, without a manual cleanup.

use std::fs::{self, File};

use samestep_wal::{Index, Options, Wal};

use super::{flip, log, run, segment};

/// Shells complete the names of directories with a slash.
#[test]
fn trailing_slash_in_the_destination_is_ignored() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    for name in ["copy/", "./other//"] {
        assert!(run(&dir, &["export", "log/", name]).starts_with("exit 0"), "{name}");
        let (copy, _) = Wal::open(temp.path().join(name), Options::default()).unwrap();
        assert_eq!(copy.last_index(), Some(Index::new(12)));
        copy.close().unwrap();
        assert!(run(&dir, &["export", "log", name]).contains("exists already"));
    }
    for name in ["", "/", ".", "log/.."] {
        assert!(run(&dir, &["export", "log", name]).starts_with("exit 1"), "{name}");
    }
    let left: Vec<_> = fs::read_dir(temp.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left.len(), 3, "{left:?}");
}

#[test]
fn leftovers_of_a_killed_export_are_removed() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    let partial = temp.path().join("copy.partial");
    fs::create_dir(&partial).unwrap();
    for name in ["LOCK", "seg-00000000000000000077.wal", "seg-00000000000000000002.wal"] {
        fs::write(partial.join(name), b"half").unwrap();
    }
    // Another export is running.
    let other = File::open(&partial).unwrap();
    other.lock().unwrap();
    let refused = run(&dir, &["export", "log", "copy"]);
    assert!(refused.starts_with("exit 1") && refused.contains("another export"), "{refused}");
    assert_eq!(fs::read_dir(&partial).unwrap().count(), 3);
    drop(other);
    // The directory has a file of the user.
    fs::write(partial.join("notes.txt"), b"mine").unwrap();
    let refused = run(&dir, &["export", "log", "copy"]);
    assert!(refused.starts_with("exit 1") && refused.contains("notes.txt"), "{refused}");
    assert_eq!(fs::read_dir(&partial).unwrap().count(), 4);
    fs::remove_file(partial.join("notes.txt")).unwrap();
    assert!(run(&dir, &["export", "log", "copy"]).starts_with("exit 0"));
    assert!(!partial.exists());
    let (copy, report) = Wal::open(temp.path().join("copy"), Options::default()).unwrap();
    assert_eq!((report.segment_count, copy.last_index()), (2, Some(Index::new(12))));
}

/// With 128 MiB of address space, including the program, a segment of 64 MiB fits into memory only once.
#[test]
#[cfg(target_os = "linux")]
fn an_export_takes_the_memory_of_one_segment() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    let options = crate::support::small().segment_bytes(64 << 20).commit(samestep_wal::CommitPolicy::NoSync);
    let (wal, _) = Wal::open(dir.path().join("log"), options).unwrap();
    for _ in 0..62 {
        wal.append(&vec![7; 1 << 20]).unwrap();
    }
    wal.close().unwrap();
    let out = std::process::Command::new("sh")
        .args(["-c", "ulimit -v 131072 && exec \"$0\" export log copy", env!("CARGO_BIN_EXE_samestep-wal")])
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

/// The flip is in a sector without a witness, in the last record of a recycled segment.
#[test]
fn a_flipped_bit_that_an_open_would_correct_is_corrected_in_the_copy() {
    let (temp, dir) = log(true);
    let (wal, _) = Wal::open(&dir, crate::support::small()).unwrap();
    wal.prune_through(Index::new(12)).unwrap();
    wal.rotate().unwrap();
    let (index, newest) = (wal.append(&[0xa5; 3000]).unwrap(), wal.segment_count());
    crate::support::kill(wal, &dir);
    let newest = (1..20).map(|number| segment(&dir, number)).filter(|path| path.exists()).nth(newest - 1);
    flip(&newest.unwrap(), 5800);
    let verified = run(&dir, &["verify", "log"]);
    assert!(verified.contains("a bit of byte 5800 has flipped"), "{verified}");
    Wal::open_read_only(&dir).unwrap().0.read(index).unwrap_err();
    let exported = run(&dir, &["export", "log", "copy"]);
    assert!(exported.starts_with("exit 0"), "{exported}");
    for name in ["copy", "log"] {
        let (wal, _) = Wal::open(temp.path().join(name), Options::default()).unwrap();
        assert_eq!(wal.read(index).unwrap().payload, [0xa5; 3000].as_slice(), "{name}");
    }
}
