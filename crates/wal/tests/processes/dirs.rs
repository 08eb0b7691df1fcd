//! The directory of an open log: renamed, shared, owned by another user, or no longer the working directory.
#![expect(clippy::disallowed_methods, reason = "the environment sets the task of a child process")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;

use samestep_test_support::{child, size};
use samestep_wal::{
    AppendError, CommitPolicy, Index, LogId, OpenError, Options, PruneError, RestartError, SyncError,
    TruncateError, Wal, is_in_use,
};

/// The number of entries, which fill about three segments. Each has its index and `byte`.
const COUNT: u64 = 40;

fn options(byte: u8) -> Options {
    Options::create(LogId::new([byte; 16])).segment_bytes(8192)
}

fn append(wal: &Wal, byte: u8, count: u64) {
    for _ in 0..count {
        wal.append(&[byte; 600]).unwrap();
    }
}

fn assert_holds(dir: &Path, byte: u8, first: u64, next: u64) {
    let (wal, _) = Wal::open(dir, Options::default()).unwrap();
    assert_eq!((wal.first_index(), wal.next_index()), (Some(Index::new(first)), Index::new(next)));
    for index in first..next {
        assert_eq!(wal.read(Index::new(index)).unwrap().payload, [byte; 600].as_slice());
    }
}

/// Runs [`child_main`] in a separate process. If this user is root, the child gets another user.
fn run_child(dir: &Path, what: &str, user: Option<u32>) {
    let mut command = child::command();
    command.current_dir(dir).env("SAMESTEP_WAL_WHAT", what);
    if let Some(user) = user {
        command.uid(user).gid(user);
    }
    let out = command.output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

fn child_main() {
    match std::env::var("SAMESTEP_WAL_WHAT").unwrap().as_str() {
        "changes directory" => {
            let (wal, _) = Wal::open("one/log", options(1)).unwrap();
            append(&wal, 1, 1);
            std::env::set_current_dir("two").unwrap();
            append(&wal, 1, COUNT - 1);
            wal.prune_through(Index::new(20)).unwrap();
            wal.read(Index::new(21)).unwrap();
            wal.close().unwrap();
        }
        "may not write" => {
            let Err(OpenError::Disk(error)) = Wal::open("log", Options::default()) else {
                panic!("the log opens, and its first write would fail")
            };
            println!("{error}: {}", error.source);
            assert_eq!(error.source.kind(), std::io::ErrorKind::PermissionDenied);
        }
        "may only read" => {
            let (wal, _) = Wal::open_read_only("log").unwrap();
            assert_eq!((wal.next_index(), wal.has_unsynced()), (Index::new(2), false));
            assert_eq!(wal.read(Index::new(1)).unwrap().payload, [1; 600].as_slice());
            assert!(matches!(wal.append(b"more"), Err(AppendError::Refused(_))));
            assert!(matches!(wal.prune_through(Index::new(1)), Err(PruneError::Refused(_))));
            assert!(matches!(wal.restart_at(Index::new(9)), Err(RestartError::Refused(_))));
            assert!(matches!(wal.truncate_suffix(Index::new(1)), Err(TruncateError::Refused(_))));
            assert!(matches!(wal.rotate(), Err(SyncError::Refused(_))));
            assert_eq!(wal.read(Index::new(1)).unwrap().payload, [1; 600].as_slice());
            wal.close().unwrap();
        }
        _ => {
            let (wal, _) = Wal::open("log", Options::default()).unwrap();
            append(&wal, 1, COUNT);
        }
    }
}

#[test]
fn log_stays_in_its_dir_after_chdir() {
    child::enter(child_main);
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    for name in ["one", "two/one"] {
        fs::create_dir_all(dir.path().join(name)).unwrap();
    }
    let (other, _) = Wal::open(dir.path().join("two/one/log"), options(2)).unwrap();
    append(&other, 2, COUNT);
    other.close().unwrap();
    run_child(dir.path(), "changes directory", None);
    assert_holds(&dir.path().join("two/one/log"), 2, 1, COUNT + 1);
    assert_holds(&dir.path().join("one/log"), 1, 21, COUNT + 1);
}

/// The directory is renamed while the log is open, as with `mv log old; mv backup log`. Writes, reads and removals stay
/// in `old`.
#[test]
fn log_stays_in_its_dir_after_a_rename() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    let (log, old, backup) = (dir.path().join("log"), dir.path().join("old"), dir.path().join("backup"));
    let (other, _) = Wal::open(&backup, options(2)).unwrap();
    append(&other, 2, COUNT);
    other.close().unwrap();
    let (wal, _) = Wal::open(&log, options(1)).unwrap();
    append(&wal, 1, COUNT / 2);
    let mut reader = wal.reader(Index::new(1)).unwrap();
    fs::rename(&log, &old).unwrap();
    fs::rename(&backup, &log).unwrap();
    append(&wal, 1, COUNT / 2);
    for index in 1..=COUNT {
        assert_eq!(wal.read(Index::new(index)).unwrap().payload, [1; 600].as_slice());
    }
    assert_eq!(reader.next_entry().unwrap().unwrap().payload, [1; 600]);
    wal.prune_through(Index::new(20)).unwrap();
    wal.close().unwrap();
    assert_holds(&log, 2, 1, COUNT + 1);
    assert_holds(&old, 1, 21, COUNT + 1);
}

#[test]
fn log_stays_locked_after_the_lock_file_is_removed() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    let (wal, _) = Wal::open(dir.path(), options(1)).unwrap();
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    assert!(is_in_use(dir.path()).unwrap());
    assert!(matches!(Wal::open(dir.path(), Options::default()), Err(OpenError::Locked)));
    append(&wal, 1, 1);
    wal.close().unwrap();
    assert_holds(dir.path(), 1, 1, 2);
}

/// If any file is not writable, opening the log fails.
#[test]
fn open_fails_if_a_file_is_not_writable() {
    child::enter(child_main);
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let (wal, _) = Wal::open(&log, options(1)).unwrap();
    append(&wal, 1, 1);
    wal.close().unwrap();
    let files: Vec<_> = fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(files.len(), 3, "LOCK, wal.meta and a segment");
    let user = chown(&log, Some(USER), Some(USER)).is_ok().then_some(USER);
    let set = |path: &Path, mode| {
        if user.is_some() {
            chown(path, user, user).unwrap();
        }
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    };
    for file in &files {
        set(file, 0o600);
    }
    for file in &files {
        set(file, 0o400);
        run_child(dir.path(), "may not write", user);
        set(file, 0o600);
    }
    set(&log, 0o500);
    run_child(dir.path(), "may not write", user);
    for file in &files {
        set(file, 0o400);
    }
    run_child(dir.path(), "may only read", user);
    set(&log, 0o700);
    for file in &files {
        set(file, 0o600);
    }
    // The parent directory can be searched but not listed, like many home directories.
    fs::set_permissions(dir.path(), Permissions::from_mode(0o711)).unwrap();
    run_child(dir.path(), "may write", user);
    assert_holds(&log, 1, 1, COUNT + 2);
}

/// Another handle appends and rotates meanwhile. Each read-only handle has all earlier records, and a prefix of the
/// log.
#[test]
fn a_log_in_use_can_be_read() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    assert!(matches!(Wal::open_read_only(dir.path().join("none")), Err(OpenError::NotFound)));
    assert!(matches!(Wal::open_read_only(dir.path()), Err(OpenError::NotFound)));
    let (wal, _) = Wal::open(dir.path(), options(1).commit(CommitPolicy::NoSync).buffer_bytes(0)).unwrap();
    for _ in 0..size(20, 100) {
        std::thread::scope(|scope| {
            let before = wal.next_index();
            scope.spawn(|| append(&wal, 1, 30));
            let (read_only, _) = loop {
                match Wal::open_read_only(dir.path()) {
                    Err(OpenError::Locked) => {}
                    opened => break opened.unwrap(),
                }
            };
            assert!(read_only.next_index().get() + 1 >= before.get(), "one may still be in a buffer");
            let mut reader = read_only.reader(Index::new(1)).unwrap();
            let mut next = 1;
            while let Some(entry) = reader.next_entry().unwrap() {
                assert_eq!((entry.index.get(), entry.payload), (next, [1; 600].as_slice()));
                next += 1;
            }
            assert_eq!(read_only.next_index().get(), next);
        });
    }
}

/// A user that is not root.
pub(crate) const USER: u32 = 61_001;
