//! Locks and leases on real files.
#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use samestep_os_files::{Changes, FenceWatch, Lock, honours_dsync, is_exclusive};
use samestep_test_support::{Mount, require};

fn lock(path: &Path) -> std::io::Result<Lock> {
    Lock::take(Changes::default(), || File::open(path))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the pause only gives a wrong answer time to arrive")]
fn a_successor_waits_for_the_earlier_changes_and_for_no_later_one() {
    let (file, directory) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
    for path in [file.path(), directory.path()] {
        let (changes, held, has_ended) = (Changes::default(), lock(path).unwrap(), AtomicBool::new(false));
        assert_eq!(lock(path).unwrap_err().kind(), ErrorKind::WouldBlock);
        let earlier = changes.begin();
        drop(held);
        let _later = changes.begin();
        std::thread::scope(|scope| {
            let successor = scope.spawn(|| lock(path).map(|_| has_ended.load(SeqCst)));
            std::thread::sleep(Duration::from_millis(30));
            has_ended.store(true, SeqCst);
            drop(earlier);
            assert!(successor.join().unwrap().unwrap());
        });
    }
}

#[test]
fn only_a_dropped_lock_waits_for_the_changes_of_other_providers() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let try_lock = || Lock::take_within(Duration::ZERO, Changes::default(), || File::open(file.path()));
    let held = try_lock().unwrap();
    let first = Changes::default().begin();
    held.release();
    let held = try_lock().unwrap();
    let second = Changes::default().begin();
    drop(held);
    assert_eq!(try_lock().unwrap_err().kind(), ErrorKind::TimedOut);
    drop(second);
    // The first change began before that lock.
    lock(file.path()).unwrap();
    drop(first);
}

#[test]
fn a_watch_reports_the_start_and_the_end_of_each_fence() {
    let (file, earlier) = (tempfile::NamedTempFile::new().unwrap(), FenceWatch::default());
    let (held, idle) = (lock(file.path()).unwrap(), FenceWatch::default());
    let fence = std::sync::Arc::downgrade(held.fence().unwrap());
    let watches = [earlier, FenceWatch::default()];
    let numbers = watches.each_ref().map(|watch| {
        assert!(watch.has_updates());
        let mut updates = watch.take_updates().into_iter();
        updates.find(|(_, found)| found.as_ref().is_some_and(|found| found.ptr_eq(&fence))).unwrap().0
    });
    held.release();
    for (watch, number) in watches.iter().zip(numbers) {
        assert!(watch.has_updates() && watch.take_updates()[&number].is_none());
        assert!(!idle.take_updates().contains_key(&number));
    }
}

/// A child process that is being started has copies of all descriptors.
#[test]
fn copies_of_descriptors_do_not_keep_a_lock() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let opened = std::cell::RefCell::new(Vec::new());
    let open = || File::open(file.path()).inspect(|file| opened.borrow_mut().push(file.try_clone().unwrap()));
    Lock::take(Changes::default(), open).unwrap().release();
    lock(file.path()).unwrap();
}

#[test]
fn a_file_is_exclusive_only_without_other_descriptors() {
    let file = tempfile::NamedTempFile::new_in("/dev/shm").unwrap();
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

/// A mapping there holds only the file of the layer below, so the kernel would grant the lease.
#[test]
fn no_file_on_overlayfs_is_exclusive() {
    let root = tempfile::tempdir().unwrap();
    let _layers = require!(Mount::new(&["-t", "tmpfs", "none"], root.path()));
    let [lower, upper, work, merged] = ["lower", "upper", "work", "merged"].map(|name| {
        std::fs::create_dir(root.path().join(name)).unwrap();
        root.path().join(name).display().to_string()
    });
    let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
    let _merged = require!(Mount::new(&["-t", "overlay", "overlay", "-o", &options], merged.as_ref()));
    assert!(!is_exclusive(&File::create(Path::new(&merged).join("file")).unwrap()));
}
