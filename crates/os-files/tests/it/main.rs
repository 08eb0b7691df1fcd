//! Locks and leases on real files.
#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use samestep_os_files::{Changes, Lock, honours_dsync, is_exclusive};

fn lock(path: &Path) -> std::io::Result<Lock> {
    Lock::take(|| File::open(path))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the pause only gives a wrong answer time to arrive")]
fn a_successor_waits_for_the_earlier_changes_and_for_no_later_one() {
    let (file, directory) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
    for path in [file.path(), directory.path()] {
        let (changes, held, has_ended) = (Changes::default(), lock(path).unwrap(), AtomicBool::new(false));
        assert_eq!(lock(path).unwrap_err().kind(), ErrorKind::WouldBlock);
        let earlier = changes.begin();
        changes.extend_fence(&held);
        drop(held);
        let _later = changes.begin();
        std::thread::scope(|scope| {
            let successor = scope.spawn(|| lock(path).map(|_| has_ended.load(SeqCst)));
            std::thread::sleep(std::time::Duration::from_millis(30));
            has_ended.store(true, SeqCst);
            drop(earlier);
            assert!(successor.join().unwrap().unwrap());
        });
    }
}

/// A child process that is being started has copies of all descriptors.
#[test]
fn copies_of_descriptors_do_not_keep_a_lock() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let opened = std::cell::RefCell::new(Vec::new());
    let open = || File::open(file.path()).inspect(|file| opened.borrow_mut().push(file.try_clone().unwrap()));
    drop(Lock::take(open).unwrap());
    lock(file.path()).unwrap();
}

#[test]
fn a_file_is_exclusive_only_without_other_descriptors() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let reader = File::open(file.path()).unwrap();
    assert!(!is_exclusive(&file));
    drop(reader);
    assert!(is_exclusive(&file));
    // A lease that stayed would block this open.
    drop(File::open(file.path()).unwrap());
}

#[test]
fn an_unknown_file_system_is_not_trusted_with_dsync() {
    assert!(!honours_dsync(&File::open("/proc").unwrap()));
    assert!(honours_dsync(&File::open("/dev/shm").unwrap()));
}
